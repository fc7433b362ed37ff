//! The bounded counter: never below zero, because each datacenter spends only its own rights.
//!
//! ```text
//! generation   family | the dot that created it          no payload; makes the key exist
//! account      family | that dot | name of a datacenter  added, taken, given, received
//! ```
//!
//! Totals are varints. Given and received are each a count, then pairs of a name and a total.
//!
//! A deletion removes generations and leaves accounts, which count for nothing without theirs: a
//! removed account would forget its takes, and a late version of it could revive the key.
//!
//! The caller guarantees that an account is written by one node at a time, which has all of its
//! acknowledged versions, and that no result is used before it is acknowledged. Decision 0046.

mod account;

use causality::{Actor, Dot, Dots, Millis};
use codec::{Coded, coded_struct};
use sorted::VecMap;

use super::{Draft, TypeError};
use crate::{Family, ReadCells, ReadControl};
pub use account::Account;
use account::{clamp, raise};

/// The size of a generation's dot in a column.
const BIRTH_SIZE: usize = 16;

/// The largest value, and the largest total of gifts between two datacenters.
const AMOUNT_MAX: u64 = i64::MAX.unsigned_abs();

/// One creation of a key. Datacenters that create it concurrently make one each, and all count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GenerationId {
    /// The dot that created it.
    pub birth: Dot,
    /// When it expires, together with every version of its accounts.
    pub expiry: Option<Millis>,
}
coded_struct!(GenerationId { birth, expiry });

/// A generation with its accounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Generation {
    /// Which one it is.
    pub id: GenerationId,
    /// The accounts, by datacenter.
    pub accounts: VecMap<String, Account>,
}

/// A bounded counter as one replica knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bounded {
    /// The live generations; the one that expires first comes first.
    pub generations: Vec<Generation>,
}

/// The result of a gift.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gift {
    /// All that was ever given to the receiver.
    pub given: u64,
    /// The giver's debt.
    pub debt: u64,
}

impl Gift {
    /// The total that the receiver may count: the debt may stem from a gift that was never covered.
    #[must_use]
    pub const fn total(self) -> u64 {
        self.given.saturating_sub(self.debt)
    }
}

impl GenerationId {
    /// The column of a datacenter's account.
    #[must_use]
    pub fn account_column(self, datacenter: &str) -> Vec<u8> {
        [&birth_column(Family::Account, self.birth), datacenter.as_bytes()].concat()
    }

    fn write(
        self,
        cells: &mut impl ReadCells,
        (datacenter, account): (&str, &Account),
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        let column = self.account_column(datacenter);
        draft.overwrite(cells, column, account.to_bytes(), self.expiry).map(drop)
    }
}

impl Generation {
    /// The rights of a datacenter by its own account, which is all that it may rely on.
    #[must_use]
    pub fn rights(&self, datacenter: &str) -> u64 {
        self.accounts.get(datacenter).map_or(0, Account::rights)
    }

    /// The rights that a datacenter seems to have from afar. Its account may be older here than
    /// those of the datacenters that it has given to.
    #[must_use]
    pub fn apparent_rights(&self, datacenter: &str) -> u64 {
        self.units(datacenter, |_| false)
    }

    /// What one datacenter has given to another, which has not received it yet.
    #[must_use]
    pub fn open_gift(&self, from: &str, to: &str) -> u64 {
        let Some(giver) = self.accounts.get(from) else { return 0 };
        let gift = Gift { given: giver.given_to(to), debt: giver.debt() };
        gift.total().saturating_sub(self.received(from, to))
    }

    /// A datacenter's rights, and its open gifts to those for which `counts` holds.
    fn units(&self, datacenter: &str, counts: impl Fn(&str) -> bool) -> u64 {
        let Some(account) = self.accounts.get(datacenter) else { return 0 };
        let received = self.accounts.values().map(|other| other.received_from(datacenter));
        let lost = account.given.iter().filter(|(to, _)| !counts(to));
        let lost = lost.map(|(to, given)| given.saturating_sub(self.received(datacenter, to)));
        clamp(account.before_gifts() - received.chain(lost).map(i128::from).sum::<i128>())
    }

