//! Generated histories of three replicas against a naive reference, and every wrong rule against
//! the same checks. `STARLING_SEEDS` sets the number of histories.

#![expect(
    clippy::unwrap_used,
    unreachable_pub,
    reason = "tests fail by panicking, and export nothing"
)]

mod costs;
mod reference;
mod site;

use api::{JsonAction, JsonOperator};
use causality::Millis;
use cells::OwnedOp;
use fastrand::Rng;
use json::{Kind, Mutation, Rules};

use reference::{Edit, History, Place, ROOT, Seen, text};
use site::{Checked, Site, set};

/// How operations travel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delivery {
    /// All have each command before the next.
    Serial,
    /// Whole commands, after their causes.
    Causal,
    /// Single operations in any order, of which the reference knows nothing.
    Wild,
}

/// A command or a sweep.
struct Unit {
    causes: Seen,
    ops: Vec<OwnedOp>,
    is_sweep: bool,
}

struct World {
    sites: [Site; 3],
    units: Vec<Unit>,
    history: History,
    delivery: Delivery,
    rng: Rng,
    /// Every string is another, so that it can be looked for in the rows.
    strings: Vec<String>,
}

fn same<T: PartialEq + std::fmt::Debug>(what: &str, found: &T, expected: &T) -> Checked {
    if found == expected { Ok(()) } else { Err(format!("{what}: {found:?}, not {expected:?}")) }
}

impl World {
    fn draw_value(&mut self, depth: u8, kinds: &str) -> String {
        match self.rng.choice(kinds.bytes()).filter(|_| depth > 0) {
            Some(b'o') => {
                let mut names = ["w", "x", "y", "z"];
                self.rng.shuffle(&mut names);
                let names = names[..self.rng.usize(..4)].iter();
                let members =
                    names.map(|it| format!("\"{it}\":{}", self.draw_value(depth - 1, "ooasss")));
                format!("{{{}}}", Vec::from_iter(members).join(","))
            }
            Some(b'a') => {
                // A long one is counted by ranks.
                let (count, depth) =
                    if self.rng.u8(..6) == 0 { (11, 1) } else { (self.rng.u8(..4), depth) };
                let elements = (0..count).map(|_| self.draw_value(depth - 1, "ooasss"));
                format!("[{}]", Vec::from_iter(elements).join(","))
            }
            _ if self.rng.bool() => {
                self.rng.choice(["null", "true", "0", "7", "0.1", "2.5"]).unwrap().into()
            }
            _ => {
                self.strings.push(format!("\"string {}\"", self.strings.len()));
                self.strings.last().unwrap().clone()
            }
        }
    }

    /// Draws an edit of what `history` shows.
    fn draw_edit(&mut self) -> (Place, String, Edit) {
        let mut place = ROOT;
        let mut path = "$".to_owned();
        let Some(mut value) = self.history.siblings(&ROOT).pop() else {
            return (place, path, Edit::Set(self.draw_value(3, "oooa")));
        };
        let mut children = self.history.children(&value);
        while !children.is_empty() && self.rng.u8(..4) > 0 {
            let index = self.rng.usize(..children.len());
            let step =
                if value.body == "[" { index.to_string() } else { text(&children[index].0.1) };
            path = format!("{path}[{step}]");
            (place, value) = children.swap_remove(index);
            children = self.history.children(&value);
        }
        let new = self.draw_value(2, if place == ROOT { "oooooas" } else { "ooasss" });
        let edit = match (self.rng.u8(..10), Kind::of(value.body.as_bytes())) {
            (0, _) if !children.is_empty() => Edit::Clear,
            (1, _) => Edit::Merge(self.draw_value(2, "o")),
            (4 | 5, Kind::Object) if !children.is_empty() => {
                let saved = self.history.show(&value);
                let saved = format!("{},\"x\":{new}}}", &saved[..saved.len() - 1]);
                if self.rng.bool() { Edit::Set(saved) } else { Edit::Merge(saved) }
            }
            (4.., Kind::Object) => {
                let name = format!("\"{}\"", self.rng.char('w'..='z'));
                return (
                    (value.id, name.clone().into()),
                    format!("{path}[{name}]"),
                    Edit::Set(new),
                );
            }
            (4.., Kind::Array) => Edit::Insert(self.rng.usize(..=children.len()), new),
            (4.., Kind::Number) => Edit::Add(self.rng.choice(["1", "0.2", "1.1"]).unwrap()),
            (dice, _) if dice % 2 == 0 => Edit::Set(new),
            _ => Edit::Delete,
        };
        (place, path, edit)
    }

