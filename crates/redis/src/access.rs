//! What a driver asks about users and connections that takes the table of commands to answer.

use causality::Instant;

use crate::command::Flag;
use crate::continuation::Blocked;
use crate::families::table;
use crate::hub::Push;
use crate::hub::publishing::key_of_event;
use crate::session::Session;
use crate::users::{AccessRequest, Denial, RuleError, Selector, User, join_selectors};

impl User {
    /// Applies one rule. Passwords must already be hashed, and prefixed with `#` or `!`.
    ///
    /// # Errors
    /// The rule is invalid; the user is unchanged.
    pub fn apply(&mut self, word: &str) -> Result<(), RuleError> {
        self.apply_rule(word, table())
    }

    /// Whether `other` allows every login and every command that this user allows. In doubt it is
    /// false.
    #[must_use]
    pub fn is_within(&self, other: &Self) -> bool {
        self.is_within_by(other, table())
    }

    /// Returns a user that is allowed only what both are.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.intersection_by(other, table())
    }

    /// Parses the output of [`Self::rules`].
    ///
    /// # Errors
    /// A rule is invalid, or from a newer release.
    pub fn parse(text: &str) -> Result<Self, RuleError> {
        let mut user = Self::default();
        let words = join_selectors(text.split_whitespace()).map_err(|_| RuleError::Syntax)?;
        words.iter().try_for_each(|word| user.apply(word))?;
        Ok(user)
    }
}

impl Selector {
    /// Checks a request from another API.
    ///
    /// # Errors
    /// The command, database or key is denied.
    ///
    /// # Panics
    /// The command is not in the table.
    pub fn check_access(&self, access_request: AccessRequest<'_>) -> Result<(), Denial> {
        let command = table().by_full_name(access_request.command.as_bytes());
        let command = command.expect("surfaces name commands that there are");
        if !self.may_run(command, None) {
            return Err(Denial::Command(command.full_name()));
        }
        self.check_database(access_request.database)?;
        access_request.key.map_or(Ok(()), |key| {
            self.check_key(key, !access_request.is_write, access_request.is_write)
        })
    }
}

impl Session {
    /// Returns until when `CLIENT PAUSE` delays a command, if it does.
    #[must_use]
    pub fn paused_until(&self, args: &[&[u8]], now: Instant) -> Option<Instant> {
        // Avoids the table lookup when there is no pause.
        if !self.hub.has_pause() {
            return None;
        }
        let command = table().find(args).ok()?;
        if command.full_name() == "client|unpause" || self.role() == api::PortRole::Sentinel {
            return None;
        }
        self.hub.paused(self.transaction.would_write(command), now)
    }

    /// Returns until when `CLIENT PAUSE` keeps a blocked command from looking at its keys again.
    #[must_use]
    pub fn retry_paused_until(&self, blocked: &Blocked, now: Instant) -> Option<Instant> {
        self.hub.paused(blocked.caller.command.flags.contains(&Flag::Write), now)
    }

    /// Returns whether the user is still permitted to receive a push message.
    #[must_use]
    pub fn may_receive(&self, push: &Push) -> bool {
        self.active_user()
            .is_some_and(|user| user.all_selectors().any(|it| it.may_receive(push, table())))
    }

    /// Returns whether a push message is a keyspace event of a key that the user may not name.
    /// It is then left out.
    #[must_use]
    pub fn is_hidden(&self, push: &Push) -> bool {
        let Push::Message { message, .. } = push else { return false };
        let api::Publication { channel, payload, .. } = &message.publication;
        key_of_event(channel, payload).is_some_and(|(keyspace, key)| {
            !self.active_user().is_some_and(|user| user.may_name(keyspace, key))
        })
    }

    /// Returns whether the user is still permitted to run its blocked command.
    #[must_use]
    pub fn may_resume(&self, blocked: &Blocked) -> bool {
        let command = blocked.caller.command;
        let is_write = command.flags.contains(&Flag::Write);
        let first = blocked.keys().first().map(|(_, key)| &key[..]);
        let allows = |it: &Selector| {
            it.may_run(command, first)
                && it.check_database(self.database().0).is_ok()
                && blocked.keys().iter().all(|(_, key)| it.check_key(key, true, is_write).is_ok())
        };
        self.active_user().is_some_and(|user| user.all_selectors().any(allows))
    }
}
