//! One row of the command table: a command's metadata and handler.
//!
//! Names, numbers and texts match Redis, because clients rely on `COMMAND`. Invariant: a handler
//! takes its keys from the positions that its row declares.

use crate::Step;
use crate::args::{is_keyword, keyword};
use crate::keyspec::{Keys, Specs};
use crate::refusal::Refusal;
use crate::request::Request;

/// A command's handler, called after the arity check.
pub(crate) type Run = fn(&mut Request<'_, '_>) -> Result<Step, Refusal>;

/// A command or a subcommand.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Command {
    /// The container of a subcommand.
    pub(crate) container: Option<&'static str>,
    /// Its name in lowercase.
    pub(crate) name: &'static str,
    /// The argument count, including the name; a negative value is a minimum.
    pub(crate) arity: i32,
    pub(crate) group: Group,
    /// In the order of [`Flag`].
    pub(crate) flags: &'static [Flag],
    /// Categories beyond those that follow from group and flags.
    pub(crate) categories: &'static [Category],
    pub(crate) keys: Specs,
    /// Hints to cluster clients.
    pub(crate) tips: &'static [&'static str],
    /// The release of Redis (or Starling) that introduced it.
    pub(crate) since: &'static str,
    pub(crate) summary: &'static str,
    /// `None` for a container that needs a subcommand.
    pub(crate) run: Option<Run>,
    pub(crate) subcommands: &'static [Command],
}

/// Groups as `COMMAND DOCS` names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    Generic,
    String,
    Set,
    SortedSet,
    List,
    Hash,
    Bitmap,
    HyperLogLog,
    Transactions,
    Geo,
    Stream,
    Text,
    Bounded,
    Connection,
    Server,
    Cluster,
    Scripting,
    PubSub,
    Starling,
}

/// Flags as `COMMAND` names them, in its order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flag {
    Write,
    Readonly,
    DenyOom,
    Admin,
    PubSub,
    NoScript,
    Blocking,
    Loading,
    Stale,
    Fast,
    NoAuth,
    NoMulti,
    AllowBusy,
}

/// Categories as `COMMAND` names them, in its order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Category {
    Keyspace,
    Read,
    Write,
    Set,
    SortedSet,
    List,
    Hash,
    String,
    Bitmap,
    HyperLogLog,
    Geo,
    Stream,
    PubSub,
    Admin,
    Fast,
    Slow,
    Blocking,
    Dangerous,
    Connection,
    Transaction,
    Scripting,
    Text,
    Bounded,
}

/// Starts a row. Its group and container are filled in by [`crate::table`].
pub(crate) const fn row(
    name: &'static str,
    arity: i32,
    since: &'static str,
    summary: &'static str,
) -> Command {
    Command {
        container: None,
        name,
        arity,
        group: Group::Generic,
        flags: &[],
        categories: &[],
        keys: [None; 3],
        tips: &[],
        since,
        summary,
        run: None,
        subcommands: &[],
    }
}

impl Command {
    pub(crate) const fn run(self, run: Run) -> Self {
        Self { run: Some(run), ..self }
    }

    pub(crate) const fn flags(self, flags: &'static [Flag]) -> Self {
        Self { flags, ..self }
    }

    pub(crate) const fn categories(self, categories: &'static [Category]) -> Self {
        Self { categories, ..self }
    }