    fn edit(&mut self, at: usize) -> Checked {
        if self.delivery == Delivery::Wild {
            // The reference begins anew with what the replica shows, only to draw from it.
            self.history = History::default();
            self.history.seen.insert(0);
            let shown = self.sites[at].show()?;
            let mut positions = (0..u32::MAX).map(|number| number.to_be_bytes().to_vec());
            if !shown.is_empty() {
                self.history.run(&ROOT, "$", &Edit::Set(shown), &mut |_| positions.next().unwrap());
            }
        } else {
            self.history.seen.clone_from(&self.sites[at].seen);
        }
        let (place, path, edit) = self.draw_edit();
        let action = match edit.clone() {
            Edit::Set(value) => set(&value),
            Edit::Merge(patch) => JsonAction::Merge { patch: patch.into(), keeps_nulls: false },
            Edit::Delete => JsonAction::Delete,
            Edit::Clear => JsonAction::Clear,
            Edit::Insert(index, new) => {
                JsonAction::Insert { index: index.try_into().ok(), values: vec![new.into()] }
            }
            Edit::Add(operand) => {
                JsonAction::Calculate { operator: JsonOperator::Add, operand: operand.into() }
            }
        };
        let ops = self.sites[at].run(&path, action)?;
        self.history.seen.insert(self.units.len());
        self.record(at, ops, false);
        if self.delivery != Delivery::Wild {
            let mut positions =
                |path: &str| json::key_at(&mut self.sites[at].cells(), path).unwrap_or_default();
            self.history.run(&place, &path, &edit, &mut positions);
        }
        self.judge(at).map_err(|why| format!("after {edit:?} at {path}: {why}"))
    }

    /// Returns whether there was anything to remove.
    fn sweep(&mut self, at: usize) -> Checked<bool> {
        let ops = self.sites[at].sweep()?;
        let has_removed = !ops.is_empty();
        self.record(at, ops, true);
        self.judge(at).map(|()| has_removed)
    }

    fn record(&mut self, at: usize, ops: Vec<OwnedOp>, is_sweep: bool) {
        let causes = self.sites[at].seen.clone();
        self.sites[at].seen.insert(self.units.len());
        self.units.push(Unit { causes, ops, is_sweep });
        self.sites.iter_mut().for_each(|site| site.now = site.now.plus(10));
    }

    fn deliver(&mut self, at: usize, percent: u8) -> Checked {
        let site = &mut self.sites[at];
        for (number, unit) in self.units.iter().enumerate() {
            if self.rng.u8(..100) < percent
                && unit.causes.is_subset(&site.seen)
                && site.seen.insert(number)
            {
                site.apply(&unit.ops);
            }
        }
        self.judge(at)
    }

    fn heal(&mut self) -> Checked {
        (0..3).try_for_each(|at| self.deliver(at, 100))
    }

    fn judge(&mut self, at: usize) -> Checked {
        if self.delivery == Delivery::Wild {
            return Ok(());
        }
        self.history.seen.clone_from(&self.sites[at].seen);
        let expected = self.history.siblings(&ROOT).pop().map(|root| self.history.show(&root));
        same("the document", &self.sites[at].show()?, &expected.unwrap_or_default())
    }

    fn step(&mut self) -> Checked {
        let at = self.rng.usize(..3);
        self.sites[at].is_late = self.rng.u8(..20) == 0;
        match (self.rng.u8(..20), self.delivery) {
            (_, Delivery::Serial) => {
                self.edit(at)?;
                same("leftovers without concurrency", &self.sweep(at)?, &false)?;
                self.heal()
            }
            (..11, _) => self.edit(at),
            (11, _) => self.heal().and_then(|()| self.sweep(at)).map(drop),
            (12, Delivery::Causal) => self.sweep(at).map(drop),
            (_, Delivery::Causal) => self.deliver(at, 80),
            (_, Delivery::Wild) => {
                let mut ops = Vec::from_iter(self.units.iter().flat_map(|unit| &unit.ops));
                self.rng.shuffle(&mut ops);
                self.sites[at].apply(ops[..ops.len() * 2 / 3].iter().copied());
                Ok(())
            }
        }
    }

