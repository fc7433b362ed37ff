//! Sorted sets: writes and removals; ranges are found in `zsets/ranges.rs`.

mod ranges;

use std::collections::BTreeMap;

use api::{
    Bytes, CallError, ChangeKind, Comparison, Counted, OperandPart, Order, Outcome, Pick, Presence,
    Score, ScoreRule, ZsetOperation, ZsetRange,
};
use cells::types::key::Kind;
use cells::types::{Draft, TypeError, key, set, zset};

use super::outcomes::{Evaluated, count, each_once, expect_kind, replace_key, sample};
use super::said::ChangeKinds;
use cells::ReadControl;
use cells::types::pick::Ordered;
use cells::types::zset::Toward;
use ranges::Window;
use replica::Reader;

/// Members and their scores.
type Scored = Vec<(Vec<u8>, Score)>;

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &ZsetOperation<impl Bytes>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    match operation {
        ZsetOperation::Replace { members, scores } => {
            return replace(cells, members, scores, draft, said);
        }
        ZsetOperation::All if key::is_shown(cells, Kind::Zset)? => {
            let range = ZsetRange::Rank { start: 0, stop: -1 };
            return Ok(Outcome::Scored(ranges::select(
                cells,
                &range,
                Window::whole(Order::Rising),
            )?));
        }
        ZsetOperation::All => return operand(cells, false, &OperandPart::AllUpTo(u64::MAX)),
        ZsetOperation::Operand { is_plain, part } => return operand(cells, *is_plain, part),
        _ => expect_kind(cells, Kind::Zset)?,
    }
    if operation.is_write() { write(cells, operation, draft, said) } else { read(cells, operation) }
}

fn write(
    cells: &mut Reader<'_>,
    operation: &ZsetOperation<impl Bytes>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    match operation {
        ZsetOperation::Add { members, rule, counted } => {
            add(cells, members, *rule, *counted, draft, said)
        }
        ZsetOperation::Increment { member, by, rule } => {
            increment(cells, member, *by, *rule, draft, said)
        }
        ZsetOperation::RemoveIn { range } => {
            let kind = match range {
                ZsetRange::Rank { .. } => ChangeKind::ZsetRemoveByRank,
                ZsetRange::Score { .. } => ChangeKind::ZsetRemoveByScore,
                ZsetRange::Lex { .. } => ChangeKind::ZsetRemoveByName,
            };
            if let Some(taken) = ranges::clear(cells, range, draft)? {
                said.push(kind);
                return Ok(count(taken));
            }
            let found = ranges::select(cells, range, Window::whole(Order::Rising))?;
            remove(cells, found.iter().map(|(member, _)| member.as_slice()), kind, draft, said)
        }
        ZsetOperation::Pop { order, limit } => {
            let range = ZsetRange::Rank { start: 0, stop: -1 };
            let window = Window { order: *order, skip: 0, limit: *limit };
            let found = ranges::select(cells, &range, window)?;
            let kind = match order {
                Order::Rising => ChangeKind::ZsetPopLowest,
                Order::Falling => ChangeKind::ZsetPopHighest,
            };
            remove(cells, found.iter().map(|(member, _)| member.as_slice()), kind, draft, said)?;
            Ok(Outcome::Scored(found))
        }
        ZsetOperation::Remove { members } => {
            remove(cells, each_once(members), ChangeKind::ZsetRemove, draft, said)
        }
        _ => unreachable!("what only reads is not written"),
    }
}

fn read(cells: &mut Reader<'_>, operation: &ZsetOperation<impl Bytes>) -> Evaluated {
    match operation {
        ZsetOperation::Scores { members } => {
            let mut found = Vec::with_capacity(members.len());
            for member in members {
                found.push(zset::score(cells, member)?.and_then(Score::new));
            }
            Ok(Outcome::Scores(found))
        }
        ZsetOperation::CountIn { range } => Ok(count(ranges::count(cells, range)?)),
        ZsetOperation::Rank { member, order } => ranges::rank(cells, member, *order),
        ZsetOperation::Range { range, order, skip, limit } => {
            let window = Window { order: *order, skip: *skip, limit: *limit };
            Ok(Outcome::Scored(ranges::select(cells, range, window)?))
        }
        ZsetOperation::Ranges { ranges } => Ok(Outcome::Scored(ranges::join(cells, ranges)?)),
        ZsetOperation::Pick { pick } => Ok(Outcome::Scored(choose(cells, *pick)?)),
        _ => Ok(count(zset::count(cells)?)),
    }
}

fn add(
    cells: &mut Reader<'_>,
    members: &[(Score, impl Bytes)],
    rule: ScoreRule,
    counted: Counted,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    // A member may be named repeatedly, but is written at most once.
    let mut scores: BTreeMap<&[u8], Score> = BTreeMap::new();
    let (mut added, mut changed) = (0, 0);
    for (index, (score, member)) in members.iter().enumerate() {
        let old = match scores.get(&**member) {
            Some(old) => Some(*old),
            None => zset::score(cells, member)?.and_then(Score::new),
        };
        if allows(rule, old, *score) {
            added += u64::from(old.is_none());
            changed += u64::from(old.is_some_and(|old| old != *score));
            if scores.is_empty() && index + 1 == members.len() {
                zset::add(cells, member, score.get(), draft)?;
            } else {
                scores.insert(member, *score);
            }
        }
    }
    for (member, score) in scores {
        // An unchanged score is written too, so that it survives a concurrent removal.
        zset::add(cells, member, score.get(), draft)?;
    }
    said.extend((added + changed > 0).then_some(ChangeKind::ZsetAdd));
    Ok(count(match counted {
        Counted::New => added,
        Counted::Changed => added + changed,
    }))
}

