//! The versions of users, and how they merge so that a revocation wins.
//!
//! Each change makes an immutable version of one user, in a field of its own. A version carries a
//! version vector of the *revocations* in its past: the changes that took something away.
//!
//! - A version that has seen more revocations supersedes one that has seen fewer, whenever it was
//!   made. So a change that missed a revocation is void.
//! - Of two that have seen the same, the later supersedes the earlier. Both have only added.
//! - Two that have each seen a revocation which the other has missed both stay. The user may then
//!   do what both allow, until the next change replaces them. Passwords have a vector of their own
//!   for that, so that a new one survives a restriction that is not about passwords.
//! - But a *reset* of the user `default` overrules what is earlier by the clock: whole versions,
//!   and the revocations of passwords in the past of later ones. A node that has lost its disk has
//!   seen no revocation, and its reset would otherwise leave no password at all.
//!
//! Invariant: what a revocation has taken away is allowed again only by a change that has seen it,
//! or by a later reset.
//! Merging is a union, so copies from the store, the disk and peers combine in any order.
//!
//! ```text
//! field    NAME \t ID [\t RESET]
//! value    RULES \t CHANGED \t DISABLED \t AUTHOR:COUNT:OF_PASSWORDS:TIME,...
//! ```
//!
//! A deleted user has no rules. Times are cluster time in milliseconds; what is missing is zero.
//! The time of the last reset is in the field, which release 0.2.0 passes on unchanged.

use std::collections::BTreeMap;

use causality::Millis;
use sorted::{CompactSort as _, VecMap};

use super::local_copy::Pairs;

/// Makes revocations one after another, each on top of its last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Author(pub(super) u32);

/// The revocations of one author.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Revocations {
    count: u64,
    /// Those among them that were about passwords, and the time of the last.
    passwords_count: u64,
    passwords_at: Millis,
}

/// What lies in the past of a version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct History {
    revocations: VecMap<Author, Revocations>,
    changed_at: Millis,
    /// The last revocation that has ended all of the user's connections.
    pub(super) disabled_at: Millis,
    /// The last reset.
    reset_at: Millis,
}

/// What a change does to access.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Effect {
    pub(super) is_revocation: bool,
    /// Of a revocation: whether it is about passwords, and whether it ends all connections.
    pub(super) revokes_passwords: bool,
    pub(super) disables: bool,
    pub(super) is_reset: bool,
}

impl Effect {
    pub(super) const REVOKES_ALL: Self =
        Self { is_revocation: true, revokes_passwords: true, disables: true, is_reset: false };
}

/// A user as one change has left it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    field: String,
    /// `None` if it is deleted.
    pub(super) rules: Option<String>,
    pub(super) history: History,
}

/// Versions by user, superseded ones included.
#[derive(Debug, Default)]
pub(super) struct Versions(BTreeMap<String, Vec<Version>>);

impl History {
    /// Returns the history of a change that follows this one.
    pub(super) fn after(&self, effect: Effect, author: Author, now: Millis) -> Self {
        let changed_at = now.max(self.changed_at.plus(1));
        let mut next = Self { changed_at, ..self.clone() };
        if effect.is_revocation {
            let own = next.revocations.entry(author).or_default();
            own.count += 1;
            if effect.revokes_passwords {
                own.passwords_count += 1;
                own.passwords_at = changed_at;
            }
            if effect.disables {
                next.disabled_at = changed_at;
            }
            if effect.is_reset {
                next.reset_at = changed_at;
            }
        }
        next
    }

    pub(super) fn join(&mut self, other: &Self) {
        for (author, theirs) in &other.revocations {
            let own = self.revocations.entry(*author).or_default();
            *own = (*own).max(*theirs);
        }
        self.changed_at = self.changed_at.max(other.changed_at);
        self.disabled_at = self.disabled_at.max(other.disabled_at);
        self.reset_at = self.reset_at.max(other.reset_at);
    }

    /// Whether this history has a reset that is later than all of `other`.
    pub(super) fn overrules(&self, other: &Self) -> bool {
        self.reset_at > other.changed_at
    }

    /// Returns this history without the authors whose revocations of passwords are all earlier than
    /// the last reset in `whole`.
    pub(super) fn since_reset_in(&self, whole: &Self) -> Self {
        let mut rest = self.clone();
        rest.revocations.retain(|_, own| own.passwords_at >= whole.reset_at);
        rest
    }

    /// Whether this history has a revocation that `other` lacks.
    pub(super) fn revokes_beyond(&self, other: &Self) -> bool {
        self.beside(other).any(|(own, known)| own.count > known.count)
    }

    /// Returns a time before which `other` has missed none of this history's revocations of
    /// passwords; `None` if it has them all.
    pub(super) fn passwords_revoked_beyond(&self, other: &Self) -> Option<Millis> {
        let since = |(own, known): (Revocations, Revocations)| {
            match own.passwords_count.saturating_sub(known.passwords_count) {
                0 => None,
                1 => Some(own.passwords_at),
                // Only the time of the last is kept.
                _ => Some(known.passwords_at),
            }
        };
        self.beside(other).filter_map(since).min()
    }

    fn beside(&self, other: &Self) -> impl Iterator<Item = (Revocations, Revocations)> {
        let known = |author| other.revocations.get(author).copied().unwrap_or_default();
        self.revocations.iter().map(move |(author, own)| (*own, known(author)))
    }
}

impl Version {
    /// `id` must be random.
    pub(super) fn new(name: &str, id: u64, rules: Option<String>, history: History) -> Self {
        let field = match history.reset_at {
            Millis(0) => format!("{name}\t{id:x}"),
            Millis(reset_at) => format!("{name}\t{id:x}\t{reset_at}"),
        };
        Self { field, rules, history }
    }

