//! The changes between two states of one key. They cost what was touched, not what the key holds.

use std::collections::BTreeSet;

use causality::NodeId;
use cells::types::bitmap;
use cells::types::key::{self, Kind};
use cells::types::stream::{IdRange, Stream};
use cells::types::zset::Toward;
use cells::{Family, KeyAddress, ReadCells, ReadControl, TypeError};
use replica::Reader;
use storage::DurableStore;

use super::Emit;
use super::change::{Change, Happening};
use super::elements::{self, Shown, element_of, has_one_value, kind_name};
use crate::error::Error;
use crate::mutation::Mutation;
use crate::objects::Archive;
use crate::player::Shard;

type Side<'a> = (&'a Shard, &'a mut DurableStore);
type Names = BTreeSet<Vec<u8>>;

/// The cells of a key that may differ.
#[derive(Debug, Default)]
pub(super) struct Touched {
    columns: BTreeSet<Vec<u8>>,
    node: Option<NodeId>,
}

/// Why a key differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Write,
    Expiry,
}

impl Touched {
    pub(super) fn whole(node: Option<NodeId>) -> Self {
        Self { columns: [Family::Clear.column(&[])].into(), node }
    }

    pub(super) fn add(&mut self, column: &[u8], node: Option<NodeId>) {
        self.columns.insert(column.to_vec());
        // A linearizable keyspace writes as no node.
        self.node = node.filter(|node| node.0 > 0);
    }

    fn has(&self, family: Family) -> bool {
        self.columns.contains(&[family as u8][..])
    }
}

/// Emits the changes from one state of a key, if there is one, to another.
pub(super) fn of_key(
    archive: &Archive,
    (before, (shard, store)): (Option<Side<'_>>, Side<'_>),
    key: KeyAddress<'_>,
    (touched, cause): (&Touched, Cause),
    emit: &mut Emit<'_>,
) -> Result<(), Error> {
    let mut before = before
        .map(|(it, store)| it.replica.listed_reader(store, key, it.time.cluster))
        .transpose()?;
    let after = &mut shard.replica.listed_reader(store, key, shard.time.cluster)?;
    let kind_of = |cells: &mut Reader<'_>| key::kinds(cells).map(|it| it.map(|kinds| kinds.shown));
    let old = before.as_mut().map(kind_of).transpose()?.flatten();
    let is_lost = touched.has(Family::Clear) && touched.node.is_some();
    let new =
        kind_of(after)?.filter(|_| !(is_lost && archive.is_mutated(Mutation::ClearMeansDeleted)));
    let change = |kind, expiry| Change {
        date: shard.time.date,
        node: touched.node,
        keyspace: key.keyspace,
        key: key.key.to_vec(),
        kind: kind_name(kind).into(),
        happening: Happening::Expiry,
        element: None,
        old: Vec::new(),
        new: Vec::new(),
        expiry,
        element_expiry: None,
        has_siblings: false,
    };
    if let Some((kind, before)) = old.filter(|_| old != new).zip(before.as_mut()) {
        let names = touched_names(before, kind, touched)?;
        let template = change(kind, key::expiry(before)?);
        emit_end((before, kind), &names, (template, cause), emit)?;
    }
    let Some(kind) = new else { return Ok(()) };
    let template = change(kind, key::expiry(after)?);
    let mut before = before.as_mut().filter(|_| old == new);
    let names = match &mut before {
        _ if has_one_value(kind) => [Vec::new()].into(),
        Some(before) => changed_names((before, after), kind, touched)?,
        None => all_names(after, kind)?,
    };
    if emit_elements((before.as_deref_mut(), after), (kind, &names), &template, emit)? > 0 {
        return Ok(());
    }
    match before.map(key::expiry).transpose()? {
        // An empty stream.
        None => emit(Change { happening: Happening::Set, ..template }),
        Some(expiry) if expiry != template.expiry => emit(template),
        Some(_) => Ok(()),
    }
}

