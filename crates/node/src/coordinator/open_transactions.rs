//! The transaction that runs now, and those that wait for acknowledgements.

use std::collections::BTreeMap;

use api::{Level, Outcome};
use cells::OwnedOp;

use crate::context::Context;
use crate::event::RequestId;

/// Set in the request ids of a transaction's parts, and never in drivers' ids.
pub(super) const PART_BIT: u64 = 1 << 61;

/// The running transaction, and those that wait for acknowledgements.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// What the running transaction has written, by message and shard.
    pub(super) written: BTreeMap<(usize, u16), Vec<OwnedOp>>,
    /// About how much memory that takes.
    pub(super) written_size: usize,
    pub(super) level: Option<Level>,
    pub(super) open: BTreeMap<RequestId, PendingTransaction>,
    /// Parts without an answer, also of transactions that have failed in another shard.
    pub(super) parts_left: usize,
    pub(super) last: u64,
    /// How long the running transaction has taken.
    pub(crate) run_time: RunTime,
}

/// A committed transaction that waits for acknowledgements.
#[derive(Debug)]
pub(super) struct PendingTransaction {
    pub(super) client: RequestId,
    /// In how many shards too few owners are known to have it.
    pub(super) left: usize,
    /// Fallback nodes took part.
    pub(super) is_sloppy: bool,
    pub(super) outcome: Outcome,
}

/// How long the running transaction has taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RunTime {
    /// Less than a turn.
    #[default]
    Short,
    /// Several turns: later calls wait.
    Long,
    /// So long that later calls are refused.
    TooLong,
}

impl Transactions {
    /// Answers the transactions whose parts have all met their level, or of which one has failed.
    pub(crate) fn collect_parts(&mut self, cx: &mut Context, first: usize) {
        if self.parts_left == 0 {
            return;
        }
        for (client, outcome) in cx.out.replies.split_off(first) {
            if client.0 & PART_BIT == 0 || client.0 > PART_BIT << 1 {
                cx.reply(client, outcome);
                continue;
            }
            self.parts_left -= 1;
            let Some(open) = self.open.get_mut(&client) else { continue };
            open.left -= 1;
            if let Some(at) = cx.out.sloppy.iter().position(|sloppy| *sloppy == client) {
                cx.out.sloppy.swap_remove(at);
                open.is_sloppy = true;
            }
            let is_failed = matches!(outcome, Outcome::Failed(_));
            if is_failed || open.left == 0 {
                let open = self.open.remove(&client).expect("it was found just now");
                cx.out.sloppy.extend(open.is_sloppy.then_some(open.client));
                cx.out.answered.push((open.client, !is_failed));
                cx.reply(open.client, if is_failed { outcome } else { open.outcome });
            }
        }
    }
}
