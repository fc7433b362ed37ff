//! The memory that a node holds for its clients: one budget for each connection, one for all.
//!
//! Whatever is kept for a connection holds a [`Charge`], which is grown before the memory is and
//! returns its bytes when dropped. A connection over its own limit is refused. When all together
//! are over theirs, the one that hoards the most is evicted, not the one that happens to ask.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::{Rc, Weak};

use api::UserTag;
use thiserror::Error;

/// A connection that holds no more than this is never evicted, nor refused for what others hold.
const SMALL_SIZE_MAX: usize = 32 * 1024;

/// The open commands of a pipeline take about this part of their connection's limit at most.
const PIPELINE_DIVISOR: usize = 16;

/// The limits of a [`MemoryBudget`], in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimits {
    /// For one connection.
    pub client: usize,
    /// For all connections of the node.
    pub all: usize,
}

/// Why a charge was refused. It is as large as before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum OverBudget {
    /// The connection has not logged in.
    #[error("the connection holds too much memory before authenticating")]
    Anonymous,
    /// The connection would be over its own limit.
    #[error("the connection would hold more memory than client_memory_max")]
    Client,
    /// The node is at its limit, and this connection holds the most.
    #[error(
        "clients hold more memory than all_clients_memory_max, and this connection holds the most"
    )]
    All,
}

/// What all connections of a node hold.
#[derive(Debug)]
pub struct MemoryBudget {
    limits: MemoryLimits,
    size: Cell<usize>,
    /// What evicted connections still hold. They free it when their tasks run next.
    evicted_size: Cell<usize>,
    evicted_count: Cell<u64>,
    /// All bytes ever charged: the clock by which the age of a holding is measured.
    charged: Cell<u64>,
    holders: RefCell<BTreeMap<u64, Weak<Holder>>>,
    last_id: Cell<u64>,
}

/// The budget of one connection. The default has no limit, and counts nothing.
#[derive(Clone, Debug, Default)]
pub struct Account(Option<Rc<Holder>>);

struct Holder {
    budget: Rc<MemoryBudget>,
    id: u64,
    /// The last user that has logged in.
    user: RefCell<Option<Rc<str>>>,
    user_tag: Cell<UserTag>,
    limit: Cell<usize>,
    size: Cell<usize>,
    /// The budget's clock when the connection was last small.
    since: Cell<u64>,
    is_evicted: Cell<bool>,
    is_spared: Cell<bool>,
    on_evicted: Box<dyn Fn()>,
}

/// Bytes that count against a connection, against its node, or both, until this is dropped.
#[derive(Debug, Default)]
pub struct Charge {
    holder: Option<Rc<Holder>>,
    budget: Option<Rc<MemoryBudget>>,
    size: usize,
}

impl Default for MemoryLimits {
    fn default() -> Self {
        Self { client: 256 << 20, all: 512 << 20 }
    }
}

impl Default for MemoryBudget {
    fn default() -> Self {
        Self::new(MemoryLimits::default())
    }
}

impl MemoryBudget {
    /// Creates a budget of which nothing is used.
    #[must_use]
    pub fn new(limits: MemoryLimits) -> Self {
        Self {
            limits,
            size: Cell::new(0),
            evicted_size: Cell::new(0),
            evicted_count: Cell::new(0),
            charged: Cell::new(0),
            holders: RefCell::default(),
            last_id: Cell::new(0),
        }
    }

    /// Opens the account of a connection, which may hold `anonymous_max` bytes until its login.
    /// `on_evicted` must only wake the task that closes the connection.
    pub fn open(self: &Rc<Self>, anonymous_max: usize, on_evicted: impl Fn() + 'static) -> Account {
        self.last_id.update(|id| id + 1);
        let holder = Rc::new(Holder {
            budget: Rc::clone(self),
            id: self.last_id.get(),
            user: RefCell::default(),
            user_tag: Cell::default(),
            limit: Cell::new(anonymous_max),
            size: Cell::new(0),
            since: Cell::new(0),
            is_evicted: Cell::new(false),
            is_spared: Cell::new(false),
            on_evicted: Box::new(on_evicted),
        });
        self.holders.borrow_mut().insert(holder.id, Rc::downgrade(&holder));
        Account(Some(holder))
    }

