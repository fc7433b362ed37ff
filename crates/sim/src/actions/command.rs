//! Translates actions to calls, and outcomes to model values.

use std::collections::BTreeSet;

use api::{
    Batch, Call, CallOrder, Counted, Level, Lifetime, ListEnd, ListOperation, Operation, Outcome,
    Part, PushRule, Score, ScoreRule, SetCondition, Staleness, ZsetOperation,
};
use cells::Keyspace;

use super::{Action, Kind, Place, Seen};
use crate::workload::Workload;

const KEYSPACE: Keyspace = Workload::Calls.keyspace();
const FIELD: &[u8] = b"field";

/// Returns the call that performs an action.
pub(crate) fn command(
    action: &Action,
    (read, write): (Level, Level),
    staleness: Option<Staleness>,
) -> Call {
    let key = action.place().to_string().into_bytes();
    let session = None;
    let (key, operation) = match action.place() {
        Place::Pair(_) => (half(&key, b'a'), Operation::Batch(both(action, &key))),
        Place::Key(kind, _) => {
            let operation = in_key(kind, action, &key);
            (key, operation)
        }
        _ => (key, operation(action)),
    };
    // One map is in the system keyspace, where users and settings are also stored as hashes.
    let keyspace = if action.place() == Place::Map(2) { Keyspace::OWN } else { KEYSPACE };
    let order = CallOrder::Primary;
    Call { keyspace, key, read, write, session, staleness, order, operation }
}

/// A plain read at one owner, for checkers.
pub(crate) fn look(place: Place) -> Call {
    let look = command(&Action::Read { place }, (Level::One, Level::One), None);
    Call { order: CallOrder::Near, ..look }
}

fn operation(action: &Action) -> Operation {
    match action.place() {
        Place::Set(_) | Place::Pair(_) => in_set(action),
        Place::Map(_) => in_map(action),
        Place::FieldCounter(_) | Place::FieldRegister(_) => in_field(action),
        Place::Zset(_) => in_zset(action),
        Place::ScoreCounter(_) | Place::Score(_) => in_score(action),
        Place::List(_) => in_list(action),
        Place::Counter(_) | Place::Register(_) | Place::Key(..) => in_string(action),
    }
}

/// A string is set with its expiry; other types get a separate `ExpireAt` in the same batch.
fn in_key(kind: Kind, action: &Action, key: &[u8]) -> Operation {
    let put = match (action, kind) {
        (Action::Extend { .. } | Action::Remove { .. }, _) | (_, Kind::String) => {
            return in_string(action);
        }
        (_, Kind::Counter) => match action {
            Action::Put { item, .. } => {
                Operation::Increment { by: i64::try_from(*item).expect("runs are short") }
            }
            _ => Operation::Get,
        },
        (_, Kind::Set) => in_set(action),
        (_, Kind::Map) => in_map(action),
        (_, Kind::Zset) => in_zset(action),
        (_, Kind::List) => in_list(action),
        (_, Kind::Sketch) => match action {
            Action::Put { item, .. } => Operation::SketchAdd { elements: vec![text(*item)] },
            _ => Operation::Exists,
        },
    };
    match action {
        Action::Put { until: Some(at), .. } => {
            let parts = [put, Operation::ExpireAt { at: *at }];
            let part = |operation| Part { keyspace: KEYSPACE, key: key.to_vec(), operation };
            Operation::Batch(Batch::of(parts.map(part).into()))
        }
        _ => put,
    }
}

fn in_string(action: &Action) -> Operation {
    match action {
        Action::Add { by, .. } => Operation::Increment { by: *by },
        Action::Put { item, until, .. } => {
            set(text(*item), until.map_or(Lifetime::Forever, Lifetime::Until))
        }
        Action::Extend { until, .. } => Operation::ExpireAt { at: *until },
        Action::Remove { .. } | Action::Clear { .. } => Operation::Delete,
        Action::Write { number, .. } => set(text(*number), Lifetime::Forever),
        Action::Read { .. } => Operation::Get,
        Action::ReadSiblings { .. } => Operation::Siblings,
    }
}

fn in_set(action: &Action) -> Operation {
    match action {
        Action::Put { item, .. } => Operation::SetAdd { members: vec![text(*item)] },
        Action::Remove { item, .. } => Operation::SetRemove { members: vec![text(*item)] },
        Action::Clear { .. } => Operation::Delete,
        _ => Operation::SetMembers,
    }
}

fn in_map(action: &Action) -> Operation {
    match action {
        Action::Put { item, .. } => {
            Operation::MapSet { fields: vec![(text(*item), b"there".into())] }
        }
        Action::Remove { item, .. } => Operation::MapRemove { fields: vec![text(*item)] },
        Action::Clear { .. } => Operation::Delete,
        _ => Operation::MapAll,
    }
}

fn in_field(action: &Action) -> Operation {
    match action {
        Action::Add { by, .. } => Operation::MapIncrement { field: FIELD.into(), by: *by },
        Action::Write { number, .. } => {
            Operation::MapSet { fields: vec![(FIELD.into(), text(*number))] }
        }
        _ => Operation::MapGet { fields: vec![FIELD.into()] },
    }
}

fn in_zset(action: &Action) -> Operation {
    Operation::Zset(match action {
        Action::Put { item, .. } => give(score(i64::try_from(*item)), text(*item)),
        Action::Remove { item, .. } => ZsetOperation::Remove { members: vec![text(*item)] },
        Action::Clear { .. } => return Operation::Delete,
        _ => ZsetOperation::All,
    })
}

