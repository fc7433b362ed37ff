//! Permission checks. Commands, keys, channels and databases, in this order.

use api::{Bytes, Call, Operation, ShardOperation};
use cells::Keyspace;

use super::user::{Databases, Selector, User};
use crate::args::is_keyword;
use crate::command::Command;
use crate::comparison::Comparison;
use crate::glob;
use crate::hub::channels::Push;
use crate::refusal::Refusal;
use crate::table::Table;

/// The object of a failed permission check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The command, by its full name.
    Command(String),
    /// A key.
    Key(Vec<u8>),
    /// A channel.
    Channel(Vec<u8>),
    /// A database.
    Database(u32),
}

/// A permission check for a request from another API, such as HTTP.
#[derive(Clone, Copy, Debug)]
pub struct AccessRequest<'a> {
    /// The equivalent Redis command.
    pub command: &'a str,
    /// The number of the database.
    pub database: u32,
    /// The key, if any.
    pub key: Option<&'a [u8]>,
    /// Whether the key is written.
    pub is_write: bool,
}

impl User {
    /// Returns the index of the first selector that passes a check.
    ///
    /// # Errors
    /// None does. As in Redis, a denied key or channel says more than a denied command.
    pub fn select(&self, check: impl Fn(&Selector) -> Result<(), Denial>) -> Result<usize, Denial> {
        let Err(mut told) = check(&self.root) else { return Ok(0) };
        for (index, selector) in (1..).zip(&self.selectors) {
            match check(selector) {
                Ok(()) => return Ok(index),
                Err(denial) if matches!(told, Denial::Command(_)) => told = denial,
                Err(_) => {}
            }
        }
        Err(told)
    }

    /// Checks a command with its keys, channels and database. `args` includes the name. Returns the
    /// selector that must allow its calls too.
    pub(crate) fn check(
        &self,
        command: &Command,
        args: &[&[u8]],
        database: u32,
    ) -> Result<usize, Denial> {
        self.select(|selector| selector.check(command, args, database))
    }

    pub(crate) fn selector(&self, index: usize) -> &Selector {
        index.checked_sub(1).map_or(&self.root, |index| &self.selectors[index])
    }

    /// Whether the user may learn a key's name: one of its patterns for that keyspace matches it.
    #[must_use]
    pub fn may_name(&self, keyspace: Keyspace, key: &[u8]) -> bool {
        self.select(|it| it.check_operation(keyspace, key, &<Operation>::Exists)).is_ok()
    }

    pub(crate) fn may_read(&self, keyspace: Keyspace, key: &[u8]) -> bool {
        self.select(|it| it.check_operation(keyspace, key, &<Operation>::Get)).is_ok()
    }
}

impl Selector {
    fn check(&self, command: &Command, args: &[&[u8]], database: u32) -> Result<(), Denial> {
        // Every user may authenticate and quit.
        if !command.is_allowed_without_auth() && !self.may_run(command, args.get(1).copied()) {
            return Err(Denial::Command(command.full_name()));
        }
        self.check_databases(command, args, database)?;
        for keys in command.key_specs() {
            let wants_read = keys.access.contains(&"access") && !is_write_only_set(command, args);
            let writes = ["insert", "update", "delete"];
            let wants_write = keys.access.iter().any(|word| writes.contains(word));
            for key in keys.of(args) {
                self.check_key(key, wants_read, wants_write)?;
            }
        }
        self.check_patterns(command, args)?;
        self.check_channels(command, args)
    }

    /// `SORT` with `BY` or `GET` reads data-dependent keys, so it needs read access to all keys.
    fn check_patterns(&self, command: &Command, args: &[&[u8]]) -> Result<(), Denial> {
        let may_read_all = self.keys.iter().any(|one| one.may_read && one.pattern == b"*");
        match command.is_sort_with_lookups(args.get(2..).unwrap_or_default()) && !may_read_all {
            true => Err(Denial::Key(b"*".to_vec())),
            false => Ok(()),
        }
    }

    pub(crate) fn check_key(&self, key: &[u8], reads: bool, writes: bool) -> Result<(), Denial> {
        let fits = self.keys.iter().any(|one| {
            (one.may_read || !reads)
                && (one.may_write || !writes)
                && glob::matches_exactly(&one.pattern, key)
        });
        if fits { Ok(()) } else { Err(Denial::Key(key.to_vec())) }
    }

    fn check_channels(&self, command: &Command, args: &[&[u8]]) -> Result<(), Denial> {
        let mut channels = args.iter().skip(1);
        let denied = match (command.container, command.name) {
            (None, "publish" | "spublish") => {
                channels.next().filter(|one| !self.may_use_channel(one))
            }
            (None, "subscribe" | "ssubscribe") => channels.find(|one| !self.may_use_channel(one)),
            (None, "psubscribe") => channels.find(|one| !self.may_use_pattern(one)),
            _ => None,
        };
        denied.map_or(Ok(()), |channel| Err(Denial::Channel(channel.to_vec())))
    }

