//! Lists the conflicts of the cluster, shard by shard, each from its nearest owner.

use api::{
    Call, CallError, CallOrder, Conflict, Level, Operation, Outcome, ShardOperation, UserTag,
};
use cells::Keyspace;
use http::{ConflictCursor, ConflictScan};

use crate::shared::Shared;

/// The most calls for one page, which bounds the work where few conflicts match.
const CALLS_COUNT_MAX: usize = 256;

impl Shared {
    /// Returns a page of conflicts, and the cursor of the next.
    pub(crate) async fn conflicts(
        &self,
        scan: &ConflictScan,
        user: UserTag,
    ) -> Result<(Vec<Conflict>, Option<ConflictCursor>), CallError> {
        let is_shard = |at: &ConflictCursor| at.shard < self.config.node.shard_count;
        let matches = |it: &Conflict| {
            scan.pattern.as_ref().is_none_or(|pattern| redis::matches_exactly(pattern, &it.key))
        };
        let mut found = Vec::new();
        let mut next = Some(scan.from).filter(is_shard);
        for _ in 0..CALLS_COUNT_MAX {
            let count_max = scan.limit.saturating_sub(found.len().try_into().unwrap_or(u32::MAX));
            let Some(ConflictCursor { shard, position }) = next.filter(|_| count_max > 0) else {
                break;
            };
            let from = Box::new(position);
            let operation =
                ShardOperation::Conflicts { keyspaces: scan.keyspaces, from, count_max };
            let page = match self.caller.call(user, call_of(shard, operation)).await.outcome {
                Outcome::Conflicts(page) => page,
                Outcome::Failed(error) => return Err(error),
                _ => return Err(CallError::Busy),
            };
            found.extend(page.conflicts.into_iter().filter(matches));
            let within = page.next.map(|position| ConflictCursor { shard, position });
            next = within.or(Some(ConflictCursor::at(shard + 1))).filter(is_shard);
        }
        Ok((found, next))
    }
}

/// It needs neither a primary nor the home of any keyspace, so it works in a partition.
const fn call_of(shard: u16, operation: ShardOperation) -> Call {
    Call {
        keyspace: Keyspace::OWN,
        key: Vec::new(),
        read: Level::One,
        write: Level::One,
        session: None,
        staleness: None,
        order: CallOrder::Near,
        operation: Operation::OnShard { shard, operation },
    }
}
