//! The format of a history, and its division into groups of keys that are judged apart.
//!
//! Linearizability is local (Herlihy and Wing, 1990): a history has it if each object's part has.
//! An object here is a group of keys that calls connect.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use resp::Reply;

use crate::search::{Outcome, search};
use crate::steps::Operation;

/// What one client sent to take effect at one moment: a command, or a transaction from its `WATCH`
/// or `MULTI` to its `EXEC`.
#[derive(Clone, Debug, Default)]
pub struct Call {
    /// The node that was asked.
    pub node: usize,
    /// When the first command was sent, on a clock that all clients share.
    pub begun: Duration,
    /// When the client had its last reply or gave up; `None` if it never did.
    pub ended: Option<Duration>,
    /// The commands, with single spaces between their words.
    pub commands: Vec<String>,
    /// The replies that came.
    pub replies: Vec<Reply>,
    /// It may have run without a primary: a read may be stale, and a plain `SET` or `XADD` merges.
    pub is_unordered: bool,
    /// If its end is unknown, it may merge whatever [`OpenCalls`] says: it needed no majority, or
    /// a disk has lost data.
    pub may_merge: bool,
}

/// What a write with an unknown end may do, besides nothing. In both cases a call that changes
/// nothing may see it although it is lost afterwards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OpenCalls {
    /// It merges at any later time, key by key, whether or not its condition still holds.
    #[default]
    Merge,
    /// It runs at one later moment, whole, as on one server.
    RunWhole,
}

/// The calls of all clients.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The calls, in any order.
    pub calls: Vec<Call>,
    /// When acknowledged writes may have been lost with disks. Keys that were in use then are
    /// judged only up to then.
    pub losses: Vec<Duration>,
    /// How early a key may expire.
    pub clock_error: Duration,
}

/// The result of judging a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Answered calls that were put in order.
    pub ordered_count: usize,
    /// Writes with an unknown end.
    pub open_count: usize,
    /// Answered calls of which nothing is promised: unordered ones, and those after a loss.
    pub excused_count: usize,
    /// An explanation for each group of keys that has no order.
    pub violations: Vec<String>,
    /// The same for each group on which the search reached its bound.
    pub undecided: Vec<String>,
}

impl History {
    /// Searches an order for each group of keys.
    ///
    /// # Panics
    /// If a call has a command that the model does not know.
    #[must_use]
    pub fn judge(&self, open_calls: OpenCalls) -> Verdict {
        let mut verdict = Verdict::default();
        let operations = self.calls.iter().map(|call| Operation::of(call, self.clock_error));
        for mut group in groups(operations.flatten().collect()) {
            group.sort_by_key(|operation| operation.call.begun);
            let first = group[0].call.begun;
            let loss = self.losses.iter().copied().filter(|loss| *loss >= first).min();
            let answered_count = group.iter().filter(|one| one.ended.is_some()).count();
            let group: Vec<_> = group.into_iter().filter_map(|one| one.promised(loss)).collect();
            let (answered, open): (Vec<_>, Vec<_>) =
                group.into_iter().partition(|one| one.ended.is_some());
            verdict.open_count += open.len();
            verdict.excused_count += answered_count - answered.len();
            match search(&answered, &open, open_calls) {
                Outcome::Ordered => verdict.ordered_count += answered.len(),
                Outcome::Violated(text) => verdict.violations.push(text),
                Outcome::GaveUp(text) => verdict.undecided.push(text),
            }
        }
        verdict
    }
}

impl Verdict {
    /// The first explanation, unless every group has an order. Giving up is not a pass.
    #[must_use]
    pub fn failure(&self) -> Option<&str> {
        self.violations.iter().chain(&self.undecided).next().map(String::as_str)
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |time: Duration| format!("{:.4}", time.as_secs_f64());
        let ended = self.ended.map(seconds).unwrap_or_default();
        write!(f, "{}..{ended} n{}", seconds(self.begun), self.node)?;
        for (index, command) in self.commands.iter().enumerate() {
            let reply = self.replies.get(index).map(|reply| words(reply).join(" "));
            let command = crate::jobs::abridged(command);
            write!(f, " | {command} -> {}", reply.as_deref().unwrap_or("?"))?;
        }
        f.write_str(if self.is_unordered { " (unordered)" } else { "" })
    }
}

/// A reply as a flat list of strings; nulls are left out.
#[must_use]
pub fn words(reply: &Reply) -> Vec<String> {
    match reply {
        Reply::Array(replies) => replies.iter().flat_map(words).collect(),
        Reply::Integer(number) => vec![number.to_string()],
        other => {
            other.as_bytes().map(String::from_utf8_lossy).into_iter().map(Into::into).collect()
        }
    }
}

/// Divides operations so that no two groups share a key.
fn groups(operations: Vec<Operation<'_>>) -> impl Iterator<Item = Vec<Operation<'_>>> {
    // A forest of keys, in which each group has its least key as the root.
    let mut parents: BTreeMap<&str, &str> = BTreeMap::new();
    let root = |parents: &BTreeMap<_, _>, key| {
        std::iter::successors(Some(key), |key| parents.get(key).copied()).last().unwrap_or(key)
    };
    for pair in operations.iter().flat_map(|operation| operation.steps.windows(2)) {
        let (left, right) = (root(&parents, pair[0].0), root(&parents, pair[1].0));
        if left != right {
            parents.insert(left.max(right), left.min(right));
        }
    }
    let mut groups: BTreeMap<&str, Vec<Operation<'_>>> = BTreeMap::new();
    for operation in operations {
        groups.entry(root(&parents, operation.steps[0].0)).or_default().push(operation);
    }
    groups.into_values()
}