    fn may_use_channel(&self, channel: &[u8]) -> bool {
        self.channels.iter().any(|pattern| glob::matches_exactly(pattern, channel))
    }

    /// Whether the user may subscribe to a pattern: it must equal one of the user's, or they have
    /// `*`.
    fn may_use_pattern(&self, pattern: &[u8]) -> bool {
        self.channels.iter().any(|allowed| allowed == b"*" || allowed == pattern)
    }

    /// Whether the user may still receive a push message that it subscribed to.
    pub(crate) fn may_receive(&self, push: &Push, table: &Table) -> bool {
        match push {
            Push::Message { pattern: Some(pattern), .. } => self.may_use_pattern(pattern),
            Push::Message { message, pattern: None } => {
                self.may_use_channel(&message.publication.channel)
            }
            Push::Invalidate(_) | Push::RedirectBroken(_) => true,
            Push::Command(_) => table.command(b"monitor").is_some_and(|it| self.may_run(it, None)),
        }
    }

    fn check_databases(
        &self,
        command: &Command,
        args: &[&[u8]],
        database: u32,
    ) -> Result<(), Denial> {
        let Databases::Only(_) = self.databases else { return Ok(()) };
        let number = |at: usize| {
            let text = args.get(at).and_then(|text| std::str::from_utf8(text).ok());
            text.and_then(|text| text.parse::<u32>().ok())
        };
        match (command.container, command.name) {
            (None, "select") => {
                return number(1).map_or(Ok(()), |number| self.check_database(number));
            }
            (None, "flushall") => return Err(Denial::Command(command.full_name())),
            _ => {}
        }
        // Data commands need database access even without keys; connection commands do not.
        if command.touches_data() { self.check_database(database) } else { Ok(()) }
    }

    pub(crate) fn check_database(&self, number: u32) -> Result<(), Denial> {
        if self.may_use_database(number) { Ok(()) } else { Err(Denial::Database(number)) }
    }

    /// Checks the keys and databases of a call.
    ///
    /// # Errors
    /// A key or database is denied.
    pub fn check_call(&self, call: &Call<impl Bytes>) -> Result<(), Denial> {
        self.check_operation(call.keyspace, &call.key, &call.operation)
    }

    fn check_operation(
        &self,
        keyspace: Keyspace,
        key: &[u8],
        operation: &Operation<impl Bytes>,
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
                self.check_operation(keyspace, key, &<Operation>::Get)
            }
            _ => {
                self.check_keyspace(keyspace)?;
                self.check_key(key, operation.reads_content(), operation.is_write())
            }
        }
    }

    /// Checks that every key of a keyspace may be read and written.
    pub(crate) fn check_all_keys(&self, keyspace: Keyspace) -> Result<(), Denial> {
        self.check_keyspace(keyspace)?;
        if self.has_all_keys() { Ok(()) } else { Err(Denial::Key(b"*".to_vec())) }
    }

    fn check_keyspace(&self, keyspace: Keyspace) -> Result<(), Denial> {
        // Keyspace 0 is reserved for the system.
        match keyspace.0.checked_sub(1) {
            Some(number) => self.check_database(number),
            None => Err(Denial::Database(0)),
        }
    }
}

/// Whether this is `SET` without `GET` or a comparison, which needs no read permission.
fn is_write_only_set(command: &Command, args: &[&[u8]]) -> bool {
    let mut options = args.iter().skip(3);
    let reads = |word: &&[u8]| is_keyword(word, "get") || Comparison::named(word).is_some();
    command.container.is_none() && command.name == "set" && !options.any(reads)
}

impl Denial {
    /// The error, in Redis's wording.
    pub(crate) fn refusal(&self, user: &str) -> Refusal {
        match self {
            Self::Command(_) => Refusal::owned(format!("NOPERM {}", self.text(user))),
            Self::Key(_) => Refusal::text("NOPERM No permissions to access a key"),
            Self::Channel(_) => Refusal::text("NOPERM No permissions to access a channel"),
            Self::Database(_) => Refusal::text("NOPERM No permissions to access database"),
        }
    }

    /// The detailed message, naming the user and the object.
    #[must_use]
    pub fn text(&self, user: &str) -> String {
        let shown = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        match self {
            Self::Command(name) => {
                format!("User {user} has no permissions to run the '{name}' command")
            }
            Self::Key(key) => {
                format!("User {user} has no permissions to access the '{}' key", shown(key))
            }
            Self::Channel(channel) => {
                let channel = shown(channel);
                format!("User {user} has no permissions to access the '{channel}' channel")
            }
            Self::Database(number) => {
                format!("User {user} has no permissions to access database {number}")
            }
        }
    }

    /// The `reason` and `object` fields of `ACL LOG`.
    pub(crate) fn reason(&self) -> (&'static str, Vec<u8>) {
        match self {
            Self::Command(name) => ("command", name.clone().into_bytes()),
            Self::Key(key) => ("key", key.clone()),
            Self::Channel(channel) => ("channel", channel.clone()),
            Self::Database(number) => ("database", number.to_string().into_bytes()),
        }
    }
}
