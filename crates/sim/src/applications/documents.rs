//! JSON documents that all datacenters edit. Each is created once, with members and elements.
//!
//! - A member or an element whose write was answered is there once, unless one tried to remove it.
//! - One whose removal was answered is gone.
//! - A number has every increment that was answered, and none that was not tried.
//! - Values beside them are replaced while others edit inside, so the sweep has work to do.
//! - Each has a log in a long string, whose records are whole, and there at most once.

use std::collections::{BTreeMap, BTreeSet};

use cells::types::patches::PATCHED_SIZE_MIN;
use fastrand::Rng;

use crate::workload::SCRATCH_DATABASE;

use super::large::Fate;

/// The items that a document begins with, in its pack. Those that are added have higher numbers.
const FIRST_ITEMS: usize = 6;

/// A job on a document, which has the number of the job that has created it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DocumentJob {
    document: usize,
    action: Action,
}

/// An item with an even number is a member, and any other an element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Create,
    Add(usize),
    Remove(usize),
    Increment,
    Log(usize),
    /// Something of which nothing is promised.
    Churn(usize),
    Look,
}

#[derive(Debug, Default)]
struct Document {
    items: BTreeMap<usize, Fate>,
    increments_tried: usize,
    increments_answered: usize,
    records_tried: BTreeSet<String>,
    is_checked: bool,
}

/// What clients were told of the documents whose creation was answered.
#[derive(Debug, Default)]
pub(super) struct Documents(BTreeMap<usize, Document>);

impl Documents {
    pub(super) fn draw(&self, rng: &mut Rng, number: usize) -> DocumentJob {
        let recent = rng.choice(self.0.iter().rev().take(2)).filter(|_| rng.u8(..64) > 0);
        let Some((&document, known)) = recent else {
            return DocumentJob { document: number, action: Action::Create };
        };
        let action = match (rng.u8(..9), rng.choice(&known.items)) {
            (0 | 1, Some((item, Fate::There))) => Action::Remove(*item),
            (2, _) => Action::Increment,
            (3..6, _) => Action::Churn(rng.usize(..)),
            (6, _) => Action::Log(number),
            _ => Action::Add(FIRST_ITEMS + number),
        };
        DocumentJob { document, action }
    }

    pub(super) fn command(&mut self, DocumentJob { document, action }: DocumentJob) -> String {
        match (self.0.get_mut(&document), action) {
            (Some(known), Action::Add(item) | Action::Remove(item)) => {
                known.items.insert(item, Fate::Unknown);
            }
            (Some(known), Action::Increment) => known.increments_tried += 1,
            (Some(known), Action::Log(number)) => _ = known.records_tried.insert(record(number)),
            _ => {}
        }
        let key = format!("document{document}");
        match action {
            Action::Create => {
                let items = r#""m":{"0":[0],"2":[2],"4":[4]},"a":[[1],[3],[5]]"#;
                let value = format!(r#"{{{items},"n":0,"x":[0,[0]]}}"#);
                format!("JSON.SET {key} $ {value}\nSETRANGE {key}log {PATCHED_SIZE_MIN} .")
            }
            Action::Add(item) if item % 2 == 0 => format!("JSON.SET {key} m.{item} [{item},0]"),
            Action::Add(item) => format!("JSON.ARRINSERT {key} a {} [{item}]", item % 3),
            Action::Remove(item) => format!("JSON.DEL {key} $['m','a'][?@[0]=={item}]"),
            Action::Increment => format!("JSON.NUMINCRBY {key} n 1"),
            Action::Log(number) => format!("APPEND {key}log {}", record(number)),
            Action::Churn(dice) if dice % 2 == 0 => churn(&key, dice / 2 % 5),
            Action::Churn(dice) => {
                format!("SELECT {SCRATCH_DATABASE}\n{}", churn("{d}", dice / 2 % 16))
            }
            Action::Look => {
                format!("JSON.GET {key} n\nJSON.RESP {key} $['m','a'][*][0]\nGET {key}log")
            }
        }
    }

    /// Checks the replies to a job.
    pub(super) fn check(
        &mut self,
        job: DocumentJob,
        replies: &[Vec<String>],
    ) -> Result<(), String> {
        let known = self.0.entry(job.document).or_default();
        // Another datacenter may not have had the document yet, or the item.
        let is_done = replies[0].first().is_some_and(|word| !["", "0"].contains(&word.as_str()));
        match job.action {
            Action::Create => known.items.extend((0..FIRST_ITEMS).map(|item| (item, Fate::There))),
            Action::Add(item) if is_done => _ = known.items.insert(item, Fate::There),
            Action::Remove(item) if is_done => _ = known.items.insert(item, Fate::Gone),
            Action::Increment => known.increments_answered += 1,
            Action::Look => {
                known.is_checked = true;
                return known
                    .compare(replies)
                    .map_err(|why| format!("document{} {why}", job.document));
            }
            _ => {}
        }
        Ok(())
    }

    /// The jobs that must still succeed once the faults are over.
    pub(super) fn left(&self) -> impl Iterator<Item = DocumentJob> {
        let unchecked = self.0.iter().filter(|(_, known)| !known.is_checked);
        unchecked.map(|(&document, _)| DocumentJob { document, action: Action::Look })
    }
}

impl Document {
    fn compare(&self, replies: &[Vec<String>]) -> Result<(), String> {
        let counted = replies[0].first().and_then(|word| word.parse().ok()).ok_or("is gone")?;
        let expected = self.increments_answered..=self.increments_tried;
        if !expected.contains(&counted) {
            return Err(format!("has counted {counted}, not {expected:?}"));
        }
        let there = BTreeSet::from_iter(&replies[1]);
        if there.len() < replies[1].len() {
            return Err("has an item twice".to_owned());
        }
        let mut unseen = self.records_tried.clone();
        let log = replies[2].concat();
        let mut records = log.trim_start_matches(['\0', '.']).split_inclusive(';');
        if let Some(wrong) = records.find(|record| !unseen.remove(*record)) {
            return Err(format!("has a torn or repeated record: {wrong:.40?}"));
        }
        self.items.iter().try_for_each(|(item, fate)| {
            match (fate, there.contains(&item.to_string())) {
                (Fate::There, false) => Err(format!("has lost item {item}")),
                (Fate::Gone, true) => Err(format!("has item {item} again")),
                _ => Ok(()),
            }
        })
    }
}

fn record(number: usize) -> String {
    format!("{number},").repeat(1 + number % 150) + ";"
}

/// The first five touch only the member `x`.
fn churn(key: &str, choice: usize) -> String {
    match choice {
        0 => format!("JSON.SET {key} $.x [1,[2,3],4]"),
        1 => format!("JSON.ARRAPPEND {key} $.x{}", " [5,6]".repeat(20)),
        2 => format!("JSON.NUMINCRBY {key} $.x[0] 0.1"),
        3 => format!("JSON.ARRPOP {key} $.x 1"),
        4 => format!("JSON.ARRTRIM {key} $.x 0 2"),
        5 | 6 => format!(r#"JSON.SET {key} $ {{"x":[0,1],"y":2}}"#),
        7 => format!(r#"JSON.MERGE {key} $ {{"x":[7],"y":null}}"#),
        8 => format!("PEXPIRE {key} 700"),
        9 => format!("RENAME {key} {key}old"),
        10 => format!("SADD {key} member"),
        11..14 => format!("SETRANGE {key} {} x", PATCHED_SIZE_MIN + choice),
        _ => format!("DEL {key}"),
    }
}
