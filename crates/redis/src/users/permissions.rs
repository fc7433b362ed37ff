//! Permission checks on calls: every call made for a user passes here.
//!
//! Invariant: the check uses a call's actual keys, databases and operations, so no command syntax
//! can bypass it.

use std::borrow::Cow;
use std::rc::Rc;

use api::{Call, Operation, Outcome, ShardOperation};
use cells::Keyspace;

use super::{Denial, Entry, Guard, User};
use crate::Session;
use crate::client_info::ClientInfo;
use crate::clock::Now;
use crate::command::Command;
use crate::hub::ClientHub;
use crate::hub::client_list::client_line;
use crate::refusal::Refusal;

/// A user with restrictions.
#[derive(Debug)]
pub(crate) struct Permissions {
    user: Rc<User>,
    denials: Denials,
}

/// The context for logging one command's denials to `ACL LOG`.
#[derive(Debug)]
pub(crate) struct Denials {
    guard: Rc<Guard>,
    info: Rc<ClientInfo>,
    hub: Rc<ClientHub>,
    is_in_transaction: bool,
    now: Now,
}

impl Permissions {
    /// Checks a command, and logs a denial. For a restricted user, returns the permissions against
    /// which the command's calls must be checked too.
    pub(crate) fn authorize(
        session: &Session,
        user: Rc<User>,
        command: &Command,
        args: &[&[u8]],
        now: Now,
    ) -> Result<Option<Rc<Self>>, Denial> {
        if user.is_unrestricted() {
            return Ok(None);
        }
        let permissions = Self { user, denials: Denials::of(session, now) };
        let checked = permissions.user.check(command, args, session.database().0);
        checked.inspect_err(|denial| permissions.log(denial))?;
        Ok(Some(Rc::new(permissions)))
    }

    /// Checks calls against the user's permissions.
    pub(crate) fn admit(&self, calls: &[Call]) -> Result<(), Refusal> {
        let checked = calls.iter().try_for_each(|call| self.user.check_call(call));
        checked
            .inspect_err(|denial| self.log(denial))
            .map_err(|denial| denial.refusal(&self.name()))
    }

    /// Removes the names that the user may not learn from pages of keys.
    pub(crate) fn hide_keys<'a>(&self, outcomes: &'a [Outcome]) -> Cow<'a, [Outcome]> {
        let is_page = |outcome: &Outcome| matches!(outcome, Outcome::Keys { .. });
        let mut shown = Cow::Borrowed(outcomes);
        if outcomes.iter().any(is_page) {
            for outcome in shown.to_mut() {
                if let Outcome::Keys { keys, .. } = outcome {
                    keys.retain(|(key, _)| self.user.may_name(key));
                }
            }
        }
        shown
    }

    fn log(&self, denial: &Denial) {
        let (reason, object) = denial.reason();
        self.denials.note(reason, object, self.name());
    }

    fn name(&self) -> String {
        self.denials.info.user.borrow().clone().unwrap_or_default()
    }
}

impl Denials {
    pub(crate) fn of(session: &Session, now: Now) -> Self {
        Self {
            guard: Rc::clone(&session.guard),
            info: Rc::clone(&session.info),
            hub: Rc::clone(&session.hub),
            is_in_transaction: session.transaction.is_open(),
            now,
        }
    }

    /// Records a denial: its reason, object and user.
    pub(crate) fn note(&self, reason: &'static str, object: Vec<u8>, user: String) {
        let entry = Entry {
            id: 0,
            count: 1,
            reason,
            context: if self.is_in_transaction { "multi" } else { "toplevel" },
            object,
            user,
            client: client_line(&self.info, &self.hub, self.now.instant),
            created: self.now.date,
            updated: self.now.date,
        };
        self.guard.log.borrow_mut().add(entry);
    }
}

impl User {
    /// Checks the keys and databases of a call.
    ///
    /// # Errors
    /// A key or database is denied.
    pub fn check_call(&self, call: &Call) -> Result<(), Denial> {
        self.check_operation(call.keyspace, &call.key, &call.operation)
    }

    /// Whether the user may learn a key's name: one of its patterns matches it.
    #[must_use]
    pub fn may_name(&self, key: &[u8]) -> bool {
        self.check_key(key, false, false).is_ok()
    }

    pub(crate) fn may_read(&self, keyspace: Keyspace, key: &[u8]) -> bool {
        self.check_operation(keyspace, key, &Operation::Get).is_ok()
    }

    fn check_operation(
        &self,
        keyspace: Keyspace,
        key: &[u8],
        operation: &Operation,
    ) -> Result<(), Denial> {
        match operation {
            Operation::OnShard { operation: ShardOperation::Clear { keyspaces }, .. } => {
                keyspaces.iter().try_for_each(|keyspace| self.check_keyspace(*keyspace))
            }
            // The names that it lists pass `may_name`.
            Operation::OnShard { .. } => self.check_keyspace(keyspace),
            Operation::Batch(batch) => {
                let mut checks = batch.checks.iter();
                checks.try_for_each(|check| {
                    self.check_keyspace(check.keyspace)?;
                    self.check_key(&check.key, false, false)
                })?;
                let mut parts = batch.parts.iter();
                parts.try_for_each(|part| {
                    self.check_operation(part.keyspace, &part.key, &part.operation)
                })
            }
            // The internal writes of a stream read need only read permission.
            Operation::Stream(operation) if operation.awaited_clock().is_some() => {
                self.check_operation(keyspace, key, &Operation::Get)
            }
            _ => {
                self.check_keyspace(keyspace)?;
                self.check_key(key, operation.reads_content(), operation.is_write())
            }
        }
    }

    fn check_keyspace(&self, keyspace: Keyspace) -> Result<(), Denial> {
        // Keyspace 0 is reserved for the system.
        match keyspace.0.checked_sub(1) {
            Some(number) => self.check_database(number),
            None => Err(Denial::Database(0)),
        }
    }
}
