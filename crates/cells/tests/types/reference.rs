//! A naive reference model. It computes the visible values from the full causal history, without
//! using removed dots, payloads or floors.

use std::collections::{BTreeMap, BTreeSet};

use cells::types::counter::{self, Increment};
use cells::types::map;
use cells::types::{set, string, zset};
use cells::{Family, OwnedBody};

use crate::cluster::Cluster;
use crate::commands::{Command, Step, Type, name, random_cluster};
use crate::seed_count;

/// Every command, what it minted, and what its replica had applied by then.
struct History<'a> {
    cluster: &'a Cluster,
    steps: &'a [Step],
}

impl History<'_> {
    /// The inserts into element cells that no overwrite, removal or clear of the key has seen.
    fn live(&self) -> BTreeSet<usize> {
        let minted = &self.cluster.minted;
        let inserts = (0..minted.len()).filter(|index| {
            let op = &minted[*index].op;
            let OwnedBody::Insert { payload, .. } = &op.body else { return false };
            is_element(&op.cell.column, payload)
        });
        let is_superseded = |index: usize| {
            let one = &minted[index].op;
            minted.iter().any(|by| {
                let is_clear = by.op.cell.column[0] == Family::Clear as u8;
                let is_write = Increment::of(&by.op.borrow()).is_none();
                by.seen.contains(one.dot)
                    && (is_clear || is_write && by.op.cell.column == one.cell.column)
            })
        };
        inserts.filter(|index| !is_superseded(*index)).collect()
    }

    /// The live written values of each element, newest first.
    fn written(&self) -> BTreeMap<u8, Vec<i64>> {
        let live = self.live();
        let mut ranked: BTreeMap<u8, Vec<_>> = BTreeMap::new();
        for step in self.steps {
            let Command::Write { element, value } = step.command else { continue };
            for index in step.ops.clone().filter(|index| live.contains(index)) {
                let op = &self.cluster.minted[index].op;
                ranked.entry(element).or_default().push(((op.time, op.dot), value));
            }
        }
        let sorted = ranked.into_iter().map(|(element, mut values)| {
            values.sort_by(|a, b| b.cmp(a));
            (element, values.into_iter().map(|(_, value)| value).collect())
        });
        sorted.collect()
    }

    /// The increments that no write, removal or deletion has seen, by element.
    fn counted(&self, of: Type) -> BTreeMap<u8, Vec<i64>> {
        let minted = &self.cluster.minted;
        // A string has a single element.
        let shared = |element: u8| if of == Type::String { 0 } else { element };
        let increments = self.steps.iter().filter_map(|step| match step.command {
            Command::Count { element, by } => {
                Some((shared(element), by, minted[step.ops.start].op.dot))
            }
            _ => None,
        });
        let increments: Vec<_> = increments.collect();
        let is_reset = |element: u8, dot: causality::Dot| {
            self.steps.iter().any(|step| {
                let hits = match step.command {
                    Command::Write { element: e, .. } | Command::Remove { element: e } => {
                        shared(e) == element
                    }
                    Command::Delete => true,
                    Command::Count { .. } | Command::Edit { .. } => false,
                };
                // Observing an actor's increment implies observing its earlier ones.
                let sees = |later: causality::Dot| {
                    later.actor == dot.actor
                        && later.counter >= dot.counter
                        && minted[step.ops.start].seen.contains(later)
                };
                hits && !step.ops.is_empty()
                    && increments.iter().any(|(e, _, later)| *e == element && sees(*later))
            })
        };
        let mut counted: BTreeMap<u8, Vec<i64>> = BTreeMap::new();
        for (element, by, dot) in &increments {
            if !is_reset(*element, *dot) {
                counted.entry(*element).or_default().push(*by);
            }
        }
        counted
    }

    /// The visible value of each element.
    fn shown(&self, of: Type) -> BTreeMap<u8, i64> {
        let mut shown: BTreeMap<u8, i64> = BTreeMap::new();
        let written = self.written();
        if of == Type::String {
            // All writes to a string go to one cell; the last wins.
            let live = self.live();
            let writes = self.steps.iter().filter_map(|step| match step.command {
                Command::Write { value, .. } => step
                    .ops
                    .clone()
                    .find(|index| live.contains(index))
                    .map(|index| (&self.cluster.minted[index].op, value)),
                _ => None,
            });
            let last = writes.max_by_key(|(op, _)| (op.time, op.dot));
            shown.extend(last.map(|(_, value)| (0, value)));
        } else {
            shown.extend(written.iter().map(|(element, values)| (*element, values[0])));
        }
        for (element, increments) in self.counted(of) {
            *shown.entry(element).or_default() += increments.iter().sum::<i64>();
        }
        shown
    }
}