    fn received(&self, from: &str, to: &str) -> u64 {
        self.accounts.get(to).map_or(0, |receiver| receiver.received_from(from))
    }

    fn account(&mut self, datacenter: &str) -> &mut Account {
        if !self.accounts.contains_key(datacenter) {
            self.accounts.insert(datacenter.to_owned(), Account::default());
        }
        self.accounts.get_mut(datacenter).expect("it was just inserted")
    }
}

impl Bounded {
    /// Reads the live generations and their accounts.
    ///
    /// # Errors
    /// Reading failed, or `Malformed` cells.
    pub fn read(cells: &mut impl ReadCells) -> Result<Self, TypeError> {
        let mut generations = Vec::new();
        for id in generation_ids(cells)? {
            let mut accounts = VecMap::new();
            cells.scan_prefix(&id.account_column(""), |name, cell| {
                let name = str::from_utf8(name).map_err(|_| TypeError::Malformed(Family::Account));
                accounts.insert(name?.to_owned(), Account::of(cell)?);
                Ok(ReadControl::Continue)
            })?;
            generations.push(Generation { id, accounts });
        }
        Ok(Self { generations })
    }

    /// Whether the key exists.
    #[must_use]
    pub const fn exists(&self) -> bool {
        !self.generations.is_empty()
    }

    /// The units in, and on the way between, the datacenters for which `counts` holds.
    #[must_use]
    pub fn value(&self, counts: impl Fn(&str) -> bool) -> u64 {
        self.sum(|generation| {
            let counted = generation.accounts.keys().filter(|name| counts(name));
            clamp(counted.map(|name| i128::from(generation.units(name, &counts))).sum())
        })
    }

    /// The units that a datacenter may take.
    #[must_use]
    pub fn rights(&self, datacenter: &str) -> u64 {
        self.sum(|generation| generation.rights(datacenter))
    }

    /// Adds up an amount over the generations; the sum is at most `i64::MAX`.
    #[must_use]
    pub fn sum(&self, amount: impl Fn(&Generation) -> u64) -> u64 {
        clamp(self.generations.iter().map(amount).map(i128::from).sum())
    }

    /// Adds units to a datacenter's account, in the generation that lasts longest. If the key does
    /// not exist, it is created as generation `new`.
    ///
    /// # Errors
    /// Reading failed, or the value or the total would `Overflow`.
    pub fn add(
        &mut self,
        cells: &mut impl ReadCells,
        (datacenter, amount): (&str, u64),
        new: GenerationId,
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        if amount > AMOUNT_MAX - self.value(|_| true) {
            return Err(TypeError::Overflow);
        }
        if !self.exists() {
            let column = birth_column(Family::Generation, new.birth);
            draft.insert(column, Dots::new(), Vec::new(), new.expiry);
            self.generations.push(Generation { id: new, accounts: VecMap::new() });
        }
        let Some(generation) = self.generations.last_mut().filter(|_| amount > 0) else {
            return Ok(());
        };
        let (id, account) = (generation.id, generation.account(datacenter));
        account.added = account.added.checked_add(amount).ok_or(TypeError::Overflow)?;
        id.write(cells, (datacenter, account), draft)
    }

    /// Takes units from a datacenter's rights, all or none; returns whether it had enough.
    ///
    /// # Errors
    /// Reading failed, or the total would `Overflow`.
    pub fn take(
        &mut self,
        cells: &mut impl ReadCells,
        (datacenter, amount): (&str, u64),
        draft: &mut Draft,
    ) -> Result<bool, TypeError> {
        if !self.exists() || self.rights(datacenter) < amount {
            return Ok(false);
        }
        let mut left = amount;
        for generation in &mut self.generations {
            let part = left.min(generation.rights(datacenter));
            if part > 0 {
                let (id, account) = (generation.id, generation.account(datacenter));
                account.taken = account.taken.checked_add(part).ok_or(TypeError::Overflow)?;
                id.write(cells, (datacenter, account), draft)?;
                left -= part;
            }
        }
        Ok(true)
    }

