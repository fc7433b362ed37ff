//! The search for an order of one group's calls: Wing and Gong's (1993), which tries every call
//! that may be next and backtracks, with Lowe's (2017) memory of the positions that it has been in.
//!
//! Open calls would double the positions each, so it departs from theirs in five ways:
//!
//! - A call that changes nothing is taken as soon as it fits, without trying others first.
//! - An open write is tried only when an answered call needs it. One that merges can always wait
//!   that long, because it does the same later.
//! - Of open writes that are alike, only the earliest is tried. Pushes are alike if no call has
//!   seen their elements.
//! - An open write that the next call overwrites unseen is left out: it may as well be lost.
//! - An open `XADD` whose entry was delivered has the id that it was delivered with, which leaves
//!   it one place in the order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::time::Duration;

use crate::history::OpenCalls;
use crate::model::{ANY, Key, Step, UNSEEN};
use crate::steps::{Operation, Steps};

/// How many states the search of one group may make before it gives up.
const WORK_MAX: usize = 300_000;

/// In a second search, how many of them the open writes before one call may take.
const ATTEMPT_WORK_MAX: usize = WORK_MAX / 100;

/// How many calls an explanation shows in each of its lists.
const SHOWN_MAX: usize = 12;

/// How a search ends; the texts explain how far it came.
pub(crate) enum Outcome {
    Ordered,
    Violated(String),
    GaveUp(String),
}

/// The keys, and the open writes that have taken effect in them.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State<'a> {
    used: BTreeSet<usize>,
    keys: BTreeMap<&'a str, Key<'a>>,
}

/// The answered calls that are in order so far, and the state after them.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Position<'a> {
    /// Every call from here on is left.
    next: usize,
    /// The calls before `next` that are left too.
    skipped: Vec<usize>,
    state: State<'a>,
}

/// What the search does at a position: the second only when the first led nowhere.
enum Attempt {
    Plain,
    WithOpenWrites,
}

/// An open call, or one write of it that merges by itself.
struct OpenWrite<'a> {
    begun: Duration,
    steps: Steps<'a>,
    /// The previous one with the same steps.
    twin: Option<usize>,
    merges: bool,
}

struct Search<'s, 'a> {
    answered: &'s [Operation<'a>],
    open: Vec<OpenWrite<'a>>,
    work: usize,
    attempt_work_max: usize,
}

/// Searches an order. Both lists are sorted by when their calls began.
pub(crate) fn search<'a>(
    answered: &[Operation<'a>],
    open: &[Operation<'a>],
    open_calls: OpenCalls,
) -> Outcome {
    let within = |attempt_work_max| {
        let writes = open_writes(answered, open, open_calls);
        run(Search { answered, open: writes, work: 0, attempt_work_max }, open)
    };
    match within(WORK_MAX) {
        // One wrong choice can spend all work on the open writes that might mend it. A search that
        // leaves such attempts early may find an order, but proves nothing if it finds none.
        Outcome::GaveUp(_) if matches!(within(ATTEMPT_WORK_MAX), Outcome::Ordered) => {
            Outcome::Ordered
        }
        outcome => outcome,
    }
}

fn run<'a>(mut search: Search<'_, 'a>, open: &[Operation<'a>]) -> Outcome {
    let answered = search.answered;
    let mut seen = BTreeSet::new();
    let mut stack = vec![(Position::default(), 0, Attempt::Plain)];
    // Each call that was ever taken, with the one before it in that order; counted from 1.
    let mut trail: Vec<(usize, usize)> = Vec::new();
    let mut furthest = (Position::default(), 0);
    while let Some((position, last, attempt)) = stack.pop() {
        if position.done_count() == answered.len() {
            return Outcome::Ordered;
        }
        if position.done_count() > furthest.0.done_count() {
            furthest = (position.clone(), last);
        }
        let moves = search.moves(&position, &attempt);
        if search.work > WORK_MAX {
            break;
        }
        let is_forced = matches!(moves[..], [(call, _)] if !answered[call].is_write());
        if matches!(attempt, Attempt::Plain) && !is_forced && !open.is_empty() {
            stack.push((position.clone(), last, Attempt::WithOpenWrites));
        }
        for (call, state) in moves.into_iter().rev() {
            let next = position.after(call, state);
            if seen.insert(next.clone()) {
                trail.push((call, last));
                stack.push((next, trail.len(), Attempt::Plain));
            }
        }
    }
    let entry = |number: usize| Some(trail[number.checked_sub(1)?]);
    let order = std::iter::successors(entry(furthest.1), |(_, before)| entry(*before));
    let text = search.explain(&furthest.0, &order.map(|(call, _)| call).collect::<Vec<_>>(), open);
    match search.work > WORK_MAX {
        true => Outcome::GaveUp(format!("the search gave up: {text}")),
        false => Outcome::Violated(text),
    }
}