/// Whether a version is an element's written value.
fn is_element(column: &[u8], payload: &[u8]) -> bool {
    let family = Family::from_byte(column[0]).unwrap();
    family > Family::KeyExpiry && (!family.has_counters() || counter::is_written(payload))
}

#[test]
fn live_versions_match_the_reference() {
    for of in Type::ALL {
        for seed in 0..seed_count(60) {
            let (mut cluster, steps) = random_cluster(seed, of, 30);
            cluster.settle(&mut fastrand::Rng::with_seed(seed));
            let expected: BTreeSet<_> = History { cluster: &cluster, steps: &steps }
                .live()
                .into_iter()
                .map(|index| cluster.minted[index].op.dot)
                .collect();
            let cells = cluster.replicas[0].cells.iter();
            let live: BTreeSet<_> = cells
                .flat_map(|(column, held)| held.live.iter().map(move |version| (column, version)))
                .filter(|(column, (.., payload))| is_element(column, payload))
                .map(|(_, (dot, ..))| *dot)
                .collect();
            assert_eq!(live, expected, "{of:?}, seed {seed}");
        }
    }
}

#[test]
fn visible_values_match_the_reference() {
    for of in [Type::String, Type::Set, Type::Map, Type::Zset] {
        for seed in 0..seed_count(150) {
            let (mut cluster, steps) = random_cluster(seed, of, 40);
            cluster.settle(&mut fastrand::Rng::with_seed(seed));
            let expected = History { cluster: &cluster, steps: &steps }.shown(of);
            check_shown(of, &cluster, &expected, seed);
        }
    }
}

fn check_shown(of: Type, cluster: &Cluster, expected: &BTreeMap<u8, i64>, seed: u64) {
    for element in 0..3 {
        let name = name(element);
        let text = |value: Option<Vec<u8>>| {
            value.map(|text| String::from_utf8(text).unwrap().parse::<i64>().unwrap())
        };
        let shown = cluster.query(0, |view| match of {
            Type::String => Ok(if element == 0 { text(string::get(view)?) } else { None }),
            Type::Map => Ok(text(map::get(view, &name)?)),
            Type::Zset => Ok(zset::score(view, &name)?.map(|score| score as i64)),
            _ => Ok(set::contains(view, &name)?.then_some(0)),
        });
        let expected = expected.get(&element).copied();
        let expected = if of == Type::Set { expected.map(|_| 0) } else { expected };
        assert_eq!(shown, expected, "{of:?}, element {element}, seed {seed}");
    }
    let count = expected.len() as u64;
    match of {
        Type::Set => {
            assert_eq!(cluster.query(0, |view| set::count(view)), count, "seed {seed}");
        }
        Type::Map => {
            assert_eq!(cluster.query(0, |view| map::count(view)), count, "seed {seed}");
            let fields = cluster.query(0, |view| map::fields(view));
            assert_eq!(fields.len() as u64, count, "seed {seed}");
        }
        Type::Zset => {
            assert_eq!(cluster.query(0, |view| zset::count(view)), count, "seed {seed}");
            let members = cluster.query(0, |view| zset::members(view));
            assert_eq!(members.len() as u64, count, "seed {seed}");
            assert!(members.is_sorted_by(|a, b| (a.1, &a.0) <= (b.1, &b.0)), "seed {seed}");
        }
        _ => {}
    }
}
