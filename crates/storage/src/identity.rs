//! The identity file: the store's id and durable log position, kept apart from the data.
//!
//! The file may be on another disk than the data, so that restoring a backup or cloning the data
//! volume does not roll it back. It records the run number (incremented by every open before any
//! other write) and a lower bound of the durable log position.

use codec::{DecodeError, Reader, put_varint};

use crate::checksummed::{self, Found, seal};
use crate::disk::{Disk, replace_file};
use crate::log::Position;
use crate::store::StoreError;

const NAME: &str = "identity";
const MAGIC: [u8; 8] = *b"starIDY\x01";

/// The content of the identity file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The store's id: random, never changed.
    pub(crate) store: u128,
    pub(crate) cluster: u128,
    /// The last run that was begun.
    pub(crate) run: u64,
    /// The last run that also started a log segment.
    pub(crate) run_in_data: u64,
    /// The log was durable up to here at least.
    pub(crate) durable: Position,
    /// The end of the log at a clean shutdown.
    pub(crate) closed_at: Option<Position>,
}

impl Identity {
    pub(crate) fn read(disk: &mut dyn Disk) -> Result<Found<Self>, StoreError> {
        checksummed::read(disk, NAME, MAGIC, "reading the identity", Self::decode)
    }

    pub(crate) fn write(&self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        let bytes = seal(MAGIC, &self.encode());
        replace_file(disk, NAME, &bytes)
            .map_err(|source| StoreError::of_write("writing the identity", source))
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = self.store.to_le_bytes().to_vec();
        out.extend_from_slice(&self.cluster.to_le_bytes());
        put_varint(&mut out, self.run);
        put_varint(&mut out, self.run_in_data);
        put_varint(&mut out, self.durable.0);
        put_varint(&mut out, self.closed_at.map_or(0, |position| position.0));
        out
    }

    fn decode(payload: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload);
        let (store, cluster) = (reader.u128()?, reader.u128()?);
        let (run, run_in_data) = (reader.varint()?, reader.varint()?);
        let durable = Position(reader.varint()?);
        let closed_at = Some(Position(reader.varint()?)).filter(|position| position.0 > 0);
        reader.finish()?;
        Ok(Self { store, cluster, run, run_in_data, durable, closed_at })
    }
}