impl<'a> Position<'a> {
    const fn done_count(&self) -> usize {
        self.next - self.skipped.len()
    }

    fn after(&self, call: usize, state: State<'a>) -> Self {
        let left = self.skipped.iter().copied().chain(self.next..call);
        let skipped = left.filter(|other| *other != call).collect();
        Self { next: self.next.max(call + 1), skipped, state }
    }
}

impl<'a> State<'a> {
    fn after(&self, steps: &Steps<'a>, now: Duration) -> Option<Self> {
        let mut state = self.clone();
        let fits =
            steps.iter().all(|(key, step)| state.keys.entry(key).or_default().run(step, now));
        fits.then_some(state)
    }
}

impl<'a> Search<'_, 'a> {
    /// The calls that may be next, the first to end first: no call that is left ended before they
    /// began.
    fn candidates(&self, position: &Position<'a>) -> Vec<usize> {
        let (mut calls, mut horizon) = (Vec::new(), Duration::MAX);
        for call in position.skipped.iter().copied().chain(position.next..self.answered.len()) {
            if self.answered[call].call.begun > horizon {
                break;
            }
            horizon = horizon.min(self.ended(call));
            calls.push(call);
        }
        calls.sort_by_key(|call| self.ended(*call));
        calls
    }

    /// The calls that fit next, each with a state that it can leave.
    fn moves(&mut self, position: &Position<'a>, attempt: &Attempt) -> Vec<(usize, State<'a>)> {
        let candidates = self.candidates(position);
        let horizon = self.ended(candidates[0]);
        let mut moves = Vec::new();
        for call in candidates {
            self.work += 1;
            let operation = &self.answered[call];
            let states = match attempt {
                Attempt::Plain => {
                    Vec::from_iter(position.state.after(&operation.steps, self.ended(call)))
                }
                Attempt::WithOpenWrites => self.with_open_writes(&position.state, call, horizon),
            };
            if !operation.is_write() && !states.is_empty() {
                // The open writes that it saw may still be lost, so they stay open.
                return vec![(call, position.state.clone())];
            }
            moves.extend(states.into_iter().map(|state| (call, state)));
        }
        moves
    }

    /// The states after a call and the open writes before it, which began by `horizon`.
    fn with_open_writes(
        &mut self,
        from: &State<'a>,
        call: usize,
        horizon: Duration,
    ) -> Vec<State<'a>> {
        let (operation, now) = (&self.answered[call], self.ended(call));
        let is_relevant = |write: &OpenWrite<'a>, state: &State<'a>| {
            let ((name, late), absent) = (&write.steps[0], Key::default());
            let key = state.keys.get(name).unwrap_or(&absent);
            let mut steps = operation.steps.iter();
            write.begun <= horizon
                && (!write.merges
                    || steps.any(|(of, step)| of == name && key.is_helped(step, late)))
        };
        let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
        let mut queue = VecDeque::from([(from.clone(), true, None)]);
        let work_max = WORK_MAX.min(self.work + self.attempt_work_max);
        while let Some((state, may_merge, just_set)) = queue.pop_front()
            && self.work <= work_max
        {
            let hides = |steps| just_set.is_some() && overwritten_key(steps) == just_set;
            let after = state.after(&operation.steps, now);
            let fits = after.is_some();
            found.extend(after.filter(|_| !hides(&operation.steps)));
            if fits && !operation.is_write() {
                break;
            }
            // Only a write that runs whole may have to come before a call that fits without it.
            let may_merge = may_merge && !fits;
            for (index, write) in self.open.iter().enumerate() {
                let is_next = write.twin.is_none_or(|twin| state.used.contains(&twin));
                let is_tried =
                    is_next && if write.merges { may_merge } else { !hides(&write.steps) };
                if state.used.contains(&index) || !is_tried || !is_relevant(write, &state) {
                    continue;
                }
                // A late value covers the others, so nothing is gained by merging after it.
                let may_merge = !(write.merges && matches!(write.steps[0].1, Step::Write(..)));
                for mut next in write.results(&state, now) {
                    self.work += 1;
                    next.used.insert(index);
                    if seen.insert(next.clone()) {
                        let just_set = overwritten_key(&write.steps).filter(|_| !write.merges);
                        queue.push_back((next, may_merge, just_set));
                    }
                }
            }
        }
        found
    }

    /// Tells the end of the longest order, which `order` has backwards, and what cannot follow.
    fn explain(&self, position: &Position<'a>, order: &[usize], open: &[Operation<'a>]) -> String {
        let candidates = self.candidates(position);
        let mut text = format!("no order has {}", self.answered[candidates[0]].call);
        let mut list = |title: String, calls: Vec<&Operation<'a>>| {
            _ = write!(text, "\n  {title}");
            calls.iter().for_each(|one| _ = write!(text, "\n    {}", one.call));
        };
        let answered = |calls: &[usize]| -> Vec<_> {
            calls.iter().take(SHOWN_MAX).map(|call| &self.answered[*call]).collect()
        };
        let (count, total) = (order.len(), self.answered.len());
        let end = answered(order).into_iter().rev().collect();
        list(format!("the longest order has {count} of {total} calls, and ends with"), end);
        let keys = position.state.keys.iter().map(|(name, key)| format!("{name} = {key}"));
        list(format!("it leaves {}", keys.collect::<Vec<_>>().join(", ")), Vec::new());
        list("other calls under way:".to_owned(), answered(&candidates[1..]));
        let begun = open.partition_point(|one| one.call.begun <= self.ended(candidates[0]));
        let latest = open[begun.saturating_sub(SHOWN_MAX)..begun].iter().collect();
        list(format!("writes with an unknown end: {begun}"), latest);
        text
    }

    fn ended(&self, call: usize) -> Duration {
        self.answered[call].ended.expect("the call was answered")
    }
}

