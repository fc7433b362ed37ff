//! The bytes of gossip messages, drawn in `docs/formats/wire.md`.
//!
//! The format reserves room for deleted keys. No node deletes one, so those bytes are fixed.

use codec::{Coded, DecodeError, Reader, coded_enum, coded_fixed, coded_struct, put_slice};

use crate::ids::{
    ClusterHash, Generation, Heartbeat, Identity, Incarnation, ProbeId, StateHash, Version,
};
use crate::message::{ACCUSER_COUNT_MAX, Body, Claim, Delta, Digest, Entry, Message, Page, Rumor};

coded_fixed!(ClusterHash, StateHash, ProbeId);
coded_struct!(Generation { 0 });
coded_struct!(Version { 0 });
coded_struct!(Incarnation { 0 });
coded_struct!(Heartbeat { 0 });
coded_struct!(Identity { node, generation });
coded_struct!(Message { cluster, sender, incarnation, heartbeat, rumors, body });
coded_struct!(Page { digests, first, last });
coded_enum!(Claim { 0 => Alive { heartbeat }, 1 => Suspect { accusers }, 2 => Down });
coded_enum!(Body {
    0 => Hash { hash },
    1 => Syn { hash, page },
    2 => SynAck { deltas, wanted },
    3 => Ack { deltas },
    4 => Ping { probe },
    5 => Pong { probe },
    6 => Relay { probe, target },
    7 => Relayed { probe, target, incarnation, heartbeat },
    8 => Unreached { probe },
    9 => Notice,
});

impl Coded for Rumor {
    fn put(&self, out: &mut Vec<u8>) {
        self.subject.put(out);
        self.incarnation.put(out);
        self.claim.put(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (subject, incarnation) = Coded::read(reader)?;
        match Claim::read(reader)? {
            Claim::Suspect { accusers } if accusers.len() > ACCUSER_COUNT_MAX => {
                Err(DecodeError::Limit("accusers"))
            }
            claim => Ok(Self { subject, incarnation, claim }),
        }
    }
}

impl Coded for Digest {
    fn put(&self, out: &mut Vec<u8>) {
        (self.identity, self.version).put(out);
        out.push(0);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (identity, version) = Coded::read(reader)?;
        read_reserved(reader, 0)?;
        Ok(Self { identity, version })
    }
}

impl Coded for Delta {
    fn put(&self, out: &mut Vec<u8>) {
        self.identity.put(out);
        out.push(1);
        (self.base, (self.through, self.latest)).put(out);
        out.push(0);
        self.entries.put(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let identity = Identity::read(reader)?;
        read_reserved(reader, 1)?;
        let (base, (through, latest)) = Coded::read(reader)?;
        read_reserved(reader, 0)?;
        Ok(Self { identity, base, through, latest, entries: Vec::read(reader)? })
    }
}

/// The value's length is written plus one; 0 is reserved.
impl Coded for Entry {
    fn put(&self, out: &mut Vec<u8>) {
        put_slice(out, self.key.as_bytes());
        (self.version, self.value.len() as u64 + 1).put(out);
        out.extend_from_slice(&self.value);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (key, version) = <(String, Version)>::read(reader)?;
        let length = reader.count("value", usize::MAX)?.checked_sub(1).ok_or(RESERVED)?;
        Ok(Self { key: key.into(), version, value: reader.take(length)?.into() })
    }
}

const RESERVED: DecodeError = DecodeError::Unknown("reserved byte");

fn read_reserved(reader: &mut Reader<'_>, expected: u8) -> Result<(), DecodeError> {
    if reader.byte()? == expected { Ok(()) } else { Err(RESERVED) }
}
