//! The one list of problems: this node's symptoms, merged with those that its peers have told.
//!
//! Invariant: nodes that reach each other and have exchanged their symptoms make the same list.

use causality::{Instant, Millis, NodeId};
use http::documents::operators::{ClusterProblem, Diagnosis};
use serde::{Deserialize, Serialize};
use sorted::{CompactSort as _, VecMap};

use super::kinds::{self, KINDS, Kind};
use super::symptoms::Symptom;

/// For how long a peer's word counts. One that has problems repeats it every second.
const TOLD_MS: u64 = 3_500;
/// The most problems of a list.
const COUNT_MAX: usize = 128;
/// A smaller difference between two wall clocks may be the time of the message.
const SKEW_MS: u64 = 2_000;

/// Who does not answer depends on who asks. A peer's word only says since when.
const RELATIVE: [&Kind; 3] = [kinds::NODE_DOWN, kinds::DATACENTER_DOWN, kinds::COPIES_MISSING];

/// A kind and a subject.
type Name = (String, String);

/// What one node tells the others.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Word {
    pub(super) node: u32,
    pub(super) now_ms: u64,
    pub(super) problems: Vec<ClusterProblem>,
    /// A number that changes while the node fetches shards.
    pub(super) progress: u64,
    pub(super) backup_age_ms: Option<u64>,
    /// Whether it has come through another node.
    #[serde(skip)]
    pub(super) is_relayed: bool,
}

/// What a node remembers of problems.
#[derive(Debug, Default)]
pub(super) struct List {
    /// When each symptom of this node was first seen.
    seen: VecMap<Name, (Instant, Millis)>,
    own: Vec<ClusterProblem>,
    told: VecMap<NodeId, (Instant, Word)>,
    logged: VecMap<Name, ClusterProblem>,
}

impl List {
    /// Replaces this node's symptoms.
    pub(super) fn observe(&mut self, symptoms: Vec<Symptom>, (now, wall): (Instant, Millis)) {
        let before = std::mem::take(&mut self.seen);
        self.own.clear();
        for Symptom { kind, subject, nodes, what, action } in symptoms {
            let name = (kind.name.to_owned(), subject.clone());
            let (began, date) = before.get(&name).copied().unwrap_or((now, wall));
            self.seen.insert(name, (began, date));
            if now.since(began) >= kind.grace_ms {
                self.own.push(ClusterProblem {
                    kind: kind.name.into(),
                    severity: kind.severity,
                    subject,
                    nodes,
                    what,
                    effect: kind.effect.into(),
                    action: action.unwrap_or_else(|| kind.action.into()),
                    since_ms: shifted(date.0, date.0 + now.since(began), wall),
                    runbook: format!("/runbook#{}", kind.name),
                });
            }
        }
        sort(&mut self.own);
    }

    /// Takes a peer's word in place of its last.
    pub(super) fn hear(&mut self, mut word: Word, (now, wall): (Instant, Millis)) {
        word.problems.truncate(COUNT_MAX);
        for problem in &mut word.problems {
            problem.since_ms = shifted(problem.since_ms, word.now_ms, wall);
            if is_relative(problem) {
                // In an outage every peer has these, and lists every node that is down.
                problem.nodes = Vec::new();
                for text in [&mut problem.what, &mut problem.effect, &mut problem.action] {
                    *text = String::new();
                }
            }
        }
        self.told.insert(NodeId(word.node), (now, word));
    }

    /// Forgets the words that are too old. One that came over a link which has broken since is no
    /// sign of life any more. A linked peer may wait for its turn for `wait_ms` longer.
    pub(super) fn forget(
        &mut self,
        now: Instant,
        wait_ms: u64,
        is_linked: impl Fn(NodeId) -> bool,
    ) {
        self.told.retain(|peer, (at, word)| match is_linked(*peer) {
            true => now.since(*at) < TOLD_MS + wait_ms,
            false => now.since(*at) < TOLD_MS && word.is_relayed,
        });
    }

    /// Returns the problems that have begun since the last call, and those that have ended.
    pub(super) fn changes(&mut self, all: &[ClusterProblem]) -> [Vec<ClusterProblem>; 2] {
        let now = all.iter().map(|problem| (name_of(problem), problem.clone())).collect();
        let mut before = std::mem::replace(&mut self.logged, now);
        let begun = all.iter().filter(|problem| before.remove(&name_of(problem)).is_none());
        [begun.cloned().collect(), before.into_values().collect()]
    }

    pub(super) fn own(&self) -> &[ClusterProblem] {
        &self.own
    }

    pub(super) fn has_word_of(&self, peer: NodeId) -> bool {
        self.told.contains_key(&peer)
    }

    pub(super) fn words(&self) -> impl Iterator<Item = &Word> {
        self.told.values().map(|(_, word)| word)
    }

    /// The list of a cluster of so many nodes. Of several nodes that see a problem, the one with
    /// the lowest id gives it its words.
    pub(super) fn diagnosis(&self, me: u32, node_count: usize) -> Diagnosis {
        let mut lists: Vec<_> = self.words().map(|it| (it.node, &it.problems)).collect();
        lists.push((me, &self.own));
        lists.compact_sort_by_key(|(node, _)| *node);
        let relative = self.own.iter().filter(|own| is_relative(own));
        let mut merged = VecMap::from_iter(relative.map(|own| (name_of(own), own.clone())));
        for problem in lists.into_iter().flat_map(|(_, problems)| problems) {
            let name = name_of(problem);
            if !is_relative(problem) {
                let known = merged.entry(name.clone()).or_insert_with(|| problem.clone());
                known.nodes.extend(&problem.nodes);
            }
            if let Some(known) = merged.get_mut(&name) {
                known.since_ms = known.since_ms.min(problem.since_ms);
            }
        }
        let mut problems: Vec<ClusterProblem> = merged.into_values().collect();
        for problem in &mut problems {
            problem.nodes.compact_sort();
            problem.nodes.dedup();
        }
        sort(&mut problems);
        let (health, headline) = match (problems.first(), node_count) {
            (Some(worst), _) => (worst.severity.name(), worst.what.clone()),
            (None, 1) => ("healthy", "The node is up, and serves every key".into()),
            (None, _) => ("healthy", format!("All {node_count} nodes are up, and serve every key")),
        };
        Diagnosis { health: health.into(), headline, problems }
    }
}

fn is_relative(problem: &ClusterProblem) -> bool {
    RELATIVE.iter().any(|kind| kind.name == problem.kind)
}

fn name_of(problem: &ClusterProblem) -> Name {
    (problem.kind.clone(), problem.subject.clone())
}

/// The worst first. A kind that only a later release knows is the last of its severity.
fn sort(problems: &mut Vec<ClusterProblem>) {
    problems.sort_by_cached_key(|problem| {
        let place = KINDS.iter().position(|kind| kind.name == problem.kind);
        (problem.severity, place.unwrap_or(KINDS.len()), problem.nodes.first().copied())
    });
    problems.truncate(COUNT_MAX);
}

/// A date of a clock that shows `their_now`, on the clock that shows `now`.
const fn shifted(date: u64, their_now: u64, Millis(now): Millis) -> u64 {
    match their_now.abs_diff(now) {
        0..SKEW_MS => date,
        _ => now.saturating_sub(their_now.saturating_sub(date)),
    }
}