    pub(crate) const fn tips(self, tips: &'static [&'static str]) -> Self {
        Self { tips, ..self }
    }

    pub(crate) const fn key(self, access: &'static [&'static str]) -> Self {
        self.keys(Keys::one(1, access))
    }

    /// Adds a key specification.
    pub(crate) const fn keys(mut self, keys: Keys) -> Self {
        let mut free = 0;
        while self.keys[free].is_some() {
            free += 1;
        }
        self.keys[free] = Some(keys);
        self
    }

    pub(crate) const fn subcommands(self, subcommands: &'static [Self]) -> Self {
        Self { subcommands, ..self }
    }

    /// Returns the name with its container's: `client|setname`.
    pub(crate) fn full_name(&self) -> String {
        match self.container {
            Some(container) => format!("{container}|{}", self.name),
            None => self.name.to_owned(),
        }
    }

    /// Whether `count` arguments, including the name, satisfy the arity.
    pub(crate) fn takes(&self, count: usize) -> bool {
        let needed = usize::try_from(self.arity.unsigned_abs()).unwrap_or(usize::MAX);
        if self.arity < 0 { count >= needed } else { count == needed }
    }

    pub(crate) fn key_specs(&self) -> impl Iterator<Item = &Keys> {
        self.keys.iter().flatten()
    }

    /// Returns the keys among `args`, which begin with the name.
    pub(crate) fn keys_in<'a>(&self, args: &'a [&'a [u8]]) -> impl Iterator<Item = &'a [u8]> {
        self.key_specs().flat_map(|keys| keys.of(args))
    }

    /// Estimates the memory of the command from its start to its reply, in bytes. An argument is
    /// copied a few times; a key also becomes a call, an outcome, and perhaps a blocked key.
    pub(crate) fn memory_size(&self, args: &[&[u8]]) -> usize {
        const ARG_SIZE: usize = 96;
        const KEY_SIZE: usize = 640;
        let keys: usize = self.keys_in(args).map(|key| KEY_SIZE + 2 * key.len()).sum();
        keys + args.iter().map(|arg| ARG_SIZE + arg.len()).sum::<usize>()
    }

    /// The row itself, then those of its subcommands.
    pub(crate) fn with_subcommands(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.subcommands)
    }

    /// Whether the command is in a category, explicitly or through its flags or group.
    pub(crate) fn is_in(&self, category: Category) -> bool {
        let has = |flag| self.flags.contains(&flag);
        let follows = match category {
            Category::Write => has(Flag::Write),
            Category::Read => has(Flag::Readonly),
            Category::Admin | Category::Dangerous => has(Flag::Admin),
            Category::Blocking => has(Flag::Blocking),
            Category::Fast => has(Flag::Fast),
            Category::Slow => !has(Flag::Fast),
            // A container does not get its group's category; its subcommands do.
            other => self.group.name_and_category().1 == Some(other) && self.run.is_some(),
        };
        follows || self.categories.contains(&category)
    }

    /// Returns whether an unauthenticated client may run the command.
    pub(crate) fn is_allowed_without_auth(&self) -> bool {
        self.flags.contains(&Flag::NoAuth)
    }

    /// Whether the command subscribes or unsubscribes.
    pub(crate) fn is_subscribing(&self) -> bool {
        self.group == Group::PubSub && self.name.ends_with("subscribe")
    }

    /// Whether this is a `SORT` with `BY` or `GET` among `args`, which reads keys that it does not
    /// name.
    pub(crate) fn is_sort_with_lookups(&self, args: &[&[u8]]) -> bool {
        matches!(self.name, "sort" | "sort_ro")
            && args.iter().any(|arg| is_keyword(arg, "by") || is_keyword(arg, "get"))
    }

    /// Returns whether the command reads or changes stored data.
    pub(crate) fn touches_data(&self) -> bool {
        self.flags.contains(&Flag::Write) || self.flags.contains(&Flag::Readonly)
    }
}

impl Group {
    pub(crate) const fn name(self) -> &'static str {
        self.name_and_category().0
    }

    const fn name_and_category(self) -> (&'static str, Option<Category>) {
        match self {
            Self::Generic => ("generic", Some(Category::Keyspace)),
            Self::String => ("string", Some(Category::String)),
            Self::Set => ("set", Some(Category::Set)),
            Self::SortedSet => ("sorted-set", Some(Category::SortedSet)),
            Self::List => ("list", Some(Category::List)),
            Self::Hash => ("hash", Some(Category::Hash)),
            Self::Bitmap => ("bitmap", Some(Category::Bitmap)),
            Self::HyperLogLog => ("hyperloglog", Some(Category::HyperLogLog)),
            Self::Transactions => ("transactions", Some(Category::Transaction)),
            Self::Geo => ("geo", Some(Category::Geo)),
            Self::Stream => ("stream", Some(Category::Stream)),
            Self::Text => ("text", Some(Category::Text)),
            Self::Bounded => ("bounded", Some(Category::Bounded)),
            Self::Connection => ("connection", Some(Category::Connection)),
            Self::Server => ("server", None),
            Self::Cluster => ("cluster", None),
            Self::Scripting => ("scripting", Some(Category::Scripting)),
            Self::PubSub => ("pubsub", Some(Category::PubSub)),
            Self::Starling => ("starling", None),
        }
    }
}

