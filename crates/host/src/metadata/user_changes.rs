//! What the versions of a user add up to, and what the rules of `ACL SETUSER` make of that.

use causality::Millis;
use redis::{RuleError, User, is_restriction};

use super::passwords::Hasher;
use super::user_versions::{Effect, History, Version};

/// Which connections of a user must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    All,
    /// Those that logged in after this time, in a way that is no longer accepted: this node let
    /// them in only because it was out of date. Earlier ones stay, as in Redis.
    LoggedInAfter(Millis),
}

/// A user with its past.
#[derive(Clone, Debug, Default)]
pub(crate) struct Standing {
    /// `None` if it is deleted, or has never existed.
    pub(crate) user: Option<User>,
    pub(super) history: History,
    /// Whether it is the intersection of versions that differ.
    pub(super) is_disputed: bool,
}

/// The rules of one `ACL SETUSER`, without a password in clear.
pub(crate) struct Rules {
    pub(super) name: String,
    rules: Vec<Rule>,
    is_restriction: bool,
    /// The user when the command began.
    seen: Standing,
}

enum Rule {
    Word(String),
    /// The hashes are all of one password; the user may have any of them.
    AddPassword(Vec<String>),
    RemovePassword(Vec<String>),
}

impl Standing {
    pub(super) fn configured(user: User) -> Self {
        Self { user: Some(user), ..Self::default() }
    }

    /// Merges the live versions of a user. If one of them is a deletion, the user is deleted.
    pub(super) fn of<'a>(
        versions: impl Iterator<Item = &'a Version>,
        parse: impl Fn(&str) -> User,
    ) -> Self {
        let live = Vec::from_iter(versions);
        let mut history = History::default();
        live.iter().for_each(|version| history.join(&version.history));
        let versions =
            Vec::from_iter(live.into_iter().filter(|it| !history.overrules(&it.history)));
        let user_of = |version: &&Version| {
            let mut user = parse(version.rules.as_deref()?);
            // All are cut at the same reset. That keeps "ahead" free of cycles, in which no version
            // would have a say in passwords, and the user would need none.
            let own = version.history.since_reset_in(&history);
            let is_ahead = |other: &&Version| {
                let other = other.history.since_reset_in(&history);
                other.passwords_revoked_beyond(&own).is_some()
                    && own.passwords_revoked_beyond(&other).is_none()
            };
            // Its passwords are superseded, so it has no say in them.
            if versions.iter().any(is_ahead) {
                user.apply("nopass").expect("it is a rule");
            }
            Some(user)
        };
        let users: Option<Vec<User>> = versions.iter().map(user_of).collect();
        let user = users.into_iter().flatten().reduce(|all, one| all.intersection(&one));
        let do_differ = versions.iter().any(|version| version.rules != versions[0].rules);
        Self { is_disputed: user.is_some() && do_differ, user, history }
    }

    /// Returns the connections that end when this replaces an earlier standing.
    pub(super) fn ending_since(&self, earlier: &Self) -> Option<Ending> {
        let is_on = self.user.as_ref().is_some_and(User::is_on);
        if !is_on || self.history.disabled_at > earlier.history.disabled_at {
            return Some(Ending::All);
        }
        self.history.passwords_revoked_beyond(&earlier.history).map(Ending::LoggedInAfter)
    }
}

impl Rules {
    /// Hashes the passwords among some words, which takes a while.
    pub(crate) async fn new(
        name: &str,
        words: Vec<String>,
        seen: Standing,
        hasher: &Hasher,
    ) -> Self {
        let is_restriction = words.iter().any(|word| is_restriction(word));
        let known = seen.user.as_ref().map_or(&[][..], User::passwords);
        let mut rules = Vec::new();
        for word in words {
            let hashes =
                async |password: &str| hasher.forms(name, password.as_bytes(), known).await;
            rules.push(match word.split_at_checked(1) {
                Some((">", password)) => Rule::AddPassword(hashes(password).await),
                Some(("<", password)) => Rule::RemovePassword(hashes(password).await),
                _ => Rule::Word(word),
            });
        }
        Self { name: name.to_owned(), rules, is_restriction, seen }
    }

    /// Returns the changed user.
    ///
    /// # Errors
    /// The text of the reply, if a rule is invalid, or if the change would undo a revocation that
    /// has overtaken it.
    pub(super) fn apply_to(&self, base: &Standing) -> Result<(User, Effect), String> {
        let before = base.user.clone().unwrap_or_default();
        let mut user = before.clone();
        for rule in &self.rules {
            rule.apply_to(&mut user).map_err(|error| {
                format!("ERR Error in ACL SETUSER modifier '{}': {error}", rule.shown())
            })?;
        }
        if base.history.revokes_beyond(&self.seen.history)
            && let Some(seen) = &self.seen.user
            && (base.user.is_none() || !user.intersection(seen).is_within(&before))
        {
            let name = &self.name;
            return Err(format!(
                "ERR access of user {name} was revoked meanwhile; nothing changed"
            ));
        }
        let effect = Effect {
            is_revocation: self.is_restriction || !before.is_within(&user),
            revokes_passwords: self.rules.iter().any(Rule::removes_passwords)
                || !before.has_passwords_within(&user),
            disables: !user.is_on(),
            is_reset: false,
        };
        Ok((user, effect))
    }
}

impl Rule {
    fn apply_to(&self, user: &mut User) -> Result<(), RuleError> {
        match self {
            Self::Word(word) => user.apply(word),
            Self::AddPassword(hashes) => {
                let known = hashes.iter().find(|hash| user.passwords().contains(hash));
                user.apply(&format!("#{}", known.unwrap_or(&hashes[0])))
            }
            Self::RemovePassword(hashes) => {
                let removed = hashes.iter().filter(|hash| user.apply(&format!("!{hash}")).is_ok());
                if removed.count() > 0 { Ok(()) } else { Err(RuleError::NoSuchPassword) }
            }
        }
    }

    fn removes_passwords(&self) -> bool {
        match self {
            Self::Word(word) => {
                let is = |rule| word.eq_ignore_ascii_case(rule);
                word.starts_with('!') || is("reset") || is("resetpass")
            }
            Self::AddPassword(_) => false,
            Self::RemovePassword(_) => true,
        }
    }

    fn shown(&self) -> &str {
        match self {
            Self::Word(word) => word,
            Self::AddPassword(_) => ">",
            Self::RemovePassword(_) => "<",
        }
    }
}
