//! What is known of a command without running it: its name, flags, categories and keys.
//!
//! Names, numbers and texts match Redis, because clients rely on `COMMAND`. Invariant: a handler
//! takes its keys from the positions that its row declares.

use crate::args::{is_keyword, keyword};
use crate::keyspec::{Keys, Span, Specs};

/// Where the table keeps a command's handler.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HandlerIndex(pub(crate) usize);

/// A command or a subcommand.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Command<H: 'static = HandlerIndex> {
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
    pub(crate) handler: Option<H>,
    pub(crate) subcommands: &'static [Self],
}

/// Groups as `COMMAND DOCS` names them. `Starling` is the last: request classes count by it.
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
    Json,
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
    Json,
    Text,
    Bounded,
}

impl Command {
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

    /// Returns the keys among `args`, which begin with the name, as they are stored.
    pub(crate) fn keys_in<'a>(&self, args: &'a [&'a [u8]]) -> impl Iterator<Item = &'a [u8]> {
        self.key_specs().flat_map(|keys| keys.of(args)).map(api::stored_name)
    }

    /// Returns `args` with the keys as they are stored, if that differs. A script gets its keys as
    /// they were sent, and its commands come here by themselves.
    #[inline]
    pub(crate) fn with_stored_keys<'a>(&self, args: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
        if !args.iter().any(|arg| arg.is_empty()) || self.group == Group::Scripting {
            return None;
        }
        let mut stored = None;
        for at in self.key_specs().flat_map(|keys| keys.indexes(args)) {
            if args[at].is_empty() {
                stored.get_or_insert_with(|| args.to_vec())[at] = api::stored_name(args[at]);
            }
        }
        stored
    }

    /// Whether `args` name more than one key.
    #[inline]
    pub(crate) fn has_many_keys(&self, args: &[&[u8]]) -> bool {
        let is_single =
            matches!(self.keys, [None, ..] | [Some(Keys { span: Span::One, .. }), None, _]);
        !is_single && self.keys_in(args).nth(1).is_some()
    }

    /// Whether the command may use keys that are not among `args`.
    pub(crate) fn uses_unnamed_keys(&self, args: &[&[u8]]) -> bool {
        self.group == Group::Scripting
            || self.touches_data() && self.keys_in(args).next().is_none()
            || self.is_sort_with_lookups(args)
    }

    /// Whether the command is known to make only blind writes, for which no other owner is read.
    pub(crate) fn is_blind(&self, args: &[&[u8]]) -> bool {
        match self.name {
            "set" => args.len() == 3,
            "zadd" => args.len() == 4,
            "mset" | "setex" | "psetex" | "incr" | "incrby" | "decr" | "decrby" | "hset"
            | "hmset" | "hincrby" | "sadd" | "lpush" | "rpush" | "zincrby" => true,
            _ => false,
        }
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
            // A user with `+@read` runs no scripts, not even those that only read.
            Category::Read => has(Flag::Readonly) && self.group != Group::Scripting,
            Category::Keyspace if matches!(self.name, "sort" | "sort_ro" | "wait" | "waitaof") => {
                false
            }
            Category::PubSub if self.name == "help" => false,
            Category::Admin | Category::Dangerous => has(Flag::Admin),
            Category::Blocking => has(Flag::Blocking),
            Category::Fast => has(Flag::Fast),
            Category::Slow => !has(Flag::Fast),
            // A container does not get its group's category; its subcommands do.
            other => self.group.name_and_category().1 == Some(other) && self.handler.is_some(),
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
            Self::Json => ("json", Some(Category::Json)),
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
    pub(crate) const ALL: [(&str, Self); 24] = [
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
        ("json", Self::Json),
        ("text", Self::Text),
        ("bounded", Self::Bounded),
    ];

    pub(crate) const fn name(self) -> &'static str {
        Self::ALL[self as usize].0
    }
}
