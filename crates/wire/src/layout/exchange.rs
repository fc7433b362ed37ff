//! Requests and responses of the log exchange, and the steps of retiring an actor.
//!
//! ```text
//! request  = sealed form 1 B (0 hash, 1 whole) | hash 8 B or sealed | horizon | ordered | clock
//! key      = keyspace | key length | key | depth 1 B | digest 16 B
//! response = form 1 B (1 snapshot needed, 2 sealed needed, 3 dots, 5 snapshot offered;
//!            bit 3 sealed present) | dots: horizon, [sealed], oldest, clock
//! ```

use cells::Keyspace;
use codec::DecodeError;

use super::{BodyReader, BodyWriter, Layout, fields, variants};
use crate::shard::{KeySum, OpsRequest, OpsResponse, SealedPart, Sealing};

const SEALED_HASH: u8 = 0;
const SEALED_WHOLE: u8 = 1;

const SNAPSHOT_NEEDED: u8 = 1;
const SNAPSHOT_OFFERED: u8 = 5;
const SEALED_NEEDED: u8 = 2;
const DOTS: u8 = 3;
const HAS_SEALED: u8 = 1 << 3;

fields!(OpsRequest { sealed, horizon, is_ordered, applied });
variants!(Sealing {
    0 => Freeze { actor, ballot },
    1 => Frozen { actor, ballot, counters },
    2 => Allow { actor, ballot, counters },
    3 => Complete { actor, ballot },
    4 => Seal { actor, counters },
});

impl Layout for KeySum {
    const SIZE_MIN: usize = 21;

    fn write(&self, writer: &mut BodyWriter<'_>) {
        writer.varint(u64::from(self.keyspace.0));
        writer.slice(&self.key);
        writer.byte(self.depth);
        self.digest.write(writer);
        self.read.write(writer);
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        let keyspace = Keyspace(u32::read(reader)?);
        let key: Box<[u8]> = reader.slice("key")?.into();
        if key.is_empty() {
            return Err(DecodeError::Inconsistent("key"));
        }
        let depth = reader.bytes.byte()?;
        Ok(Self {
            keyspace,
            key,
            depth,
            digest: Layout::read(reader)?,
            read: Layout::read(reader)?,
        })
    }
}

impl Layout for SealedPart {
    fn write(&self, writer: &mut BodyWriter<'_>) {
        match self {
            Self::Hash(hash) => {
                writer.byte(SEALED_HASH);
                writer.fixed(&hash.to_le_bytes());
            }
            Self::Whole(sealed) => {
                writer.byte(SEALED_WHOLE);
                sealed.write(writer);
            }
        }
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        match reader.bytes.byte()? {
            SEALED_HASH => reader.bytes.u64().map(Self::Hash),
            SEALED_WHOLE => Layout::read(reader).map(Self::Whole),
            _ => Err(DecodeError::Unknown("form of a sealed clock")),
        }
    }
}

impl Layout for OpsResponse {
    fn write(&self, writer: &mut BodyWriter<'_>) {
        match self {
            Self::Dots { dots, oldest, horizon, sealed } => {
                writer.byte(DOTS | if sealed.is_some() { HAS_SEALED } else { 0 });
                horizon.write(writer);
                writer.items(sealed.as_slice());
                oldest.write(writer);
                dots.write(writer);
            }
            Self::SnapshotNeeded => writer.byte(SNAPSHOT_NEEDED),
            Self::SnapshotOffered => writer.byte(SNAPSHOT_OFFERED),
            Self::SealedNeeded => writer.byte(SEALED_NEEDED),
        }
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        let form = reader.bytes.byte()?;
        match form {
            SNAPSHOT_NEEDED => return Ok(Self::SnapshotNeeded),
            SNAPSHOT_OFFERED => return Ok(Self::SnapshotOffered),
            SEALED_NEEDED => return Ok(Self::SealedNeeded),
            _ if form & !HAS_SEALED == DOTS => {}
            _ => return Err(DecodeError::Unknown("form of an ops response")),
        }
        let horizon = Layout::read(reader)?;
        let has_sealed = form & HAS_SEALED != 0;
        let sealed = has_sealed.then(|| Layout::read(reader)).transpose()?;
        let oldest = Layout::read(reader)?;
        Ok(Self::Dots { dots: Layout::read(reader)?, oldest, horizon, sealed })
    }
}