impl<'a> OpenWrite<'a> {
    /// The states that it can leave.
    fn results(&self, state: &State<'a>, now: Duration) -> Vec<State<'a>> {
        let (name, step) = &self.steps[0];
        let with = |key| {
            let mut state = state.clone();
            state.keys.insert(name, key);
            state
        };
        if !self.merges {
            let is_pop = matches!(self.steps[..], [(_, Step::PopAny)]);
            let strays = state.keys.get(name).filter(|_| is_pop).into_iter();
            let strays = strays.flat_map(Key::without_a_stray).map(with);
            return state.after(&self.steps, now).into_iter().chain(strays).collect();
        }
        state.keys.get(name).unwrap_or(&Key::default()).merged(step).into_iter().map(with).collect()
    }
}

/// The key of a call that only sets a value, whatever was there.
fn overwritten_key<'a>(steps: &Steps<'a>) -> Option<&'a str> {
    if let [(key, Step::Write(..))] = steps[..] { Some(key) } else { None }
}

fn open_writes<'a>(
    answered: &[Operation<'a>],
    open: &[Operation<'a>],
    open_calls: OpenCalls,
) -> Vec<OpenWrite<'a>> {
    let all_steps = answered.iter().chain(open).flat_map(|operation| &operation.steps);
    let seen: BTreeSet<&str> = all_steps.flat_map(|(_, step)| step.seen()).copied().collect();
    let ids = BTreeMap::from_iter(answered.iter().filter_map(Operation::delivered));
    let is_only_append = |key, value| {
        let steps = answered.iter().chain(open).flat_map(|operation| &operation.steps);
        let is_same = |(of, step): &&(_, Step<'a>)| {
            *of == key && matches!(step, Step::Append(it, _) | Step::Insert(it) if *it == value)
        };
        steps.filter(is_same).count() == 1
    };
    let mut writes: Vec<OpenWrite<'a>> = Vec::new();
    for operation in open {
        let merges = open_calls == OpenCalls::Merge || operation.may_merge();
        let mut steps = operation.steps.clone();
        for (key, step) in &mut steps {
            if let Step::Append(value, id @ None) = step
                && is_only_append(*key, *value)
            {
                *id = ids.get(&(*key, *value)).copied();
            }
            if let Step::Push(element, _) = step
                && *element != ANY
                && !seen.contains(element)
            {
                *element = UNSEEN;
            }
        }
        let parts = if merges {
            steps.into_iter().filter(|(_, step)| step.is_write()).map(|step| vec![step]).collect()
        } else {
            vec![steps]
        };
        for steps in parts {
            let twin =
                writes.iter().rposition(|other| other.steps == steps && other.merges == merges);
            writes.push(OpenWrite { begun: operation.call.begun, steps, twin, merges });
        }
    }
    writes
}