    /// Gives up to `amount` of a datacenter's rights to another; `None` if the generation is not
    /// live here.
    ///
    /// # Errors
    /// Reading failed.
    pub fn give(
        &mut self,
        cells: &mut impl ReadCells,
        id: GenerationId,
        (from, to): (&str, &str),
        amount: u64,
        draft: &mut Draft,
    ) -> Result<Option<Gift>, TypeError> {
        let Some(generation) = self.generations.iter_mut().find(|one| one.id == id) else {
            return Ok(None);
        };
        let account = generation.account(from);
        let given = account.given_to(to).saturating_add(amount.min(account.rights()));
        if given > account.given_to(to) {
            raise(&mut account.given, to.to_owned(), given.min(AMOUNT_MAX));
            id.write(cells, (from, account), draft)?;
        }
        Ok(Some(Gift { given: account.given_to(to), debt: account.debt() }))
    }
}

/// Raises what a datacenter has received from another to the [`Gift::total`] that the giver has
/// answered. The generation need not have arrived here yet.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn receive(
    cells: &mut impl ReadCells,
    id: GenerationId,
    (from, to): (&str, &str),
    total: u64,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let mut account = cells.read(&id.account_column(to), Account::of)??;
    if total <= account.received_from(from) {
        return Ok(());
    }
    raise(&mut account.received, from.to_owned(), total);
    id.write(cells, (to, &account), draft)
}

/// Returns the datacenter's name in the subkey of an account.
#[must_use]
pub fn datacenter_of(subkey: &[u8]) -> &[u8] {
    subkey.get(BIRTH_SIZE..).unwrap_or_default()
}

/// Returns when the last generation expires, if all do.
pub(super) fn expiry(cells: &mut impl ReadCells) -> Result<Option<Millis>, TypeError> {
    Ok(generation_ids(cells)?.last().and_then(|id| id.expiry))
}

/// Finds the generations that have accounts here but are not live, and removes the accounts for
/// whose generation and datacenter `is_settled` holds. Returns the generations of the others.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn sweep(
    stored: &mut impl ReadCells,
    is_settled: impl Fn(Dot, &[u8]) -> bool,
    draft: &mut Draft,
) -> Result<Vec<Dot>, TypeError> {
    let (live, mut kept) = (generation_ids(stored)?, Vec::new());
    stored.scan_prefix(&[Family::Account as u8], |subkey, cell| {
        let birth = read_birth(subkey.get(..BIRTH_SIZE).unwrap_or_default(), Family::Account)?;
        let is_dead = live.iter().all(|id| id.birth != birth);
        if is_dead && is_settled(birth, datacenter_of(subkey)) {
            draft.remove(Family::Account.column(subkey), cell.dots());
        } else if is_dead {
            kept.push(birth);
        }
        Ok(ReadControl::Continue)
    })?;
    kept.dedup();
    Ok(kept)
}

/// The live generations, in the order in which they expire.
fn generation_ids(cells: &mut impl ReadCells) -> Result<Vec<GenerationId>, TypeError> {
    let mut ids = Vec::new();
    cells.scan_prefix(&[Family::Generation as u8], |subkey, cell| {
        let expiry = cell.winner().and_then(|version| version.expiry);
        ids.push(GenerationId { birth: read_birth(subkey, Family::Generation)?, expiry });
        Ok(ReadControl::Continue)
    })?;
    ids.sort_unstable_by_key(|id| (id.expiry.is_none(), id.expiry, id.birth));
    Ok(ids)
}

fn birth_column(family: Family, birth: Dot) -> Vec<u8> {
    family.column([birth.actor.bits(), birth.counter].map(u64::to_be_bytes).as_flattened())
}

fn read_birth(bytes: &[u8], family: Family) -> Result<Dot, TypeError> {
    let ([actor, counter], []) = bytes.as_chunks() else {
        return Err(TypeError::Malformed(family));
    };
    Ok(Dot::new(Actor::from_bits(u64::from_be_bytes(*actor)), u64::from_be_bytes(*counter)))
}
