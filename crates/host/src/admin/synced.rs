//! Which datacenters have the writes of a session token.

use api::{Holders, Token, TokenError};
use causality::NodeId;
use http::documents::operators::SessionSync;
use serde::Deserialize as _;
use serde_json::Value;
use sorted::{VecMap, VecSet};

use super::peer_queries::REPORT_TIMEOUT;
use super::query::PeerQuery;
use crate::shared::Shared;

impl Shared {
    /// Other nodes are asked only about shards that this one does not own.
    pub(crate) async fn sync_of(&self, token: &Token) -> Result<SessionSync, TokenError> {
        let mut holders = self.node.borrow().datacenters_with(token)?;
        if holders.contains(&None) {
            self.room_for_client_query().await;
            let query = PeerQuery::Holders { token: token.to_string() };
            let is_enough = |answers: &_| !completed(holders.clone(), answers).contains(&None);
            let answers = self.ask_peers_until(&query, REPORT_TIMEOUT, &is_enough).await;
            holders = completed(holders, &answers);
        }
        let all = VecSet::from_iter(self.active_members().into_iter().map(|it| it.datacenter));
        let has_all = |name: &String| {
            holders.iter().all(|it| it.as_ref().is_some_and(|it| it.contains(name)))
        };
        let (synced, pending) = all.into_iter().partition(has_all);
        Ok(SessionSync { synced, pending })
    }

    pub(crate) fn holders_here(&self, token: &str) -> Option<Holders> {
        self.node.borrow().datacenters_with(&token.parse().ok()?).ok()
    }
}

fn completed(mut holders: Holders, answers: &VecMap<NodeId, Value>) -> Holders {
    for theirs in answers.values().filter_map(|answer| Holders::deserialize(answer).ok()) {
        for (known, told) in holders.iter_mut().zip(theirs) {
            *known = known.take().or(told);
        }
    }
    holders
}
