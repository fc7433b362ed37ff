//! The sequential model of one key: a string, a counter, or a queue, which is a list or what a
//! stream's group has not delivered yet.
//!
//! [`Key::run`] is what one server does. [`Key::merged`] is what a write that was decided elsewhere
//! does when it arrives late.

use std::fmt;
use std::time::Duration;

/// The element that a move with an unknown end has pushed; it equals every other.
pub(crate) const ANY: &str = "?";

/// Stands for each element that was pushed with an unknown end and never seen; it equals no other.
pub(crate) const UNSEEN: &str = "(never seen)";

/// The time and the sequence number of a stream's entry.
pub(crate) type StreamId = (u64, u64);

/// A condition on a key, or a change. A result is `None` if no reply tells it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step<'a> {
    /// The key has this value, or none.
    Is(Option<&'a str>),
    IsNot(Option<&'a str>),
    /// The counter is within these bounds, both included.
    IsWithin(i64, i64),
    /// The queue has exactly these elements.
    Holds(Vec<&'a str>),
    IsNotEmpty,
    /// Sets a value, which may expire from some time on.
    Write(&'a str, Option<Duration>),
    /// Deletes the key, which had this value.
    Delete(&'a str),
    /// Adds to the counter, which gives a sum.
    Add(i64, Option<i64>),
    /// Pushes an element, which gives a length.
    Push(&'a str, Option<i64>),
    /// Appends an entry, which gets an id.
    Append(&'a str, Option<StreamId>),
    /// Adds an entry anywhere.
    Insert(&'a str),
    /// Takes this element from the head.
    Pop(&'a str),
    /// Takes the head, if there is one.
    PopAny,
}

/// The state of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key<'a> {
    /// The last is shown; the others are siblings that late writes have covered.
    versions: Vec<(&'a str, Option<Duration>)>,
    /// The counter, or the length of the stream.
    sum: i64,
    elements: Vec<&'a str>,
    /// Elements that came late, and may be anywhere in the queue; sorted.
    strays: Vec<&'a str>,
    last_id: StreamId,
}

impl<'a> Step<'a> {
    /// The elements that it has found in a queue.
    pub(crate) fn seen(&self) -> &[&'a str] {
        match self {
            Self::Holds(all) => all,
            Self::Pop(element) => std::slice::from_ref(element),
            _ => &[],
        }
    }

    pub(crate) const fn is_write(&self) -> bool {
        !matches!(
            self,
            Self::Is(_) | Self::IsNot(_) | Self::IsWithin(..) | Self::Holds(_) | Self::IsNotEmpty
        )
    }
}

impl<'a> Key<'a> {
    /// Runs a step no later than `now`; returns whether it fits. If not, the state is of no use.
    pub(crate) fn run(&mut self, step: &Step<'a>, now: Duration) -> bool {
        match *step {
            Step::Is(value) if self.versions.is_empty() => {
                value.map_or(Ok(0), str::parse) == Ok(self.sum)
            }
            Step::Is(value) => self.shown(now).any(|shown| shown == value),
            Step::IsNot(value) => self.shown(now).any(|shown| shown != value),
            Step::IsWithin(least, most) => (least..=most).contains(&self.sum),
            Step::Holds(ref all) => {
                let mut rest = self.clone();
                all.iter().all(|element| rest.pop(element)) && rest.length() == 0
            }
            Step::IsNotEmpty => self.length() > 0,
            Step::Write(value, expiry) => {
                self.versions = vec![(value, expiry)];
                true
            }
            Step::Delete(_) => {
                self.versions.clear();
                true
            }
            Step::Add(by, sum) => {
                self.sum += by;
                sum.is_none_or(|sum| sum == self.sum)
            }
            Step::Push(element, length) => {
                self.elements.push(element);
                length.is_none_or(|length| usize::try_from(length) == Ok(self.length()))
            }
            Step::Append(element, id) => {
                self.elements.push(element);
                self.sum += 1;
                id.is_none_or(|id| std::mem::replace(&mut self.last_id, id) < id)
            }
            Step::Insert(element) => {
                self.add_stray(element);
                self.sum += 1;
                true
            }
            Step::Pop(element) => self.pop(element),
            Step::PopAny => self.elements.first().copied().is_none_or(|head| self.pop(head)),
        }
    }

    /// The states in which a pop has taken an element that has no place in the order.
    pub(crate) fn without_a_stray(&self) -> impl Iterator<Item = Self> {
        (0..self.strays.len()).map(|at| {
            let mut key = self.clone();
            key.strays.remove(at);
            key
        })
    }

    /// Every other state that a late write can leave.
    pub(crate) fn merged(&self, step: &Step<'a>) -> Vec<Self> {
        let with = |change: &dyn Fn(&mut Self)| {
            let mut key = self.clone();
            change(&mut key);
            key
        };
        match *step {
            Step::Write(value, expiry) => vec![with(&|key| key.versions.push((value, expiry)))],
            // It removes the version that it saw, and the siblings if it saw those too.
            Step::Delete(value) => {
                let found = self.versions.iter().position(|(held, _)| *held == value);
                let ranges = found.into_iter().flat_map(|at| (0..=at).map(move |from| (from, at)));
                ranges.map(|(from, at)| with(&|key| drop(key.versions.drain(from..=at)))).collect()
            }
            Step::Add(by, _) => vec![with(&|key| key.sum += by)],
            Step::Push(element, _) => vec![with(&|key| key.add_stray(element))],
            Step::Append(element, _) | Step::Insert(element) => {
                vec![with(&|key| _ = key.run(&Step::Insert(element), Duration::ZERO))]
            }
            // Pops may arrive in another order than they ran.
            Step::Pop(_) | Step::PopAny => {
                let ordered =
                    (0..self.elements.len()).map(|at| with(&|key| _ = key.elements.remove(at)));
                let strays =
                    (0..self.strays.len()).map(|at| with(&|key| _ = key.strays.remove(at)));
                ordered.chain(strays).collect()
            }
            Step::Is(_)
            | Step::IsNot(_)
            | Step::IsWithin(..)
            | Step::Holds(_)
            | Step::IsNotEmpty => Vec::new(),
        }
    }

    /// Whether a late write can bring a step nearer to fitting. Any other can wait until after it.
    pub(crate) fn is_helped(&self, step: &Step<'a>, late: &Step<'a>) -> bool {
        let is_short = |length: i64| usize::try_from(length).is_ok_and(|it| self.length() + 1 < it);
        match (step, late) {
            (Step::Pop(wanted), Step::Push(it, _) | Step::Append(it, _)) => {
                [*wanted, ANY].contains(it)
            }
            (Step::Holds(all), Step::Push(it, _) | Step::Append(it, _)) => {
                *it == ANY || all.contains(it)
            }
            (Step::Push(_, Some(length)), Step::Push(..)) => is_short(*length),
            (Step::Push(_, Some(length)), _) => !is_short(*length),
            (Step::IsWithin(..), Step::Pop(_) | Step::PopAny)
            | (Step::Push(_, None) | Step::Append(..) | Step::Insert(_) | Step::IsNotEmpty, _) => {
                false
            }
            _ => true,
        }
    }

    fn add_stray(&mut self, element: &'a str) {
        self.strays.insert(self.strays.partition_point(|stray| *stray < element), element);
    }

    fn pop(&mut self, element: &str) -> bool {
        // An unknown head is not this element if that has come late: it is needed for another.
        let is_it =
            |head: &&str| *head == element || *head == ANY && !self.strays.contains(&element);
        if self.elements.first().is_some_and(is_it) {
            self.elements.remove(0);
            return true;
        }
        let find = |wanted| self.strays.iter().position(|stray| *stray == wanted);
        find(element).or_else(|| find(ANY)).map(|at| self.strays.remove(at)).is_some()
    }

    const fn length(&self) -> usize {
        self.elements.len() + self.strays.len()
    }

    /// The values that a read may find. Expiry changes no state: the next primary's clock may be
    /// behind, and show the value again.
    fn shown(&self, now: Duration) -> impl Iterator<Item = Option<&'a str>> {
        let is_sure = |(_, expiry): &(_, Option<Duration>)| expiry.is_none_or(|from| now < from);
        let last_sure = self.versions.iter().rposition(is_sure);
        let values = self.versions[last_sure.unwrap_or(0)..].iter().map(|(value, _)| Some(*value));
        values.chain(last_sure.is_none().then_some(None))
    }
}

impl fmt::Display for Key<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.versions.last() {
            Some((value, _)) => f.write_str(value),
            None if !self.strays.is_empty() => {
                write!(f, "{:?} and somewhere {:?}", self.elements, self.strays)
            }
            None if !self.elements.is_empty() => write!(f, "{:?}", self.elements),
            None if self.sum != 0 => write!(f, "{}", self.sum),
            None => f.write_str("nothing"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_element_is_not_taken_for_one_that_came_late() {
        let mut key = Key { elements: vec![ANY], strays: vec!["30"], ..Key::default() };
        assert!(key.run(&Step::Holds(vec!["30", "34"]), Duration::ZERO));
        assert!(!key.run(&Step::Holds(vec!["31", "34"]), Duration::ZERO));
    }
}
