//! Access control: the cluster's users and their permissions.
//!
//! Invariants: a command is checked before it is executed or queued, and again when a transaction
//! executes it. Every call that it makes is checked too. Permissions are looked up each time, so a
//! change applies to the next command, push message or retry of a blocked command. Only password
//! hashes are kept here; the driver computes and compares them.

mod checks;
mod log;
mod narrowing;
mod rules;
mod user;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::refusal::Refusal;
pub use checks::{AccessRequest, Denial};
pub(crate) use log::{Entry, Log};
pub use narrowing::is_restriction;
pub use rules::{RuleError, join_selectors};
pub use user::{Selector, User};

/// The user of unauthenticated connections.
pub const DEFAULT_USER: &str = "default";
/// Why a node with [`Users::unknown`] refuses everybody.
pub const USERS_UNKNOWN: &str =
    "this node accepts no logins until its peers have sent it the cluster's users and settings";
/// Longest name of a user, in bytes.
const NAME_SIZE_MAX: usize = 256;

/// Every user by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Users(BTreeMap<String, Rc<User>>);

impl Users {
    /// Only the default user, who may do everything without a password.
    #[must_use]
    pub fn open() -> Self {
        Self(BTreeMap::from([(DEFAULT_USER.to_owned(), Rc::new(User::unrestricted()))]))
    }

    /// Nobody: the node does not know who the cluster's users are.
    #[must_use]
    pub const fn unknown() -> Self {
        Self(BTreeMap::new())
    }

    /// Collects `users`, adding `default` unless they include a default user.
    #[must_use]
    pub fn new(users: impl IntoIterator<Item = (String, User)>, default: User) -> Self {
        let mut all = BTreeMap::from([(DEFAULT_USER.to_owned(), Rc::new(default))]);
        all.extend(users.into_iter().map(|(name, user)| (name, Rc::new(user))));
        Self(all)
    }

    /// Finds a user.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Rc<User>> {
        self.0.get(name)
    }

    /// Every user, by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &User)> {
        self.0.iter().map(|(name, user)| (name.as_str(), &**user))
    }
}

/// The answer to every login and command while the users are unknown. Libraries try again.
pub(crate) fn users_unknown() -> Refusal {
    Refusal::owned(format!("LOADING {USERS_UNKNOWN}"))
}

/// Whether `name` is a valid user name.
pub(crate) fn is_name(name: &str) -> bool {
    let is_fit = |symbol: char| !symbol.is_whitespace() && !symbol.is_control();
    !name.is_empty() && name.len() <= NAME_SIZE_MAX && name.chars().all(is_fit)
}

/// A node's access control state: the current users and the `ACL LOG`.
#[derive(Debug)]
pub struct Guard {
    users: RefCell<Rc<Users>>,
    pub(crate) log: RefCell<Log>,
}

impl Default for Guard {
    fn default() -> Self {
        Self::new(Users::open())
    }
}

impl Guard {
    /// Starts with `users` and an empty log.
    #[must_use]
    pub fn new(users: Users) -> Self {
        Self { users: RefCell::new(Rc::new(users)), log: RefCell::default() }
    }

    /// Replaces the users, effective from each connection's next command.
    pub fn set(&self, users: Users) {
        *self.users.borrow_mut() = Rc::new(users);
    }

    /// Whether the users are [`Users::unknown`].
    #[must_use]
    pub fn admits_nobody(&self) -> bool {
        self.users.borrow().0.is_empty()
    }

    /// Returns whether there is a user of that name.
    pub(crate) fn knows(&self, name: &[u8]) -> bool {
        std::str::from_utf8(name).is_ok_and(|name| self.users.borrow().get(name).is_some())
    }

    /// The current users.
    #[must_use]
    pub fn users(&self) -> Rc<Users> {
        Rc::clone(&self.users.borrow())
    }

    /// The user of a connection that has not authenticated.
    #[must_use]
    pub fn anonymous_user(&self) -> Option<String> {
        let users = self.users.borrow();
        let default = users.get(DEFAULT_USER)?;
        default.needs_no_password().then(|| DEFAULT_USER.to_owned())
    }

    /// Finds an enabled user.
    #[must_use]
    pub fn active(&self, name: &str) -> Option<Rc<User>> {
        self.users.borrow().get(name).filter(|user| user.is_on()).cloned()
    }
}
