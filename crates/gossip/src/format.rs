//! The bytes of gossip messages, drawn in `docs/formats/wire.md`.

use codec::{Coded, DecodeError, Reader, coded_enum, coded_fixed, coded_struct, put_slice};

use crate::ids::{
    ClusterHash, Generation, Heartbeat, Identity, Incarnation, ProbeId, StateHash, Version,
};
use crate::message::{
    ACCUSER_COUNT_MAX, Body, Claim, Delta, Digest, Entry, Message, Page, Rumor, Start, Value,
};

coded_fixed!(ClusterHash, StateHash, ProbeId);
coded_struct!(Generation { 0 });
coded_struct!(Version { 0 });
coded_struct!(Incarnation { 0 });
coded_struct!(Heartbeat { 0 });
coded_struct!(Identity { node, generation });
coded_struct!(Message { cluster, sender, incarnation, heartbeat, rumors, body });
coded_struct!(Page { digests, first, last });
coded_struct!(Digest { identity, version, floor });
coded_struct!(Delta { identity, start, through, latest, floor, entries });
coded_enum!(Start { 0 => FullResync, 1 => After(version) });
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

/// The value's length is written plus one; 0 means a deleted key.
impl Coded for Entry {
    fn put(&self, out: &mut Vec<u8>) {
        put_slice(out, self.key.as_bytes());
        self.version.put(out);
        self.value.as_ref().map_or(0, |value| value.len() as u64 + 1).put(out);
        out.extend_from_slice(self.value.as_deref().unwrap_or_default());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (key, version) = (String::read(reader)?.into(), Version::read(reader)?);
        let length = reader.count("value", usize::MAX)?.checked_sub(1);
        let value = length.map(|length| reader.take(length).map(Value::from)).transpose()?;
        Ok(Self { key, version, value })
    }
}
