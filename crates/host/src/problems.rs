//! The one list of the cluster's problems. The dashboard, `starling status`, `CLUSTER INFO`, the
//! log and the alerts show this list, and judge nothing themselves.
//!
//! Each node looks for its own symptoms once a second, and whenever it is asked. While it has any
//! it exchanges them with its peers every second; a cluster that is well sends nothing. In a large
//! cluster the peers take turns, but an operator's question goes to all.

pub(crate) mod facts;
mod kinds;
pub(crate) mod list;
mod outages;
pub(crate) mod state;
pub(crate) mod symptoms;
mod trends;

use std::rc::Rc;
use std::time::Duration;

use causality::NodeId;
use http::documents::events::EventKind;
use http::documents::operators::{ClusterProblem, ClusterProblems, Diagnosis, Severity};
use node::Liveness;
use redis::ClusterHealth;
use serde::Deserialize as _;
use serde_json::Value;
use sorted::{CompactSort as _, VecMap};
use tracing::{error, info, warn};

use crate::admin::peer_queries::{OPERATOR_TIMEOUT, REPORT_TIMEOUT};
use crate::admin::query::PeerQuery;
use crate::shared::Shared;
use list::Word;
use symptoms::{BACKUP_AGE_MS, span};

const INTERVAL: Duration = Duration::from_secs(1);

/// Measures requests, and exchanges and logs problems, for ever.
pub(crate) async fn watch(shared: Rc<Shared>) {
    let mut due = shared.platform.steady();
    // After the last problem has ended, every peer is told so once.
    let mut turns_left = 0_u64;
    loop {
        // Seconds that a stall has missed are not made up for.
        while due <= shared.platform.steady() {
            due = due + INTERVAL;
        }
        shared.platform.sleep_until(due).await;
        shared.end_second();
        shared.observe();
        shared.note_outage();
        let is_well = shared.problems.list.borrow().own().is_empty() && !shared.has_doubts();
        if !is_well {
            turns_left = 2 + shared.turn_wait_ms() / 1_000;
        }
        if turns_left > 0 {
            turns_left -= 1;
            shared.exchange_problems(Freshness::LastSecond).await;
        }
        shared.log_problems();
    }
}

impl Shared {
    /// The list now, with what the peers have told in the last seconds.
    pub(crate) fn diagnose(&self) -> Diagnosis {
        self.observe();
        self.last_diagnosis()
    }

    /// The list, after asking the peers.
    pub(crate) async fn cluster_problems(&self) -> ClusterProblems {
        self.observe();
        self.exchange_problems(Freshness::Now).await;
        let (node, now_ms) = (self.config.node.me.0, self.platform.wall().0);
        ClusterProblems { node, now_ms, diagnosis: self.last_diagnosis() }
    }

    /// Takes a peer's word, and answers with this node's.
    pub(crate) fn answer_problems(&self, word: Word, is_fresh: bool) -> Word {
        self.hear(word);
        // Only an operator's question is worth a new look: all peers may ask in every second.
        if is_fresh {
            self.observe();
        }
        self.word()
    }

    /// What `CLUSTER INFO` says. Cluster clients use only the first keyspace, and
    /// give up on a node that says `fail`.
    pub(crate) fn cluster_health(&self) -> ClusterHealth {
        let Diagnosis { problems, .. } = self.diagnose();
        let name = problems.first().map_or("healthy", |worst| worst.severity.name());
        let unavailable_count = self.unavailable_in(cells::Keyspace(1));
        ClusterHealth { name, problem_count: problems.len(), unavailable_count }
    }

    /// Queries some peers, and notes which of them do not answer.
    pub(crate) async fn poll_peers(
        &self,
        peers: &[NodeId],
        query: &PeerQuery,
        limit: Duration,
    ) -> VecMap<NodeId, Value> {
        let answers = self.ask_some(peers, query, limit, &|_| false).await;
        let mut unanswered = self.problems.unanswered.borrow_mut();
        unanswered.extend(peers.iter().copied());
        unanswered.retain(|peer| !answers.contains_key(peer));
        answers
    }

    /// The datacenters that did not answer this node at its last look, not even through others.
    pub(crate) fn datacenters_down(&self) -> Vec<String> {
        let list = self.problems.list.borrow();
        let down = list.own().iter().filter(|it| it.kind == kinds::DATACENTER_DOWN.name);
        down.map(|problem| problem.subject.clone()).collect()
    }

