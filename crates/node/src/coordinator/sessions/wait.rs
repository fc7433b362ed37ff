//! How far the writes of a session have spread: what `WAIT` asks.
//!
//! Of each shard that the session has written to, a clock is taken that holds all it wrote: that
//! of the replica here, or what the owner had that answered. An owner that has applied all of it
//! has the session's writes, whichever way they came. So the answer is exact or too low, never too
//! high; and nothing is kept of single writes.

use api::SessionId;
use causality::NodeId;
use causality::format::{put_clock, read_clock};
use codec::Reader;
use replica::Replica;

use super::{Session, Sessions};
use crate::context::Context;
use crate::ledger::Ledger;

/// A shard that a session has written to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// Which.
    pub shard: u16,
    /// The clock of everything that the session wrote there, as [`Node::holds`] reads it; nothing
    /// when that is not known any more.
    pub clock: Option<Vec<u8>>,
    /// Who owns it.
    pub owners: Vec<NodeId>,
    /// Every owner is known to have it.
    pub is_everywhere: bool,
}

impl Sessions {
    /// Returns where a session has written something that not every owner was known to have when
    /// it was asked last.
    pub(crate) fn session_writes(&self, cx: &Context, session: SessionId) -> Vec<Written> {
        let Some(session) = self.open.get(&session) else { return Vec::new() };
        session.written.iter().map(|shard| written(cx, session, shard)).collect()
    }

    /// Notes that every owner has what the session wrote to a shard so far.
    pub(crate) fn session_spread(&mut self, session: SessionId, shard: u16) {
        if let Some(session) = self.open.get_mut(&session) {
            session.written.remove(shard);
        }
    }
}

fn written(cx: &Context, session: &Session, shard: u16) -> Written {
    let seen = session.seen.get(&shard).map(|seen| seen.clock.clone());
    let here = || cx.replicas.get(shard).filter(|_| session.touched.contains(shard));
    // What was minted here is watched until every owner has said that it has it.
    let owners = owners_of(cx, shard);
    let is_watched = seen.is_none() && here().is_some() && Ledger::watches(owners.len());
    let is_everywhere = is_watched && !cx.ledger.is_open(shard);
    let clock = seen.or_else(|| here().map(Replica::whole_clock));
    let clock = clock.map(|clock| {
        let mut bytes = Vec::new();
        put_clock(&mut bytes, &clock);
        bytes
    });
    Written { shard, clock, owners, is_everywhere }
}

/// Says whether everything in a clock is applied here; false where this node owns nothing, and
/// for what is no clock.
pub(crate) fn holds(cx: &Context, shard: u16, clock: &[u8]) -> bool {
    let mut reader = Reader::new(clock);
    let clock = read_clock(&mut reader).and_then(|clock| reader.finish().map(|()| clock));
    let replica = cx.replicas.get(shard);
    clock.is_ok_and(|clock| replica.is_some_and(|replica| replica.covers(&clock)))
}

/// Returns who owns a shard.
pub(crate) fn owners_of(cx: &Context, shard: u16) -> Vec<NodeId> {
    cx.topology.all_owners(shard).iter().map(|owner| owner.node).collect()
}