    pub(super) fn read((field, value): (String, String)) -> Self {
        let mut parts = value.split('\t');
        let rules = parts.next().filter(|rules| !rules.is_empty()).map(str::to_owned);
        let time = |text: Option<&str>| Millis(text.and_then(|it| it.parse().ok()).unwrap_or(0));
        let changed_at = time(parts.next());
        let disabled_at = time(parts.next());
        let reset_at = time(field.split('\t').nth(2));
        let entry = |text: &str| {
            let mut numbers = text.split(':').map(|number| number.parse::<u64>().ok());
            let author = Author(numbers.next()??.try_into().ok()?);
            let count = numbers.next()??;
            let passwords_count = numbers.next()??;
            let passwords_at = Millis(numbers.next()??);
            Some((author, Revocations { count, passwords_count, passwords_at }))
        };
        let revocations = parts.next().unwrap_or_default().split(',').filter_map(entry).collect();
        Self { field, rules, history: History { revocations, changed_at, disabled_at, reset_at } }
    }

    pub(crate) fn pair(&self) -> (String, String) {
        let History { revocations, changed_at, disabled_at, reset_at: _ } = &self.history;
        let entries = revocations.iter().map(|(Author(id), own)| {
            format!("{id}:{}:{}:{}", own.count, own.passwords_count, own.passwords_at.0)
        });
        let entries = entries.collect::<Vec<_>>().join(",");
        let rules = self.rules.as_deref().unwrap_or_default();
        (self.field.clone(), format!("{rules}\t{}\t{}\t{entries}", changed_at.0, disabled_at.0))
    }

    pub(super) fn field(&self) -> &str {
        &self.field
    }

    pub(super) fn name(&self) -> &str {
        self.field.split_once('\t').map_or(&self.field, |(name, _)| name)
    }

    pub(super) fn supersedes(&self, other: &Self) -> bool {
        let is_later =
            || (self.history.changed_at, &self.field) > (other.history.changed_at, &other.field);
        !other.history.revokes_beyond(&self.history)
            && (self.history.revokes_beyond(&other.history) || is_later())
    }

    /// Whether `other` is a part of this version's past, rather than of a user that was created
    /// under the same name after this one was deleted and forgotten.
    pub(super) fn follows(&self, other: &Self) -> bool {
        self.supersedes(other) && self.history.changed_at > other.history.changed_at
    }
}

impl Versions {
    pub(super) fn new(pairs: impl IntoIterator<Item = (String, String)>) -> Self {
        let mut by_name = BTreeMap::<String, Vec<Version>>::new();
        for version in pairs.into_iter().map(Version::read) {
            let versions = by_name.entry(version.name().to_owned()).or_default();
            if versions.iter().all(|known| known.field != version.field) {
                versions.push(version);
            }
        }
        by_name
            .values_mut()
            .for_each(|versions| versions.compact_sort_by(|a, b| a.field.cmp(&b.field)));
        Self(by_name)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(super) fn of(&self, name: &str) -> &[Version] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    /// The versions of a user that no other supersedes.
    pub(super) fn live_of(&self, name: &str) -> impl Iterator<Item = &Version> + use<'_> {
        let versions = self.of(name);
        versions.iter().filter(|one| !versions.iter().any(|other| other.supersedes(one)))
    }

    pub(super) fn live(&self) -> impl Iterator<Item = &Version> {
        self.names().flat_map(|name| self.live_of(name))
    }

    pub(super) fn superseded(&self) -> impl Iterator<Item = &Version> {
        let is_superseded =
            |one: &&Version| self.of(one.name()).iter().any(|it| it.supersedes(one));
        self.0.values().flatten().filter(is_superseded)
    }

    /// Whether adding a version would change nothing.
    pub(super) fn covers(&self, version: &Version) -> bool {
        let mut known = self.of(version.name()).iter();
        known.any(|one| one.field == version.field || one.supersedes(version))
    }

    pub(super) fn live_pairs(&self) -> Pairs {
        self.live().map(Version::pair).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDS: Effect =
        Effect { is_revocation: false, revokes_passwords: false, disables: false, is_reset: false };

    fn change(base: &Version, effect: Effect, author: u32, at: u64) -> Version {
        let history = base.history.after(effect, Author(author), Millis(at));
        Version::new("u", at, Some(format!("~{at}")), history)
    }

    #[track_caller]
    fn check(versions: &[&Version], expected: &[&Version]) {
        let pairs = || versions.iter().map(|version| version.pair());
        for merged in [Versions::new(pairs()), Versions::new(pairs().rev().chain(pairs()))] {
            assert_eq!(Vec::from_iter(merged.live()), expected);
        }
    }

    #[test]
    fn a_revocation_supersedes_every_change_that_has_missed_it() {
        let first = &Version::read(("u".into(), "on".into()));
        let revoked = &change(first, Effect { is_revocation: true, ..ADDS }, 1, 1);
        let missed = &change(first, ADDS, 2, 2);
        let later = &change(first, ADDS, 3, 3);
        check(&[first, missed, later], &[later]);
        check(&[first, revoked, missed, later], &[revoked]);

        let restored = &change(revoked, ADDS, 2, 4);
        let rival = &change(later, Effect::REVOKES_ALL, 2, 5);
        check(&[revoked, restored, later], &[restored]);
        check(&[revoked, restored, later, rival], &[restored, rival]);

        let mut both = restored.clone();
        both.history.join(&rival.history);
        let next = &change(&both, ADDS, 3, 0);
        check(&[restored, rival, next], &[next]);
        assert_eq!(next.history.disabled_at, Millis(5));
    }
}
