//! Receipts: the answers to forwarded writes, which a primary gives to its followers in advance.
//!
//! A receipt leaves before its write, on the same links, so an owner that got the write from the
//! primary has the receipt. It promises nothing: [`super::doubts`] says when it is true.
//!
//! A turn's receipts are one message, which is kept as it is, and read only if the primary is lost.
//!
//! ```text
//! receipts: (asking node | its request | length | receipt) ...
//! ```

use std::collections::{BTreeSet, VecDeque};

use api::{Level, Outcome};
use causality::{Clock, Instant, NodeId};
use codec::{Coded, DecodeError, Reader, coded_struct, put_slice};
use sorted::VecMap;
use wire::{Message, RequestId};

use super::Forwarder;
use crate::cluster::levels::RunAs;
use crate::context::Context;
use crate::event::{Outbox, ReplyTo};
use crate::timing::RECEIPT_LIFETIME_MS;

/// The most bytes of receipts that are sent to a peer in one turn, and kept of one primary.
const SIZE_MAX: usize = 4 << 20;

/// What a write was answered with, if it takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Receipt {
    pub(crate) basis: Basis,
    pub(crate) outcome: Outcome,
}
coded_struct!(Receipt { basis, outcome });

/// What a receipt rests on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Basis {
    pub(crate) level: Level,
    /// The shards that it wrote to, each with the primary's clock afterwards.
    pub(crate) written: Vec<(u16, Clock)>,
    /// For each of them, the count of the term under which the write ran.
    pub(crate) terms: Vec<u64>,
}
coded_struct!(Basis { level, written, terms });

/// The receipts that this node is about to send, and those that it has got.
#[derive(Debug, Default)]
pub(crate) struct Receipts {
    unsent: VecMap<NodeId, Vec<u8>>,
    /// The receipt that is being encoded.
    scratch: Vec<u8>,
    by_primary: VecMap<NodeId, Kept>,
}

/// A primary's last messages, oldest first.
#[derive(Debug, Default)]
struct Kept {
    messages: VecDeque<(Instant, Box<[u8]>)>,
    size: usize,
}

impl Kept {
    fn trim(&mut self, now: Instant) {
        while let Some((_, bytes)) = self
            .messages
            .pop_front_if(|(at, _)| self.size > SIZE_MAX || at.plus(RECEIPT_LIFETIME_MS) < now)
        {
            self.size -= bytes.len();
        }
    }
}

impl Receipts {
    /// Puts the receipts of a turn before its other messages.
    pub(crate) fn send(&mut self, out: &mut Outbox) {
        for (to, unsent) in self.unsent.iter_mut().filter(|(_, unsent)| !unsent.is_empty()) {
            out.sends.insert(0, (*to, Message::Receipts(unsent.as_slice().into())));
            unsent.clear();
        }
    }

    pub(crate) fn keep(&mut self, now: Instant, primary: NodeId, bytes: Box<[u8]>) {
        let kept = self.by_primary.entry(primary).or_default();
        kept.size += bytes.len();
        kept.messages.push_back((now, bytes));
        kept.trim(now);
    }

    /// Frees the receipts that no node asks for any more, and the buffers of a burst.
    pub(crate) fn forget_old(&mut self, now: Instant) {
        self.by_primary.values_mut().for_each(|kept| kept.trim(now));
        self.by_primary.retain(|_, kept| !kept.messages.is_empty());
        self.unsent.retain(|_, unsent| !unsent.is_empty());
        self.scratch = Vec::new();
    }

    /// Returns the receipts that a primary has issued for some of a node's requests.
    pub(crate) fn find(
        &self,
        (primary, asker): (NodeId, NodeId),
        requests: &[u64],
    ) -> Vec<(u64, Receipt)> {
        let (mut wanted, mut found) = (BTreeSet::from_iter(requests), Vec::new());
        for (_, bytes) in self.by_primary.get(&primary).into_iter().flat_map(|it| &it.messages) {
            let mut reader = Reader::new(bytes);
            while let Ok((node, request, receipt)) = read_next(&mut reader) {
                if node == asker && wanted.remove(&request) {
                    found.extend(Receipt::from_bytes(receipt).map(|receipt| (request, receipt)));
                }
            }
        }
        found
    }
}

impl Forwarder<'_> {
    /// Issues the receipt of a write, if a peer has forwarded it to this node as primary.
    pub(crate) fn issue_receipt(
        &mut self,
        cx: &Context,
        reply_to: ReplyTo,
        (shard, written): (u16, impl Iterator<Item = u16> + Clone),
        level: Level,
        outcome: &Outcome,
    ) {
        let peer_call = self.forwards.peer_calls.get(&reply_to.requester);
        let Some(peer_call) =
            peer_call.filter(|call| call.at_home.is_some() || cx.topology.is_near(call.from))
        else {
            return;
        };
        if reply_to.run_as != RunAs::Primary || outcome.size() > SIZE_MAX / 4 {
            return;
        }
        if written.clone().any(|shard| self.primaries.own_term(shard).is_none()) {
            return;
        }
        // It is encoded as a `Receipt`, without copying its parts first.
        let Receipts { unsent, scratch, .. } = &mut self.forwards.receipts;
        scratch.clear();
        level.put(scratch);
        let clocks = written.filter_map(|shard| Some((shard, cx.replicas.get(shard)?.clock())));
        let count = clocks.clone().count();
        count.put(scratch);
        for (shard, clock) in clocks.clone() {
            shard.put(scratch);
            clock.put(scratch);
        }
        count.put(scratch);
        for (shard, _) in clocks {
            self.primaries.term_of(shard).put(scratch);
        }
        outcome.put(scratch);
        let RequestId(request) = peer_call.request;
        for owner in cx.topology.others(shard).iter().filter(|owner| owner.is_local) {
            let unsent = unsent.entry(owner.node).or_default();
            if unsent.len() + scratch.len() < SIZE_MAX / 2 && cx.is_reachable(owner.node) {
                peer_call.from.put(unsent);
                request.put(unsent);
                put_slice(unsent, scratch);
            }
        }
    }
}

fn read_next<'a>(reader: &mut Reader<'a>) -> Result<(NodeId, u64, &'a [u8]), DecodeError> {
    Ok((NodeId::read(reader)?, u64::read(reader)?, reader.slice("receipt", SIZE_MAX)?))
}