fn in_score(action: &Action) -> Operation {
    let member = FIELD.to_vec();
    Operation::Zset(match action {
        Action::Add { by, .. } => {
            let rule = ScoreRule::default();
            ZsetOperation::Increment { member, by: score(Ok(*by)), rule }
        }
        Action::Write { number, .. } => give(score(i64::try_from(*number)), member),
        _ => ZsetOperation::Scores { members: vec![member] },
    })
}

fn in_list(action: &Action) -> Operation {
    Operation::List(match action {
        Action::Put { item, .. } => {
            let end = if item.is_multiple_of(3) { ListEnd::Front } else { ListEnd::Back };
            ListOperation::Push { end, values: vec![text(*item)], rule: PushRule::Always }
        }
        Action::Remove { item, .. } => {
            ListOperation::Remove { end: ListEnd::Front, limit: u64::MAX, value: text(*item) }
        }
        Action::Clear { .. } => return Operation::Delete,
        _ => ListOperation::Range { start: 0, stop: -1 },
    })
}

/// Applies an action to both sets of a pair, in one batch.
fn both(action: &Action, key: &[u8]) -> Batch {
    let part =
        |which| Part { keyspace: KEYSPACE, key: half(key, which), operation: operation(action) };
    Batch::of(vec![part(b'a'), part(b'b')])
}

/// The key of one set of a pair; a hash tag keeps both in one shard.
fn half(key: &[u8], which: u8) -> Vec<u8> {
    [b"{", key, b"}", &[which]].concat()
}

const fn set(value: Vec<u8>, lifetime: Lifetime) -> Operation {
    Operation::Set { value, lifetime, condition: SetCondition::Always }
}

fn give(score: Score, member: Vec<u8>) -> ZsetOperation {
    let (rule, counted) = (ScoreRule::default(), Counted::New);
    ZsetOperation::Add { members: vec![(score, member)], rule, counted }
}

fn score(number: Result<i64, std::num::TryFromIntError>) -> Score {
    let number = number.ok().and_then(|number| i32::try_from(number).ok());
    Score::new(f64::from(number.expect("runs are short"))).expect("it is a number")
}

fn text(number: u64) -> Vec<u8> {
    number.to_string().into_bytes()
}

/// Treats a batch as failed if any part failed; it may be partly applied.
pub(crate) fn first_failure(outcome: Outcome) -> Outcome {
    let Outcome::Batch(parts) = &outcome else { return outcome };
    let failed = parts.iter().find(|part| matches!(part, Outcome::Failed(_)));
    failed.cloned().unwrap_or(outcome)
}

/// Returns whether a removal found nothing to remove.
pub(crate) fn found_nothing(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Integer(count) => *count == 0,
        Outcome::Batch(parts) => parts.iter().all(found_nothing),
        _ => false,
    }
}

/// Converts a read's outcome to a model value; `None` if it is malformed.
pub(crate) fn seen(place: Place, outcome: &Outcome) -> Option<Seen> {
    if let (Place::Pair(_), Outcome::Batch(parts)) = (place, outcome) {
        // An item counts only if it is in both sets.
        let mut halves = parts.iter().map(|part| unsigned(&numbers(part)?));
        let (left, right) = (halves.next()??, halves.next()??);
        return Some(Seen::Items(left.intersection(&right).copied().collect()));
    }
    if let (Place::Key(Kind::Sketch, item), Outcome::Integer(is_there)) = (place, outcome) {
        return Some(Seen::Items((*is_there > 0).then_some(item).into_iter().collect()));
    }
    let numbers = numbers(outcome)?;
    Some(match place {
        Place::Counter(_) | Place::FieldCounter(_) | Place::ScoreCounter(_) => {
            Seen::Sum(numbers.first().map_or(0, |n| *n))
        }
        Place::Register(_) | Place::FieldRegister(_) | Place::Score(_) => {
            Seen::Numbers(unsigned(&numbers)?)
        }
        _ => Seen::Items(unsigned(&numbers)?),
    })
}

fn unsigned(numbers: &[i64]) -> Option<BTreeSet<u64>> {
    numbers.iter().map(|number| u64::try_from(*number).ok()).collect()
}

/// The numbers in an outcome, whatever its form, in their order.
fn numbers(outcome: &Outcome) -> Option<Vec<i64>> {
    let number = |bytes: &[u8]| std::str::from_utf8(bytes).ok()?.parse::<i64>().ok();
    match outcome {
        Outcome::Nothing => Some(Vec::new()),
        Outcome::Value(value) => Some(vec![number(value)?]),
        Outcome::Values(values) => values.iter().map(|value| number(value)).collect(),
        Outcome::Optionals(values) => values.iter().flatten().map(|value| number(value)).collect(),
        Outcome::Pairs(pairs) => pairs.iter().map(|(field, _)| number(field)).collect(),
        Outcome::Scored(members) => members.iter().map(|(member, _)| number(member)).collect(),
        Outcome::Scores(scores) => scores.iter().flatten().map(|score| whole(*score)).collect(),
        Outcome::Siblings(held) => held.versions.iter().map(|one| number(&one.value)).collect(),
        _ => None,
    }
}

/// Converts a score to an integer; `None` if it is not one.
fn whole(score: Score) -> Option<i64> {
    let text = format!("{}", score.get());
    text.parse().ok()
}