    fn finish(mut self, rules: Rules) -> Checked {
        self.heal()?;
        self.sweep(0)?;
        same("leftovers after a sweep", &self.sweep(0)?, &false)?;
        self.heal()?;
        let digests = self.sites.each_ref().map(|site| site.replica.summary().digest);
        same("the digests", &digests, &[digests[0]; 3])?;
        let mut unswept = Site::new(9, rules);
        unswept.now = self.sites[0].now;
        unswept.apply(self.units.iter().filter(|unit| !unit.is_sweep).flat_map(|unit| &unit.ops));
        same("the document without sweeps", &unswept.show()?, &self.sites[0].show()?)?;
        let payloads = self.sites[1].payloads();
        let reachable = self.history.reachable(&ROOT);
        let is_wrong = |it: &&String| payloads.contains(*it) != reachable.contains(it);
        let wrong = self.strings.iter().filter(|_| self.delivery != Delivery::Wild).find(is_wrong);
        same("a string that is left behind, or lost", &wrong, &None)
    }
}

fn history(seed: u64, mutation: Option<Mutation>) -> Checked {
    use Delivery::{Causal, Serial, Wild};
    let mut rng = Rng::with_seed(seed);
    let pack_size_max = rng.choice([0, 60, 150, Rules::USUAL.pack_size_max]).unwrap();
    let rules = Rules { pack_size_max, mutation, ..Rules::USUAL };
    let delivery = rng.choice([Serial, Causal, Causal, Causal, Wild]).unwrap();
    let steps_count = rng.choice([12, 30, 60]).unwrap();
    let sites = [1, 2, 3].map(|node| Site::new(node, rules));
    let mut world = World {
        sites,
        units: Vec::new(),
        history: History::default(),
        delivery,
        rng,
        strings: Vec::new(),
    };
    let checked =
        (0..steps_count).try_for_each(|_| world.step()).and_then(|()| world.finish(rules));
    checked.map_err(|why| format!("seed {seed}, {delivery:?}: {why}"))
}

/// What no history has, since it needs a command that has arrived in part.
fn parts_of_a_write(mutation: Option<Mutation>) -> Checked {
    let [mut writer, mut other, mut third] =
        [1, 2, 3].map(|node| Site::new(node, Rules { mutation, ..Rules::USUAL }));
    let ops = writer.run("$", set(r#"{"a":1,"b":2}"#))?;
    other.apply(&ops[1..]);
    other.sweep()?;
    other.apply(&ops);
    same("contents that came first", &other.show()?, &writer.show()?)?;

    third.now = Millis(2_000);
    third.apply(&ops[..1]);
    third.run("a", set("3"))?;
    third.apply(&ops);
    third.run("a", JsonAction::Delete)?;
    same("a member that was written before its pack came", &&*third.show()?, &r#"{"b":2}"#)
}

#[test]
fn replicas_show_what_the_reference_does() {
    let count = std::env::var("STARLING_SEEDS").map_or(1_000, |text| text.parse().unwrap());
    parts_of_a_write(None).unwrap();
    (0..count).try_for_each(|seed| history(seed, None)).unwrap();
}

#[test]
fn every_wrong_rule_is_caught() {
    use Mutation as M;
    let all = [
        M::IdsArePaths,
        M::IdIsVersionDot,
        M::SetIsDiffed,
        M::PacksLastWriter,
        M::PacksLongest,
        M::EmptyPackRemoved,
        M::PackOnlyShadowed,
        M::CellHidesEntry,
        M::OnlyShownRemoved,
        M::ChildrenLeft,
        M::OrderNotKept,
        M::IncrementIsWrite,
        M::AmountsSummed,
        M::NoSweep,
        M::PackSiblingsStay,
        M::SweepLosers,
        M::SweepEarly,
    ];
    let survives = |wrong: &Mutation| {
        parts_of_a_write(Some(*wrong)).is_ok()
            && (0..1_000).all(|seed| history(seed, Some(*wrong)).is_ok())
    };
    assert_eq!(Vec::from_iter(all.into_iter().filter(survives)), []);
}

/// An array that has begun as a pack, and has grown at both ends and in the middle.
#[test]
fn indexes_count_entries_and_cells() {
    let mut rng = Rng::with_seed(1);
    let mut site = Site::new(1, Rules::USUAL);
    let mut expected = Vec::from_iter(0..30);
    site.run("$", set(&format!("{expected:?}"))).unwrap();
    for new in 30..600 {
        let anywhere = rng.usize(..expected.len());
        let index = rng.choice([0, anywhere, expected.len()]).unwrap();
        let values = vec![new.to_string().into()];
        site.run("$", JsonAction::Insert { index: index.try_into().ok(), values }).unwrap();
        expected.insert(index, new);
        if rng.u8(..3) == 0 {
            site.run(&format!("$[{anywhere}]"), JsonAction::Delete).unwrap();
            expected.remove(anywhere);
        }
        assert_eq!(site.show().unwrap(), format!("{expected:?}").replace(' ', ""));
    }
}