fn increment(
    cells: &mut Reader<'_>,
    member: &[u8],
    by: Score,
    rule: ScoreRule,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let found = zset::Member::read(cells, member)?;
    let old = found.score.and_then(Score::new);
    if rule.presence == Presence::Absent && old.is_some() {
        return Ok(Outcome::Scores(vec![None]));
    }
    let sum = old.map_or(by.get(), |old| old.get() + by.get());
    let sum = Score::new(sum).ok_or(CallError::NotAScore)?;
    if !allows(rule, old, sum) {
        return Ok(Outcome::Scores(vec![None]));
    }
    let score = zset::increment_found(cells, &found, by.get(), draft)?;
    said.extend((old != Some(sum)).then_some(ChangeKind::ZsetIncrement));
    Ok(Outcome::Scores(vec![Score::new(score)]))
}

fn allows(rule: ScoreRule, old: Option<Score>, next: Score) -> bool {
    let fits = match rule.presence {
        Presence::Any => true,
        Presence::Present => old.is_some(),
        Presence::Absent => old.is_none(),
    };
    let compares = |old| match rule.comparison {
        Comparison::Any => true,
        Comparison::Greater => next > old,
        Comparison::Less => next < old,
    };
    fits && old.is_none_or(compares)
}

/// Removes members; returns how many existed.
fn remove<'m>(
    cells: &mut Reader<'_>,
    members: impl IntoIterator<Item = &'m [u8]>,
    kind: ChangeKind,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let mut taken = 0;
    for member in members {
        taken += u64::from(zset::remove(cells, member, draft)?);
    }
    said.extend((taken > 0).then_some(kind));
    Ok(count(taken))
}

/// Replaces the key's value, of any type, with a sorted set.
fn replace(
    cells: &mut Reader<'_>,
    members: &api::Slices,
    scores: &[Score],
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    said.extend(replace_key(cells, members.len(), ChangeKind::ZsetAdd, draft)?);
    // Of a member that is named twice, the last score counts.
    let mut members = Vec::from_iter(scores.iter().zip(members));
    members.reverse();
    members.sort_by_key(|(_, member)| *member);
    members.dedup_by_key(|(_, member)| *member);
    for (score, member) in &members {
        zset::add(cells, member, score.get(), draft)?;
    }
    Ok(count(members.len() as u64))
}

/// Returns members with their scores; those of a plain set have a score of 1.
fn operand(cells: &mut Reader<'_>, is_plain: bool, part: &OperandPart) -> Evaluated {
    let is_sorted = match key::kinds(cells)?.map(|kinds| kinds.shown) {
        None => return Ok(Outcome::Scored(Vec::new())),
        Some(Kind::Set) => false,
        Some(Kind::Zset) if !is_plain => true,
        Some(_) => return Err(CallError::WrongType),
    };
    let total = if is_sorted { zset::count(cells)? } else { set::count(cells)? };
    let one = Score::new(1.0).expect("one is a number");
    let found = match part {
        OperandPart::AllUpTo(count_max) if total > *count_max => return Ok(count(total)),
        OperandPart::AllUpTo(_) if is_sorted => {
            let mut found = Vec::new();
            cells.filter_members(|member, score, _| {
                found.extend(Score::new(score).map(|score| (member.to_vec(), score)));
                true
            })?;
            found
        }
        OperandPart::AllUpTo(_) => {
            set::members(cells)?.into_iter().map(|member| (member, one)).collect()
        }
        OperandPart::Among(members) => {
            let mut found = Vec::new();
            for member in members {
                let score = if is_sorted {
                    zset::score(cells, member)?.and_then(Score::new)
                } else {
                    set::contains(cells, member)?.then_some(one)
                };
                found.extend(score.map(|score| (member.clone(), score)));
            }
            found
        }
    };
    Ok(Outcome::Scored(found))
}

fn choose(cells: &mut Reader<'_>, pick: Pick) -> Result<Scored, TypeError> {
    let total = zset::count(cells)?;
    let keys = sample(&mut ByScore(cells), total, pick)?;
    Ok(keys.iter().filter_map(|key| ranges::split(key)).collect())
}

/// The members of a sorted set as an ordered collection of index keys.
struct ByScore<'r, 'a>(&'r mut Reader<'a>);

impl Ordered for ByScore<'_, '_> {
    fn first_from(&mut self, place: &[u8]) -> Result<Option<Vec<u8>>, TypeError> {
        let mut found = None;
        self.0.scan_scores(Some(place), Toward::Up, |key| {
            found = Some(key.to_vec());
            ReadControl::Stop
        })?;
        Ok(found)
    }

    fn last_before(&mut self, place: Option<&[u8]>) -> Result<Option<Vec<u8>>, TypeError> {
        let mut found = None;
        self.0.scan_scores(place, Toward::Down, |key| {
            if Some(key) == place {
                return ReadControl::Continue;
            }
            found = Some(key.to_vec());
            ReadControl::Stop
        })?;
        Ok(found)
    }

    fn walk(&mut self, visit: &mut dyn FnMut(&[u8]) -> ReadControl) -> Result<(), TypeError> {
        self.0.scan_scores(None, Toward::Up, visit)
    }
}
