//! Comparing what users may do, and what is left when two changes have each taken something away.
//!
//! Patterns are compared as text, so both answers err towards less access: a change may be taken
//! for a revocation that is none, and an intersection may lack what both sides allow.

use sorted::CompactSort as _;

use super::user::{Commands, Databases, KeyPattern, Selector, Target, User, Verdict};
use crate::command::Command;
use crate::table::Table;

impl User {
    /// Whether `other` allows every login and every command that this user allows.
    pub(crate) fn is_within_by(&self, other: &Self, table: &Table) -> bool {
        (other.is_on || !self.is_on)
            && self.has_passwords_within(other)
            && self.all_selectors().all(|selector| other.covers(selector, table))
    }

    /// Whether `other` accepts every password that this user accepts.
    #[must_use]
    pub fn has_passwords_within(&self, other: &Self) -> bool {
        other.is_open
            || !self.is_open && self.passwords.iter().all(|one| other.passwords.contains(one))
    }

    /// Returns a user that is allowed only what both are.
    pub(crate) fn intersection_by(&self, other: &Self, table: &Table) -> Self {
        let passwords = match (self.is_open, other.is_open) {
            (true, _) => other.passwords.clone(),
            (false, true) => self.passwords.clone(),
            (false, false) => {
                self.passwords.iter().filter(|one| other.passwords.contains(one)).cloned().collect()
            }
        };
        let ours = self.selectors.iter().filter(|one| other.covers(one, table));
        let theirs = other.selectors.iter().filter(|one| self.covers(one, table));
        Self {
            is_on: self.is_on && other.is_on,
            is_open: self.is_open && other.is_open,
            passwords,
            root: self.root.intersection(&other.root, table),
            selectors: each_once(ours.chain(theirs).cloned()),
        }
    }

    fn covers(&self, selector: &Selector, table: &Table) -> bool {
        self.all_selectors().any(|own| selector.is_within(own, table))
    }
}

/// Whether a rule's purpose is to take access away, also where the user lacks it already.
#[must_use]
pub fn is_restriction(rule: &str) -> bool {
    let rule = rule.to_ascii_lowercase();
    rule.starts_with(['-', '<', '!'])
        || rule.starts_with("reset")
        || rule.starts_with("db=")
        || ["off", "nocommands", "clearselectors"].contains(&rule.as_str())
}

impl Selector {
    fn is_within(&self, other: &Self, table: &Table) -> bool {
        self == other
            || self.keys.iter().all(|key| other.keys.iter().any(|it| key.is_within(it)))
                && self.channels.iter().all(|channel| other.has_channel(channel))
                && self.databases.intersection(&other.databases) == self.databases
                && self.commands_beyond(other, table).next().is_none()
    }

    fn intersection(&self, other: &Self, table: &Table) -> Self {
        let pairs = self.keys.iter().flat_map(|key| other.keys.iter().map(move |it| (key, it)));
        let mut keys = each_once(pairs.filter_map(|(key, it)| key.intersection(it)));
        // No rule may follow the one for all keys, or the user could not be read back.
        keys.compact_sort_by_key(KeyPattern::is_for_all);
        let ours = self.channels.iter().filter(|channel| other.has_channel(channel));
        let theirs = other.channels.iter().filter(|channel| self.has_channel(channel));
        let mut channels = each_once(ours.chain(theirs).cloned());
        channels.compact_sort_by_key(|channel| channel == b"*");
        // The shorter list of exceptions is the one that an operator can read.
        let commands = [self.without(other, table), other.without(self, table)];
        let commands = commands.into_iter().min_by_key(|commands| commands.rules.len());
        Self {
            commands: commands.expect("there are two"),
            keys,
            channels,
            databases: self.databases.intersection(&other.databases),
        }
    }

    /// This selector's commands, less those that `other` denies.
    fn without(&self, other: &Self, table: &Table) -> Commands {
        let mut commands = self.commands.clone();
        for command in self.commands_beyond(other, table) {
            let target = Target::Command(command.full_name());
            commands.rules.retain(|(_, named)| *named != target);
            commands.rules.push((Verdict::Deny, target));
        }
        commands
    }

    /// The commands that this selector allows, with some first argument, and `other` does not.
    fn commands_beyond(
        &self,
        other: &Self,
        table: &Table,
    ) -> impl Iterator<Item = &'static Command> {
        let firsts = self.commands.rules.iter().filter_map(|(_, target)| match target {
            Target::Command(name) => Some(Some(name.split_once('|')?.1.as_bytes())),
            _ => None,
        });
        let firsts: Vec<Option<&[u8]>> = firsts.chain([None]).collect();
        table.rows().filter(|command| command.handler.is_some()).filter(move |command| {
            let is_beyond = |first| self.may_run(command, first) && !other.may_run(command, first);
            firsts.iter().copied().any(is_beyond)
        })
    }

    fn has_channel(&self, channel: &[u8]) -> bool {
        self.channels.iter().any(|own| own == b"*" || own == channel)
    }
}

impl KeyPattern {
    fn is_within(&self, other: &Self) -> bool {
        self.intersection(other).as_ref() == Some(self)
    }

    fn intersection(&self, other: &Self) -> Option<Self> {
        let narrower = if self.pattern == b"*" { other } else { self };
        let do_overlap = narrower.pattern == other.pattern || other.pattern == b"*";
        let may_read = self.may_read && other.may_read;
        let may_write = self.may_write && other.may_write;
        let both = || Self { may_read, may_write, pattern: narrower.pattern.clone() };
        (do_overlap && (may_read || may_write)).then(both)
    }
}

impl Databases {
    fn intersection(&self, other: &Self) -> Self {
        match (self, other) {
            (Self::Only(ours), Self::Only(theirs)) => {
                Self::Only(ours.intersection(theirs).copied().collect())
            }
            (Self::All, some) | (some, Self::All) => some.clone(),
        }
    }
}

fn each_once<T: PartialEq>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut kept = Vec::new();
    for item in items {
        if !kept.contains(&item) {
            kept.push(item);
        }
    }
    kept
}