/// Emits the end of a key, after that of the elements that were removed one by one.
fn emit_end(
    (before, kind): (&mut Reader<'_>, Kind),
    names: &Names,
    (template, cause): (Change, Cause),
    emit: &mut Emit<'_>,
) -> Result<(), Error> {
    for name in names {
        if let Some(Shown { value: old, .. }) = elements::read(before, kind, name)? {
            let element = elements::shown_name(kind, name)?;
            emit(Change { happening: Happening::Removed, element, old, ..template.clone() })?;
        }
    }
    let value = has_one_value(kind).then(|| elements::read(before, kind, &[])).transpose()?;
    let happening = if cause == Cause::Expiry { Happening::Expired } else { Happening::Deleted };
    emit(Change {
        happening,
        old: value.flatten().unwrap_or_default().value,
        expiry: None,
        ..template
    })
}

/// Emits the elements that differ, and counts them.
fn emit_elements(
    (mut before, after): (Option<&mut Reader<'_>>, &mut Reader<'_>),
    (kind, names): (Kind, &Names),
    template: &Change,
    emit: &mut Emit<'_>,
) -> Result<usize, Error> {
    let mut count = 0;
    for name in names {
        let old = before.as_mut().map(|it| elements::read(it, kind, name)).transpose()?.flatten();
        let new = elements::read(after, kind, name)?;
        let happening = match &new {
            // It cannot be compared with the old one, so whatever touches its key is a change.
            Some(Shown { is_too_large: true, .. }) => Happening::SetTooLarge,
            _ if old == new => continue,
            Some(_) => Happening::Set,
            None => Happening::Removed,
        };
        let old = if happening == Happening::SetTooLarge { None } else { old };
        count += 1;
        emit(Change {
            happening,
            element: elements::shown_name(kind, name)?,
            old: old.unwrap_or_default().value,
            element_expiry: new.as_ref().and_then(|new| new.expiry),
            new: new.unwrap_or_default().value,
            has_siblings: kind == Kind::String && elements::has_siblings(after)?,
            ..template.clone()
        })?;
    }
    Ok(count)
}

/// The elements of a collection that may differ.
fn changed_names(
    (before, after): (&mut Reader<'_>, &mut Reader<'_>),
    kind: Kind,
    touched: &Touched,
) -> Result<Names, TypeError> {
    let mut names = touched_names(before, kind, touched)?;
    if kind == Kind::Bitmap {
        names.extend(bitmap::patched_subkeys(before)?);
        names.extend(bitmap::patched_subkeys(after)?);
    }
    let is_whole = touched.has(Family::Clear)
        || kind == Kind::Stream && !add_trimmed((before, after), &mut names)?;
    if is_whole {
        names.append(&mut all_names(before, kind)?);
        names.append(&mut all_names(after, kind)?);
    }
    Ok(names)
}

/// The elements of the touched cells, and those that a clear of a range may have removed.
fn touched_names(
    before: &mut Reader<'_>,
    kind: Kind,
    touched: &Touched,
) -> Result<Names, TypeError> {
    let mut names = Names::new();
    for column in &touched.columns {
        match column.strip_prefix(&[Family::Clear as u8]) {
            Some(range @ [_, ..]) => {
                let (first, last) = range.split_at(range.len() / 2);
                names.append(&mut names_from(before, kind, (first, Some(last)))?);
            }
            _ => names.extend(element_of(kind, column)?),
        }
    }
    Ok(names)
}

fn all_names(cells: &mut Reader<'_>, kind: Kind) -> Result<Names, TypeError> {
    let mut names = names_from(cells, kind, (&[Family::Register as u8], None))?;
    if kind == Kind::Bitmap {
        names.extend(bitmap::patched_subkeys(cells)?);
    }
    Ok(names)
}

fn names_from(
    cells: &mut Reader<'_>,
    kind: Kind,
    (first, last): (&[u8], Option<&[u8]>),
) -> Result<Names, TypeError> {
    let mut names = Names::new();
    cells.scan(&[], first, |column, _| {
        if last.is_some_and(|last| column > last && !column.starts_with(last)) {
            return Ok(ReadControl::Stop);
        }
        names.extend(element_of(kind, column)?);
        Ok(ReadControl::Continue)
    })?;
    Ok(names)
}

/// Adds the entries that a trim has hidden without touching them: those before the first that is
/// left. Returns whether the names now explain the stream's length.
fn add_trimmed(
    (before, after): (&mut Reader<'_>, &mut Reader<'_>),
    names: &mut Names,
) -> Result<bool, TypeError> {
    let mut stream = Stream::open(after)?;
    let (length, left) = (stream.length()?, stream.range(IdRange::ALL, Toward::Up, 1)?.pop());
    let mut stream = Stream::open(before)?;
    let (mut expected, mut from) = (stream.length()?, Some(IdRange::ALL.first));
    while let Some(first) = from
        && let Some(entry) = stream.range(IdRange::from(first), Toward::Up, 1)?.pop()
        && left.as_ref().is_none_or(|left| entry.id < left.id)
    {
        names.insert(entry.id.bits().to_be_bytes().to_vec());
        from = entry.id.next();
    }
    for name in names.iter() {
        let count = |cells: &mut Reader<'_>| {
            elements::read(cells, Kind::Stream, name).map(|it| u64::from(it.is_some()))
        };
        expected = (expected + count(after)?).saturating_sub(count(before)?);
    }
    Ok(expected == length)
}
