//! Scripts and function libraries, stored as ordinary data in the system keyspace.
//!
//! ```text
//! key `scripts`:             a map of sha1 -> text
//! key `{scripts}loaded`:     a map of sha1 -> entry, for what `SCRIPT LOAD` brought
//! key `{scripts}evaluated`:  a map of sha1 -> entry, for what only `EVAL` brought
//! key `functions`:           a map of library -> its functions and text
//! entry := number, size, user
//! ```
//!
//! The three keys of scripts share a shard. A text is written after its entry and removed before
//! it, so no failure leaves one uncounted. Sizes are summed from the entries whenever a script is
//! added: a counter would drift when two datacenters add or evict the same script.

use api::{Call, CallError, CallOrder, Level, Operation, Outcome};
use cells::{KeyAddress, Keyspace};
use codec::{Coded, coded_struct};
use lua::Sha;
use sorted::VecMap;

use super::world::World;
use crate::refusal::Refusal;

pub(crate) const SCRIPTS: &[u8] = b"scripts";
const LOADED: &[u8] = b"{scripts}loaded";
const EVALUATED: &[u8] = b"{scripts}evaluated";
pub(crate) const FUNCTIONS: &[u8] = b"functions";

const MIB: usize = 1024 * 1024;

/// The limits on loaded scripts, for one user and for all.
const LOADED_BY_USER_SIZE_MAX: usize = 16 * MIB;
const LOADED_SIZE_MAX: usize = 48 * MIB;

/// The limit on evaluated scripts. A single one that is larger than a quarter is not stored.
const EVALUATED_SIZE_MAX: usize = 16 * MIB;

/// The least that a script counts for, which bounds the number of entries.
const LOADED_SIZE_MIN: usize = 4 * 1024;
const EVALUATED_SIZE_MIN: usize = 32 * 1024;

/// Synchronous access to the maps, on the executing node.
pub(crate) struct ScriptStore<'a> {
    world: &'a mut dyn World,
}

/// Pairs of field and value.
type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// Who has brought a script, and what it counts for.
struct Entry {
    /// Higher than that of the entries before it.
    number: u64,
    size: usize,
    user: String,
}
coded_struct!(Entry { number, size, user });

impl<'a> ScriptStore<'a> {
    pub(super) fn new(world: &'a mut dyn World) -> Self {
        Self { world }
    }

    pub(super) fn script(&mut self, name: &[u8]) -> Result<Option<Vec<u8>>, CallError> {
        self.get(SCRIPTS, name)
    }

    /// A quick look; false says nothing.
    pub(super) fn surely_has(&mut self, sha: &Sha) -> bool {
        self.world.has_field(KeyAddress { keyspace: Keyspace::OWN, key: SCRIPTS }, sha.as_bytes())
    }

    /// Reads the entries, which are much smaller than the texts.
    pub(crate) fn are_stored(&mut self, names: Vec<Vec<u8>>) -> Result<Vec<bool>, CallError> {
        let mut found = vec![false; names.len()];
        for (key, fields) in [(LOADED, names.clone()), (EVALUATED, names)] {
            if let Outcome::Optionals(entries) = self.run(key, Operation::MapGet { fields })? {
                found.iter_mut().zip(entries).for_each(|(found, entry)| *found |= entry.is_some());
            }
        }
        Ok(found)
    }

    /// Stores a script until `SCRIPT FLUSH`, if there is room.
    pub(super) fn load(&mut self, user: &str, sha: &Sha, text: &[u8]) -> Result<(), Refusal> {
        let name = sha.as_bytes();
        if self.get(LOADED, name)?.is_none() {
            let mut entries = self.entries(LOADED)?;
            let entry = next_entry(&entries, user, text.len().max(LOADED_SIZE_MIN));
            let bytes = entry.to_bytes();
            entries.push((name.to_vec(), entry));
            let sizes = sizes_by_user(&entries);
            if sizes[user] > LOADED_BY_USER_SIZE_MAX || total(&sizes) > LOADED_SIZE_MAX {
                return Err(Refusal::text(
                    "OOM loaded scripts are limited to 16 MiB per user and 48 MiB in total; SCRIPT \
                     FLUSH frees space",
                ));
            }
            self.set(LOADED, name, bytes)?;
        }
        self.set(SCRIPTS, name, text.to_vec())?;
        Ok(self.remove(EVALUATED, name)?)
    }

