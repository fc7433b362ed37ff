//! Traces a key at one owner: every live version, and which operations it has applied.
//!
//! A trace is read-only, bounded, and taken at one point in time. The traces of several owners show
//! which of them have each version, have superseded it, or have not received it yet.

use causality::{Dot, HybridTime, Instant, Millis, NodeId};
use cells::types::bounded::Account;
use cells::types::key::Kind;
use cells::types::{counter, deadline, register, zset};
use cells::{Cell, Family, KeyAddress, ReadCells, ReadControl};
use codec::Coded as _;
use storage::Store;

use crate::node::Node;

/// The most versions that are reported for one key.
const VERSIONS_COUNT_MAX: usize = 64;

/// The bytes of a value that are reported.
const VALUE_SIZE_MAX: usize = 256;

/// A key, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    /// The key's shard.
    pub shard: u16,
    /// Its owners.
    pub owners: Vec<NodeId>,
    /// The live versions by column and dot; `None` without a local replica, or after a read error.
    pub versions: Option<Vec<TracedVersion>>,
    /// Whether there are more than are listed.
    pub is_cut_off: bool,
}

/// One live version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TracedVersion {
    /// Which of the key's cells it is in.
    pub column: Vec<u8>,
    /// The operation that wrote it.
    pub dot: Dot,
    /// The time of the write.
    pub time: HybridTime,
    /// When it expires.
    pub expiry: Option<Millis>,
    /// The beginning of its value.
    pub value: Vec<u8>,
}

impl Node<dyn Store> {
    /// Returns a key's shard, owners and local versions; this changes nothing.
    pub fn trace(&mut self, now: Instant, key: KeyAddress<'_>) -> Trace {
        let shard = self.cx.topology.shard_of(key.key);
        let owners = self.cx.topology.owners(shard).iter().map(|owner| owner.node).collect();
        let time = self.cx.time_at(now);
        let mut trace = Trace { shard, owners, versions: None, is_cut_off: false };
        if let Some(replica) = self.cx.replicas.get_mut(shard) {
            let mut versions = Vec::new();
            let read = replica.reader(&mut self.cx.store, key, time).and_then(|mut cells| {
                cells.scan_prefix(&[], |column, cell| {
                    versions.extend(traced_versions(column, cell));
                    let is_enough = versions.len() > VERSIONS_COUNT_MAX;
                    Ok(if is_enough { ReadControl::Stop } else { ReadControl::Continue })
                })
            });
            trace.is_cut_off = versions.len() > VERSIONS_COUNT_MAX;
            versions.truncate(VERSIONS_COUNT_MAX);
            // A read error gives `None`, which is not the same as no versions.
            trace.versions = read.ok().map(|()| versions);
        }
        trace
    }

    /// Returns for each operation whether it is applied here; `None` when this node is no owner.
    #[must_use]
    pub fn applied(&self, shard: u16, dots: &[Dot]) -> Option<Vec<bool>> {
        let replica = self.cx.replicas.get(shard)?;
        Some(dots.iter().map(|dot| replica.is_applied(*dot)).collect())
    }
}

/// The live versions of a cell.
fn traced_versions(column: &[u8], cell: &Cell<'_>) -> Vec<TracedVersion> {
    let family = column.first().and_then(|byte| Family::from_byte(*byte));
    let is_register = matches!(family, Some(Family::Register | Family::MapField));
    let siblings = if is_register { register::siblings(cell).ok() } else { None };
    let written = |dot: Dot| {
        let siblings = siblings.as_ref()?;
        siblings.iter().find(|sibling| sibling.dot == dot).map(|sibling| sibling.value)
    };
    let version = |version: &cells::Version<'_>| {
        let as_text = match family {
            Some(Family::Account) => {
                Account::from_bytes(version.payload).ok().map(|one| one.to_string().into_bytes())
            }
            Some(Family::KeyExpiry | Family::Register | Family::MapField)
                if deadline::is_setting(version.payload) =>
            {
                Some(if version.expiry.is_some() { "set" } else { "none" }.into())
            }
            Some(family) if family.has_counters() && !counter::is_written(version.payload) => {
                counter::show_version(version.payload).map(String::into_bytes)
            }
            Some(Family::ZsetMember) => {
                zset::read_score(version.payload).ok().map(|score| score.to_string().into_bytes())
            }
            Some(family) if Kind::of(family) == Some(Kind::Json) => {
                Some(json::show_payload(family, version.payload).to_vec())
            }
            _ => cells::types::stream::show_version(column, version.payload),
        };
        let value = written(version.dot).or(as_text.as_deref()).unwrap_or(version.payload);
        TracedVersion {
            column: column.to_vec(),
            dot: version.dot,
            time: version.time,
            expiry: deadline::shown_expiry(family, version),
            value: value[..value.len().min(VALUE_SIZE_MAX)].to_vec(),
        }
    };
    cell.live.iter().map(version).collect()
}