impl Flag {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Readonly => "readonly",
            Self::DenyOom => "denyoom",
            Self::Admin => "admin",
            Self::PubSub => "pubsub",
            Self::NoScript => "noscript",
            Self::Blocking => "blocking",
            Self::Loading => "loading",
            Self::Stale => "stale",
            Self::Fast => "fast",
            Self::NoAuth => "no_auth",
            Self::NoMulti => "no_multi",
            Self::AllowBusy => "allow_busy",
        }
    }
}

impl Category {
    /// Finds a category by its name, ignoring case.
    pub(crate) fn find(name: &[u8]) -> Option<Self> {
        keyword(name, &Self::ALL)
    }

    /// Every category with its name, in the order of the enum.
    pub(crate) const ALL: [(&str, Self); 23] = [
        ("keyspace", Self::Keyspace),
        ("read", Self::Read),
        ("write", Self::Write),
        ("set", Self::Set),
        ("sortedset", Self::SortedSet),
        ("list", Self::List),
        ("hash", Self::Hash),
        ("string", Self::String),
        ("bitmap", Self::Bitmap),
        ("hyperloglog", Self::HyperLogLog),
        ("geo", Self::Geo),
        ("stream", Self::Stream),
        ("pubsub", Self::PubSub),
        ("admin", Self::Admin),
        ("fast", Self::Fast),
        ("slow", Self::Slow),
        ("blocking", Self::Blocking),
        ("dangerous", Self::Dangerous),
        ("connection", Self::Connection),
        ("transaction", Self::Transaction),
        ("scripting", Self::Scripting),
        ("text", Self::Text),
        ("bounded", Self::Bounded),
    ];

    pub(crate) const fn name(self) -> &'static str {
        Self::ALL[self as usize].0
    }
}

/// Flags of commands that only read.
pub(crate) const READ: &[Flag] = &[Flag::Readonly];
/// Flags of fast commands that only read.
pub(crate) const READ_FAST: &[Flag] = &[Flag::Readonly, Flag::Fast];
/// Flags of commands that write and may need memory.
pub(crate) const GROW: &[Flag] = &[Flag::Write, Flag::DenyOom];
/// Flags of fast commands that write and may need memory.
pub(crate) const GROW_FAST: &[Flag] = &[Flag::Write, Flag::DenyOom, Flag::Fast];
/// Flags of commands that write and need no memory.
pub(crate) const WRITE: &[Flag] = &[Flag::Write];
/// Flags of fast commands that write and need no memory.
pub(crate) const WRITE_FAST: &[Flag] = &[Flag::Write, Flag::Fast];
/// Flags of commands that touch no data.
pub(crate) const ANYTIME: &[Flag] = &[Flag::Loading, Flag::Stale];
/// Flags of fast commands that touch no data.
pub(crate) const ANYTIME_FAST: &[Flag] = &[Flag::Loading, Flag::Stale, Flag::Fast];
/// Flags of commands that touch no data and that scripts may not call.
pub(crate) const ANYTIME_NO_SCRIPT: &[Flag] = &[Flag::NoScript, Flag::Loading, Flag::Stale];
/// Flags of administrative commands.
pub(crate) const ADMIN: &[Flag] = &[Flag::Admin, Flag::NoScript, Flag::Loading, Flag::Stale];