    /// Opens an account for commands that another node has forwarded. It has the limit of a
    /// connection, and counts with those of the same user here.
    pub fn open_for(self: &Rc<Self>, user: UserTag) -> Account {
        let account = self.open(0, || {});
        account.0.iter().for_each(|holder| holder.log_in(Rc::default(), user));
        account
    }

    /// Counts memory that connections share; each of them takes [`Account::share`] for it too.
    pub(crate) fn hold(self: &Rc<Self>, size: usize) -> Charge {
        let mut charge = Charge { holder: None, budget: Some(Rc::clone(self)), size: 0 };
        charge.set(size);
        charge
    }

    /// The bytes held for all connections.
    #[must_use]
    pub fn size(&self) -> usize {
        self.size.get()
    }

    /// All bytes that were ever charged, whether or not they are still held.
    #[must_use]
    pub fn charged_size(&self) -> u64 {
        self.charged.get()
    }

    /// How many connections were evicted.
    #[must_use]
    pub fn evicted_count(&self) -> u64 {
        self.evicted_count.get()
    }

    /// Evicts connections until `more` bytes fit; fails if `asking` is the one that should go.
    fn make_room(&self, asking: &Holder, more: usize) -> Result<(), OverBudget> {
        let (wanted, limit) = (self.size.get() + more, self.limits.all);
        // Evicted memory is counted as free before it is, but not without bound.
        if wanted > limit.saturating_add(limit / 2) && asking.size.get() + more > SMALL_SIZE_MAX {
            return Err(OverBudget::All);
        }
        while wanted.saturating_sub(self.evicted_size.get()) > limit
            && let Some(victim) = self.victim(asking, more)
        {
            if victim.id == asking.id {
                return Err(OverBudget::All);
            }
            victim.is_evicted.set(true);
            self.evicted_size.update(|size| size + victim.size.get());
            self.evicted_count.update(|count| count + 1);
            (victim.on_evicted)();
        }
        Ok(())
    }

    /// Of the user who holds the most, the connection with the most bytes times age. By size alone,
    /// many idle connections could have one that is sending a large value evicted in their place.
    fn victim(&self, asking: &Holder, more: usize) -> Option<Rc<Holder>> {
        let size_of = |one: &Holder| one.size.get() + if one.id == asking.id { more } else { 0 };
        let mut large: Vec<_> = self.holders.borrow().values().filter_map(Weak::upgrade).collect();
        large.retain(|one| {
            !one.is_evicted.get() && !one.is_spared.get() && size_of(one) > SMALL_SIZE_MAX
        });
        let mut by_user: BTreeMap<Option<UserTag>, usize> = BTreeMap::new();
        for one in &large {
            *by_user.entry(one.owner()).or_default() += size_of(one);
        }
        let (user, _) = by_user.into_iter().max_by_key(|(_, size)| *size)?;
        large.retain(|one| one.owner() == user);
        large.into_iter().max_by_key(|one| {
            let age = (self.charged.get() - one.since.get()).clamp(1, self.limits.all as u64);
            size_of(one) as u128 * u128::from(age)
        })
    }
}

impl Account {
    /// `CLIENT NO-EVICT`: others make room in its place. Its own limit holds.
    pub(crate) fn spare(&self, is_spared: bool) {
        self.0.iter().for_each(|holder| holder.is_spared.set(is_spared));
    }

    /// Raises the limit to that of a user's connection. It stays so after a logout.
    pub fn log_in(&self, user: &str) {
        self.0.iter().for_each(|holder| holder.log_in(user.into(), UserTag::of(user)));
    }

