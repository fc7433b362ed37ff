//! A file of the data directory that holds pairs of names and values.
//!
//! ```text
//! NAME VALUE      one line for each pair, in order; a name has no space
//! DIGEST          SHA-256 of the lines above
//! ```
//!
//! Invariant: a damaged file counts as none. Half a list of users could lack the one that replaces
//! a password.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use api::hexadecimal;
use ring::digest;
use sorted::CompactSort as _;
use tracing::warn;

use crate::platform::{Directory, Platform};

pub(super) type World<'a> = (&'a Rc<dyn Platform>, &'a Rc<dyn Directory>);

/// Field names and values.
pub(crate) type Pairs = Vec<(String, String)>;

/// Pairs in memory, and in their file.
pub(super) struct LocalCopy {
    name: &'static str,
    directory: Rc<dyn Directory>,
    pairs: RefCell<Option<Pairs>>,
    is_saved: Cell<bool>,
}

impl LocalCopy {
    /// Reads the file, if there is one.
    pub(super) fn open(name: &'static str, directory: &Rc<dyn Directory>) -> Self {
        let text = directory.read(name).unwrap_or_default();
        let pairs = parse(&text);
        if pairs.is_none() && !text.is_empty() {
            warn!(
                event = "file_damaged",
                file = name,
                "the file `{name}` is damaged, and is fetched again"
            );
        }
        Self {
            name,
            directory: Rc::clone(directory),
            pairs: RefCell::new(pairs),
            is_saved: Cell::new(true),
        }
    }

    /// Replaces the pairs, and returns whether they have changed. If the disk refuses them, the
    /// next call tries again.
    pub(super) fn keep(&self, mut pairs: Pairs) -> bool {
        pairs.compact_sort();
        pairs.dedup();
        let has_changed = self.pairs.borrow().as_ref() != Some(&pairs);
        if has_changed || !self.is_saved.get() {
            self.save(&format(&pairs));
            self.pairs.replace(Some(pairs));
        }
        has_changed
    }

    /// Forgets pairs that are known to be out of date.
    pub(super) fn discard(&self) {
        if self.pairs.take().is_some() {
            self.save("");
        }
    }

    pub(super) fn exists(&self) -> bool {
        self.pairs.borrow().is_some()
    }

    pub(super) const fn is_saved(&self) -> bool {
        self.is_saved.get()
    }

    pub(super) fn get(&self) -> Option<Pairs> {
        self.pairs.borrow().clone()
    }

    pub(super) fn pairs(&self) -> Pairs {
        self.get().unwrap_or_default()
    }

    fn save(&self, text: &str) {
        let saved = self.directory.write(self.name, text);
        if let Err(error) = &saved
            && self.is_saved.get()
        {
            warn!(event = "file_not_written", file = self.name, "{error}");
        }
        self.is_saved.set(saved.is_ok());
    }
}

fn format(pairs: &[(String, String)]) -> String {
    let lines: String = pairs.iter().map(|(name, value)| format!("{name} {value}\n")).collect();
    format!("{lines}{}\n", digest_of(&lines))
}

fn parse(text: &str) -> Option<Pairs> {
    let text = text.strip_suffix('\n')?;
    let (lines, digest) = text.split_at(text.rfind('\n').map_or(0, |end| end + 1));
    if digest != digest_of(lines) {
        return None;
    }
    let pairs = lines.lines().filter_map(|line| line.split_once(' '));
    Some(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

fn digest_of(lines: &str) -> String {
    hexadecimal::encode(digest::digest(&digest::SHA256, lines.as_bytes()).as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_whole_or_not_at_all() {
        assert_eq!(parse(&format(&[])), Some(Pairs::new()));
        let pairs = vec![("a\t1".into(), "on ~*".into()), ("default".into(), String::new())];
        let text = format(&pairs);
        assert_eq!(parse(&text), Some(pairs));
        for end in 0..text.len() {
            assert_eq!(parse(&text[..end]), None, "{end} bytes");
        }
        assert_eq!(parse(&text.replace("on", "of")), None);
    }
}