    /// Stores a script that `EVAL` has brought. To make room it evicts the oldest scripts of the
    /// user who has most, so a user who never repeats a script does not displace those of others.
    pub(super) fn keep(&mut self, user: &str, sha: &Sha, text: &[u8]) -> Result<(), CallError> {
        if text.len() > EVALUATED_SIZE_MAX / 4 {
            return Ok(());
        }
        let name = sha.as_bytes();
        let mut entries = self.entries(EVALUATED)?;
        entries.retain(|(other, _)| other != name);
        let entry = next_entry(&entries, user, text.len().max(EVALUATED_SIZE_MIN));
        let mut sizes = sizes_by_user(&entries);
        *sizes.entry(user).or_default() += entry.size;
        let (mut size, mut evicted) = (total(&sizes), Vec::new());
        let mut left: Vec<_> = entries.iter().collect();
        while size > EVALUATED_SIZE_MAX {
            let rank = |entry: &Entry| (sizes[entry.user.as_str()], u64::MAX - entry.number);
            let Some(index) = (0..left.len()).max_by_key(|index| rank(&left[*index].1)) else {
                break;
            };
            let (name, entry) = left.swap_remove(index);
            sizes.entry(&entry.user).and_modify(|size| *size -= entry.size);
            size -= entry.size;
            evicted.push(&name[..]);
        }
        self.evict(&evicted)?;
        self.set(EVALUATED, name, entry.to_bytes())?;
        self.set(SCRIPTS, name, text.to_vec())
    }

    /// Removes evaluated scripts, but not the text of one that another datacenter has loaded.
    fn evict(&mut self, names: &[&[u8]]) -> Result<(), CallError> {
        for name in names {
            if self.get(LOADED, name)?.is_none() {
                self.remove(SCRIPTS, name)?;
            }
            self.remove(EVALUATED, name)?;
        }
        Ok(())
    }

    pub(crate) fn clear_scripts(&mut self) -> Result<(), CallError> {
        let mut keys = [SCRIPTS, LOADED, EVALUATED].into_iter();
        keys.try_for_each(|key| self.run(key, Operation::Delete).map(|_| ()))
    }

    /// A number that changes with the libraries.
    pub(super) fn libraries_version(&mut self) -> Result<i64, CallError> {
        let outcome = self.run(FUNCTIONS, Operation::Version)?;
        Ok(if let Outcome::Integer(version) = outcome { version } else { 0 })
    }

    pub(super) fn libraries(&mut self) -> Result<Pairs, CallError> {
        self.all(FUNCTIONS)
    }

    pub(super) fn set_libraries(&mut self, fields: Pairs) -> Result<(), CallError> {
        self.run(FUNCTIONS, Operation::MapSet { fields }).map(|_| ())
    }

    pub(crate) fn remove_library(&mut self, name: &[u8]) -> Result<(), CallError> {
        self.remove(FUNCTIONS, name)
    }

    pub(crate) fn clear_libraries(&mut self) -> Result<(), CallError> {
        self.run(FUNCTIONS, Operation::Delete).map(|_| ())
    }

    fn entries(&mut self, key: &[u8]) -> Result<Vec<(Vec<u8>, Entry)>, CallError> {
        let all = self.all(key)?.into_iter();
        Ok(all.filter_map(|(name, bytes)| Some((name, Entry::from_bytes(&bytes).ok()?))).collect())
    }

    fn all(&mut self, key: &[u8]) -> Result<Pairs, CallError> {
        let outcome = self.run(key, Operation::MapAll)?;
        Ok(if let Outcome::Pairs(pairs) = outcome { pairs } else { Vec::new() })
    }

    fn get(&mut self, key: &[u8], name: &[u8]) -> Result<Option<Vec<u8>>, CallError> {
        let outcome = self.run(key, Operation::MapGet { fields: vec![name.to_vec()] })?;
        Ok(if let Outcome::Optionals(mut values) = outcome { values.pop().flatten() } else { None })
    }

    fn set(&mut self, key: &[u8], name: &[u8], value: Vec<u8>) -> Result<(), CallError> {
        self.run(key, Operation::MapSet { fields: vec![(name.to_vec(), value)] }).map(|_| ())
    }

    fn remove(&mut self, key: &[u8], name: &[u8]) -> Result<(), CallError> {
        self.run(key, Operation::MapRemove { fields: vec![name.to_vec()] }).map(|_| ())
    }

    fn run(&mut self, key: &[u8], operation: Operation) -> Result<Outcome, CallError> {
        match self.world.call(call(key, operation)) {
            Outcome::Failed(error) => Err(error),
            outcome => Ok(outcome),
        }
    }
}

fn next_entry(entries: &[(Vec<u8>, Entry)], user: &str, size: usize) -> Entry {
    let last = entries.iter().map(|(_, entry)| entry.number).max().unwrap_or(0);
    Entry { number: last + 1, size, user: user.to_owned() }
}

fn sizes_by_user(entries: &[(Vec<u8>, Entry)]) -> VecMap<&str, usize> {
    let mut sizes = VecMap::new();
    for (_, entry) in entries {
        *sizes.entry(entry.user.as_str()).or_default() += entry.size;
    }
    sizes
}

fn total(sizes: &VecMap<&str, usize>) -> usize {
    sizes.values().sum()
}

/// A call on one of the maps.
pub(crate) fn call(key: &[u8], operation: Operation) -> Call {
    Call {
        keyspace: Keyspace::OWN,
        key: key.to_vec(),
        read: Level::LocalQuorum,
        write: Level::LocalQuorum,
        session: None,
        staleness: None,
        order: CallOrder::Primary,
        operation,
    }
}