    /// The user that logged in last; empty if none has.
    #[must_use]
    pub fn user(&self) -> Rc<str> {
        self.0.as_ref().and_then(|holder| holder.user.borrow().clone()).unwrap_or_default()
    }

    /// The tag of that user.
    #[must_use]
    #[inline]
    pub fn user_tag(&self) -> UserTag {
        self.0.as_ref().map(|holder| holder.user_tag.get()).unwrap_or_default()
    }

    /// Returns an empty charge for memory of this connection alone.
    #[must_use]
    pub fn charge(&self) -> Charge {
        let budget = self.0.as_ref().map(|holder| Rc::clone(&holder.budget));
        Charge { holder: self.0.clone(), budget, size: 0 }
    }

    /// Returns an empty charge for memory that the node has counted once for many connections.
    #[must_use]
    pub fn share(&self) -> Charge {
        Charge { holder: self.0.clone(), budget: None, size: 0 }
    }

    /// Whether the connection must be closed, and all that it holds dropped.
    #[must_use]
    pub fn is_evicted(&self) -> bool {
        self.0.as_ref().is_some_and(|holder| holder.is_evicted.get())
    }

    /// The bytes held for the connection.
    #[must_use]
    pub fn size(&self) -> usize {
        self.0.as_ref().map_or(0, |holder| holder.size.get())
    }
}

impl Charge {
    /// Changes the size. Shrinking never fails.
    ///
    /// # Errors
    /// The bytes are over a limit, and must not be allocated.
    #[inline]
    pub fn resize(&mut self, size: usize) -> Result<(), OverBudget> {
        if size == self.size {
            return Ok(());
        }
        if let Some(holder) = self.holder.as_ref().filter(|_| size > self.size) {
            holder.admit(size - self.size, self.budget.is_some())?;
        }
        self.set(size);
        Ok(())
    }

    /// Adds bytes.
    ///
    /// # Errors
    /// As [`Self::resize`].
    pub fn grow(&mut self, more: usize) -> Result<(), OverBudget> {
        self.resize(self.size.saturating_add(more))
    }

    /// Returns bytes.
    pub fn shrink(&mut self, less: usize) {
        self.set(self.size.checked_sub(less).expect("no more is returned than was charged"));
    }

    /// Whether the connection holds so little that it may start a command before the earlier ones
    /// have ended. Beyond that a pipeline waits, long before any of its commands would be refused.
    #[must_use]
    #[inline]
    pub fn has_room_to_spare(&self) -> bool {
        self.holder.as_ref().is_none_or(|it| it.size.get() <= it.limit.get() / PIPELINE_DIVISOR)
    }

