//! `FAILOVER` at any port: the operator makes a node the primary of its datacenter.

use std::time::Duration;

use causality::NodeId;
use serde_json::Value;

use super::query::PeerQuery;
use crate::admin::peer_queries::REPORT_TIMEOUT;
use crate::shared::Shared;

const TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

impl Shared {
    /// Waits until the primary has handed all shards over. An error is the text of a reply.
    pub(crate) async fn promote(&self, node: NodeId) -> Result<(), String> {
        if !self.node.borrow().has_one_primary() {
            return Err("ERR the cluster is sharded: each shard has its own primary".into());
        }
        let leads = async || {
            if node == self.config.node.me {
                return self.take_over();
            }
            self.ask_peer(node, &PeerQuery::Promote, REPORT_TIMEOUT).await
                == Some(Value::Bool(true))
        };
        let deadline = self.platform.steady() + TIMEOUT;
        while !leads().await {
            if self.platform.steady() >= deadline {
                return Err("TRYAGAIN the node is behind the primary, or cannot reach it".into());
            }
            self.platform.sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Asks for the primary's role; returns whether it has it.
    pub(crate) fn take_over(&self) -> bool {
        self.node.borrow_mut().take_over(self.platform.now())
    }
}
