//! Lists the keys of a keyspace in pages, shard by shard.

use api::{Call, CallOrder, Level, Operation, Outcome, Position, ShardOperation, UserTag};
use http::documents::data::{Key, Keys};
use http::{KeyScan, Problem, Response, cursor};

use super::Http;

/// The most shards scanned for one page, which bounds the work in a sparse keyspace.
const SHARDS_COUNT_MAX: usize = 256;

impl Http {
    /// Returns a page of the keys that match and that a user may name, and the next cursor.
    pub(super) async fn scan(&self, scan: KeyScan, user: &str) -> Response {
        let is_shard = |at: &(u16, Position)| at.0 < self.shared.config.node.shard_count;
        let (mut found, mut next) = (Vec::new(), Some(scan.from).filter(is_shard));
        let mut asked_count = 0;
        while let Some((shard, from)) = next
            && asked_count < SHARDS_COUNT_MAX
            && found.len() < scan.limit as usize
        {
            let count_max = scan.limit - u32::try_from(found.len()).unwrap_or(scan.limit);
            let call = call_of(&scan, shard, ShardOperation::Keys { from, count_max });
            match self.shared.caller.call(UserTag::of(user), call).await.outcome {
                Outcome::Keys { keys, next: position } => {
                    found.extend(keys);
                    let next_shard = (shard + 1, Position::START);
                    next = Some(position.map_or(next_shard, |position| (shard, position)))
                        .filter(is_shard);
                }
                Outcome::Failed(error) => return Problem::from(error).response(),
                _ => return Problem::not_ready("the node is shutting down").response(),
            }
            asked_count += 1;
        }
        let user = self.shared.metadata.accounts.guard().active(user);
        found
            .retain(|(key, _)| user.as_ref().is_some_and(|user| user.may_name(scan.keyspace, key)));
        if let Some(pattern) = &scan.pattern {
            found.retain(|(key, _)| redis::matches_exactly(pattern, key));
        }
        let keys =
            found.into_iter().map(|(key, kind)| Key { key: key.into(), r#type: kind.name() });
        Response::json(200, &Keys { keys: keys.collect(), next: next.map(cursor) })
    }
}

const fn call_of(scan: &KeyScan, shard: u16, operation: ShardOperation) -> Call {
    Call {
        keyspace: scan.keyspace,
        key: Vec::new(),
        read: scan.level,
        write: Level::One,
        session: None,
        staleness: None,
        order: CallOrder::Primary,
        operation: Operation::OnShard { shard, operation },
    }
}