    /// Whether only the peers can tell if there is a problem.
    fn has_doubts(&self) -> bool {
        let node = self.node.borrow();
        self.backup_age_ms().is_some_and(|ms| ms > BACKUP_AGE_MS)
            || node.other_members().any(|peer| node.liveness(peer) == Liveness::Suspect)
    }

    fn observe(&self) {
        let symptoms = symptoms::of(&self.facts());
        let now = (self.platform.now(), self.platform.wall());
        self.problems.list.borrow_mut().observe(symptoms, now);
    }

    fn last_diagnosis(&self) -> Diagnosis {
        let node = self.node.borrow();
        let node_count = node.other_members().count() + usize::from(!node.own_state().is_out());
        self.problems.list.borrow().diagnosis(self.config.node.me.0, node_count)
    }

    fn word(&self) -> Word {
        Word {
            node: self.config.node.me.0,
            now_ms: self.platform.wall().0,
            problems: self.problems.list.borrow().own().to_vec(),
            progress: self.fetching_progress(),
            backup_age_ms: self.backup_age_ms(),
            is_relayed: false,
        }
    }

    fn hear(&self, mut word: Word) {
        word.is_relayed = !self.peers.state(NodeId(word.node)).is_up;
        self.problems.list.borrow_mut().hear(word, (self.platform.now(), self.platform.wall()));
    }

    async fn exchange_problems(&self, freshness: Freshness) {
        let is_fresh = freshness == Freshness::Now;
        let query = PeerQuery::Problems { word: self.word(), is_fresh };
        let answers = match freshness {
            Freshness::Now => self.poll_all_peers(&query).await,
            Freshness::LastSecond => {
                self.poll_peers(&self.peers_due(), &query, REPORT_TIMEOUT).await
            }
        };
        answers.values().flat_map(Word::deserialize).for_each(|word| self.hear(word));
        self.observe();
    }

    /// Queries every peer. One whose link has come up meanwhile has not seen the query, and is
    /// asked again, briefly: otherwise it would count as healthy without having answered.
    async fn poll_all_peers(&self, query: &PeerQuery) -> VecMap<NodeId, Value> {
        let mut silent = self.all_peers();
        let mut answers = self.poll_peers(&silent, query, OPERATOR_TIMEOUT).await;
        silent.retain(|peer| !answers.contains_key(peer));
        while !silent.is_empty() {
            let unlinked = self.unlinked_members(&self.active_members(), &self.peer_reports());
            let is_linked = |peer: &mut NodeId| unlinked.binary_search(peer).is_err();
            let linked = Vec::from_iter(silent.extract_if(.., is_linked));
            if linked.is_empty() {
                break;
            }
            answers.extend(self.poll_peers(&linked, query, REPORT_TIMEOUT).await);
        }
        answers
    }

    /// Those whose turn it is, and as many again of which only an answer tells whether they live.
    fn peers_due(&self) -> Vec<NodeId> {
        let mut due = self.peers_in_turn();
        let node = self.node.borrow();
        let unanswered = self.problems.unanswered.borrow();
        let is_doubted = |peer: &NodeId| {
            node.seems_alive(*peer)
                && (node.liveness(*peer) != Liveness::Up || unanswered.contains(peer))
        };
        let count = due.len();
        due.extend(node.other_members().filter(is_doubted).take(count));
        due.compact_sort();
        due.dedup();
        due
    }

    fn log_problems(&self) {
        let all = self.last_diagnosis().problems;
        let [begun, ended] = self.problems.list.borrow_mut().changes(&all);
        for ClusterProblem { kind, what, since_ms, .. } in ended {
            let lasted = span(self.platform.wall().minus(since_ms).0);
            info!(
                event = "problem_resolved",
                %kind,
                "problem {kind} is resolved after {lasted}: {what}"
            );
            self.record(EventKind::Recovered, format!("Resolved after {lasted}: {what}"));
        }
        for ClusterProblem { kind, severity, what, effect, action, .. } in begun {
            if kind == kinds::DATACENTER_DOWN.name {
                // It may be over before the next regular look, and must be reported all the same.
                self.partitions.changed.notify();
            }
            let line = format_args!("problem {kind}: {what}. {effect} {action}");
            if severity == Severity::Critical {
                error!(event = "problem", %kind, "{line}");
                self.record(EventKind::Critical, what);
            } else {
                warn!(event = "problem", %kind, "{line}");
                self.record(EventKind::Warning, what);
            }
        }
    }
}

/// How recent the peers' answers must be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Freshness {
    Now,
    LastSecond,
}

#[cfg(test)]
mod tests;