    /// The bytes that are charged.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Changes the size whatever the limits are, for memory that exists and cannot be given up.
    /// Later charges find that much less room.
    pub fn set(&mut self, size: usize) {
        let before = std::mem::replace(&mut self.size, size);
        let adjust = |total: &Cell<usize>| total.set(total.get() - before + size);
        if let Some(budget) = &self.budget {
            adjust(&budget.size);
            budget.charged.update(|charged| charged + size.saturating_sub(before) as u64);
        }
        if let Some(holder) = &self.holder {
            adjust(&holder.size);
            if holder.is_evicted.get() {
                adjust(&holder.budget.evicted_size);
            }
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Holder {
    fn log_in(&self, user: Rc<str>, tag: UserTag) {
        self.user.replace(Some(user));
        self.user_tag.set(tag);
        self.limit.set(self.budget.limits.client);
    }

    /// `None` before a login.
    fn owner(&self) -> Option<UserTag> {
        self.user.borrow().is_some().then(|| self.user_tag.get())
    }

    fn admit(&self, more: usize, is_new_memory: bool) -> Result<(), OverBudget> {
        if self.is_evicted.get() {
            return Err(OverBudget::All);
        }
        if self.size.get().saturating_add(more) > self.limit.get() {
            let is_known = self.user.borrow().is_some();
            return Err(if is_known { OverBudget::Client } else { OverBudget::Anonymous });
        }
        if self.size.get() <= SMALL_SIZE_MAX {
            self.since.set(self.budget.charged.get());
        }
        let more = if is_new_memory { more } else { 0 };
        let fits = self.budget.size.get() + more <= self.budget.limits.all;
        if fits { Ok(()) } else { self.budget.make_room(self, more) }
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.budget.holders.borrow_mut().remove(&self.id);
    }
}

impl fmt::Debug for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Holder").field("size", &self.size.get()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1 << 20;

    fn budget() -> Rc<MemoryBudget> {
        Rc::new(MemoryBudget::new(MemoryLimits { client: 10 * MB, all: 20 * MB }))
    }

    fn holding(budget: &Rc<MemoryBudget>, user: &str, size: usize) -> (Account, Charge) {
        let account = budget.open(0, || {});
        account.log_in(user);
        let mut charge = account.charge();
        charge.resize(size).unwrap();
        (account, charge)
    }

    #[test]
    fn a_connection_has_one_limit_for_all_it_holds_and_a_lower_one_before_its_login() {
        let budget = budget();
        let account = budget.open(1_000, || {});
        let (mut one, mut other) = (account.charge(), account.share());
        assert_eq!(one.resize(1_001), Err(OverBudget::Anonymous));
        account.log_in("ann");
        assert_eq!((one.resize(6 * MB), other.resize(5 * MB)), (Ok(()), Err(OverBudget::Client)));
        assert_eq!(other.resize(4 * MB), Ok(()));
        assert_eq!((account.size(), budget.size()), (10 * MB, 6 * MB));
        drop((one, other, account));
        assert_eq!((budget.size(), budget.holders.borrow().len()), (0, 0));
    }

    #[test]
    fn those_that_hoard_make_room_for_a_larger_request_of_the_same_user() {
        let budget = budget();
        let mut idle: Vec<_> = (0..20).map(|_| holding(&budget, "ann", MB)).collect();
        let (sender, _request) = holding(&budget, "ann", 4 * MB);
        assert_eq!(budget.evicted_count(), 4);
        for _ in 0..3 {
            idle.retain(|(account, _)| !account.is_evicted());
            idle.push(holding(&budget, "ann", MB / 4));
        }
        assert!(!sender.is_evicted());
    }

    #[test]
    fn a_user_with_many_connections_evicts_none_of_a_user_who_holds_less() {
        let budget = budget();
        let (subscriber, _held) = holding(&budget, "ann", 8 * MB);
        let mut greedy = Vec::new();
        for _ in 0..200 {
            greedy.push(holding(&budget, "bob", MB / 2));
            greedy.retain(|(account, _)| !account.is_evicted());
            assert!(budget.size() <= 20 * MB);
        }
        assert!(!subscriber.is_evicted());
    }

    #[test]
    fn forwarded_commands_count_with_the_connections_of_their_user() {
        let budget = budget();
        let (other, _held) = holding(&budget, "ann", 9 * MB);
        let (own, _held) = holding(&budget, "bob", 8 * MB);
        let mut forwarded = budget.open_for(UserTag::of("bob")).charge();
        assert_eq!(forwarded.resize(11 * MB), Err(OverBudget::Client));
        assert_eq!(forwarded.resize(4 * MB), Ok(()));
        assert!(own.is_evicted() && !other.is_evicted());
    }

    #[test]
    fn memory_that_evicted_connections_do_not_free_is_bounded_and_small_ones_go_on() {
        let budget = budget();
        let stuck: Vec<_> = (0..30).map(|_| holding(&budget, "ann", MB)).collect();
        let (_, mut charge) = holding(&budget, "ann", SMALL_SIZE_MAX);
        assert_eq!(charge.resize(MB), Err(OverBudget::All));
        drop(stuck);
        assert_eq!((charge.resize(MB), budget.evicted_size.get()), (Ok(()), 0));
    }
}
