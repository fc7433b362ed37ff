//! Clients that edit one text through their contexts, each edit at a random node.
//!
//! Every inserted character is unique. The final text has each acknowledged one that no client
//! tried to delete, none whose deletion was acknowledged, and every order that a client saw.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

/// Edits insert characters from here on, where there are no surrogates.
const FIRST_CHARACTER: usize = 0x1_0000;
const INSERTED_COUNT_MAX: usize = 4;

/// What the editors have read and written.
#[derive(Debug, Default)]
pub(super) struct Editors {
    /// By client: its copy of the text, and the context.
    copies: BTreeMap<u32, (Vec<char>, String)>,
    /// By client: its copy as it will be if the edit under way succeeds.
    edited: BTreeMap<u32, Vec<char>>,
    /// Every copy that a client has had.
    seen: Vec<Vec<char>>,
    inserted: BTreeSet<char>,
    deleted: BTreeSet<char>,
    /// Includes the deletions that failed, and may have taken effect.
    perhaps_deleted: BTreeSet<char>,
    is_proofread: bool,
}

pub(super) const READ: &str = "TEXT.GET page WITHCONTEXT";

impl Editors {
    /// Draws an edit of a client's copy, and returns its command.
    pub(super) fn begin_edit(&mut self, client: u32, number: usize) -> String {
        let mut rng = Rng::with_seed(number as u64);
        let (copy, context) = &self.copies[&client];
        let index = rng.usize(..=copy.len());
        let delete = rng.usize(..=(copy.len() - index).min(3));
        let codes = (FIRST_CHARACTER + number * INSERTED_COUNT_MAX..).map(u32::try_from);
        let characters = codes.filter_map(|code| char::from_u32(code.ok()?));
        let insert: String = characters.take(rng.usize(..=INSERTED_COUNT_MAX)).collect();
        let mut edited = copy.clone();
        self.perhaps_deleted.extend(edited.splice(index..index + delete, insert.chars()));
        self.edited.insert(client, edited);
        format!("TEXT.EDIT page CONTEXT {context} {index} {delete} {insert}")
    }

    /// Records that a client's edit was acknowledged with the next context.
    pub(super) fn end_edit(&mut self, client: u32, context: &str) {
        let edited = self.edited.remove(&client).expect("the edit was begun");
        let before: BTreeSet<char> = self.copies[&client].0.iter().copied().collect();
        let after: BTreeSet<char> = edited.iter().copied().collect();
        self.inserted.extend(&after - &before);
        self.deleted.extend(&before - &after);
        self.keep(client, edited, context);
    }

    /// Records a client's copy.
    pub(super) fn keep(&mut self, client: u32, copy: Vec<char>, context: &str) {
        self.seen.push(copy.clone());
        self.copies.insert(client, (copy, context.to_owned()));
    }

    /// Checks the text on which the nodes have converged.
    pub(super) fn proofread(&mut self, text: &str) -> Result<(), String> {
        self.is_proofread = true;
        let indexes: BTreeMap<char, usize> = text.chars().zip(0..).collect();
        let is_there = |character: &&char| indexes.contains_key(character);
        let mut kept = self.inserted.difference(&self.perhaps_deleted);
        if indexes.len() != text.chars().count() {
            return Err("the text has a character twice".to_owned());
        }
        if let Some(lost) = kept.find(|character| !is_there(character)) {
            return Err(format!("the text lost {}", lost.escape_unicode()));
        }
        if let Some(deleted) = self.deleted.iter().find(is_there) {
            return Err(format!("the text has the deleted {}", deleted.escape_unicode()));
        }
        let is_in_order = |copy: &Vec<char>| copy.iter().filter_map(|c| indexes.get(c)).is_sorted();
        let is_in_order = self.seen.iter().all(is_in_order);
        is_in_order.ok_or_else(|| "a client saw the text in another order".to_owned())
    }

    pub(super) fn has_copy(&self, client: u32) -> bool {
        self.copies.contains_key(&client)
    }

    pub(super) const fn is_proofread(&self) -> bool {
        self.is_proofread
    }
}
