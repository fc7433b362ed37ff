//! `CLUSTER FAILOVER`: the operator makes this node the primary of its datacenter.

use std::time::Duration;

use crate::shared::Shared;

const TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

impl Shared {
    /// Waits until the primary has handed all shards over. An error is the text of a reply.
    pub(crate) async fn take_over(&self) -> Result<(), String> {
        if !self.node.borrow().has_one_primary() {
            return Err("ERR the cluster is sharded: each shard has its own primary".into());
        }
        let taken_over = async {
            while !self.node.borrow_mut().take_over(self.platform.now()) {
                self.platform.sleep(PAUSE).await;
            }
        };
        self.platform.timeout(TIMEOUT, taken_over).await.ok_or_else(|| {
            "TRYAGAIN this node is behind the primary, or cannot reach it".to_owned()
        })
    }
}
