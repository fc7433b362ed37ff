//! Permission checks on calls: every call made for a user passes here.
//!
//! Invariant: the check uses a call's actual keys, databases and operations, so no command syntax
//! can bypass it.

use std::borrow::Cow;
use std::rc::Rc;

use api::{Bytes, Call, Outcome};
use cells::Keyspace;

use crate::client_info::ClientInfo;
use crate::clock::Now;
use crate::hub::ClientHub;
use crate::hub::client_list::client_line;
use crate::refusal::Refusal;
use crate::users::{Denial, Entry, Guard, User};

/// A user with restrictions.
#[derive(Debug)]
pub(crate) struct Permissions {
    pub(crate) user: Rc<User>,
    /// The one that has allowed the command.
    pub(crate) selector: usize,
    pub(crate) denials: Denials,
}

/// The context for logging one command's denials to `ACL LOG`.
#[derive(Debug)]
pub(crate) struct Denials {
    pub(crate) guard: Rc<Guard>,
    pub(crate) info: Rc<ClientInfo>,
    pub(crate) hub: Rc<ClientHub>,
    pub(crate) is_in_transaction: bool,
    pub(crate) now: Now,
}

impl Permissions {
    /// Checks calls against the user's permissions.
    pub(crate) fn admit(&self, calls: &[Call<impl Bytes>]) -> Result<(), Refusal> {
        let checked =
            calls.iter().try_for_each(|call| self.user.selector(self.selector).check_call(call));
        checked.map_err(|denial| self.refuse(&denial))
    }

    /// Checks a change of a keyspace's settings, which bears on all its keys.
    pub(crate) fn admit_keyspace(&self, keyspace: Keyspace) -> Result<(), Refusal> {
        let checked = self.user.selector(self.selector).check_all_keys(keyspace);
        checked.map_err(|denial| self.refuse(&denial))
    }

    fn refuse(&self, denial: &Denial) -> Refusal {
        self.log(denial);
        denial.refusal(&self.name())
    }

    /// Removes the names that the user may not learn from pages of keys.
    pub(crate) fn hide_keys<'a>(
        &self,
        keyspace: Keyspace,
        outcomes: &'a [Outcome],
    ) -> Cow<'a, [Outcome]> {
        let is_page = |outcome: &Outcome| matches!(outcome, Outcome::Keys { .. });
        let mut shown = Cow::Borrowed(outcomes);
        if outcomes.iter().any(is_page) {
            for outcome in shown.to_mut() {
                if let Outcome::Keys { keys, .. } = outcome {
                    keys.retain(|(key, _)| self.user.may_name(keyspace, key));
                }
            }
        }
        shown
    }

    pub(crate) fn log(&self, denial: &Denial) {
        let (reason, object) = denial.reason();
        self.denials.note(reason, object, self.name());
    }

    fn name(&self) -> String {
        self.denials.info.user.borrow().clone().unwrap_or_default()
    }
}

impl Denials {
    /// Records a denial: its reason, object and user.
    pub(crate) fn note(&self, reason: &'static str, object: Vec<u8>, user: String) {
        *self.hub.statistics.borrow_mut().denials.entry(reason).or_default() += 1;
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
        let count_max = self.hub.settings.borrow().number("acllog-max-len");
        self.guard.log.borrow_mut().add(entry, count_max.try_into().unwrap_or(usize::MAX));
    }
}
