//! One ACL user: passwords and permissions.

use sorted::VecSet;

use crate::command::{Category, Command};

/// The categories that Redis 8's modules and later types add, and how their commands begin.
pub(super) const MODULES: [(&str, &str); 8] = [
    ("array", "ar"),
    ("bloom", "bf."),
    ("cms", "cms."),
    ("cuckoo", "cf."),
    ("search", "ft."),
    ("tdigest", "tdigest."),
    ("timeseries", "ts."),
    ("topk", "topk."),
];

/// An ACL user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    pub(super) is_on: bool,
    /// `nopass`: any password is accepted.
    pub(super) is_open: bool,
    /// Password hashes.
    pub(super) passwords: Vec<String>,
    pub(crate) root: Selector,
    /// Those in parentheses.
    pub(crate) selectors: Vec<Selector>,
}

/// A set of permissions. One of a user's must allow a command with all its keys and channels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector {
    pub(super) commands: Commands,
    pub(super) keys: Vec<KeyPattern>,
    pub(super) channels: Vec<Vec<u8>>,
    pub(super) databases: Databases,
}

/// Command permissions; later rules override earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Commands {
    /// Whether commands that no rule names are allowed.
    pub(super) all: bool,
    pub(super) rules: Vec<(Verdict, Target)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Allow,
    Deny,
}

/// Which commands a rule is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Category(Category),
    /// A command with all its subcommands, or one with a subcommand or a first argument after `|`.
    Command(String),
    /// One of [`MODULES`].
    Module {
        category: &'static str,
        prefix: &'static str,
    },
}

/// A key pattern with its permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyPattern {
    pub(super) may_read: bool,
    pub(super) may_write: bool,
    pub(super) pattern: Vec<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Databases {
    #[default]
    All,
    Only(VecSet<u32>),
}

impl User {
    /// An unrestricted user without a password.
    #[must_use]
    pub fn unrestricted() -> Self {
        Self {
            is_on: true,
            is_open: true,
            passwords: Vec::new(),
            root: Selector {
                commands: Commands { all: true, rules: Vec::new() },
                keys: vec![KeyPattern { may_read: true, may_write: true, pattern: b"*".to_vec() }],
                channels: vec![b"*".to_vec()],
                databases: Databases::All,
            },
            selectors: Vec::new(),
        }
    }

    /// An unrestricted user with a password in the driver's format.
    #[must_use]
    pub fn with_password(stored: String) -> Self {
        Self { is_open: false, passwords: vec![stored], ..Self::unrestricted() }
    }

    /// Returns whether the user may log in.
    #[must_use]
    pub const fn is_on(&self) -> bool {
        self.is_on
    }

    /// Returns whether the user is enabled and has `nopass`.
    #[must_use]
    pub const fn needs_no_password(&self) -> bool {
        self.is_on && self.is_open
    }

    /// The password hashes.
    #[must_use]
    pub fn passwords(&self) -> &[String] {
        &self.passwords
    }

    /// Whether the user has all permissions, so that checks can be skipped.
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.root.is_unrestricted()
    }

    /// The root permissions, and then the others.
    pub fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }
}

impl Selector {
    /// The patterns of the keys that may be read.
    pub fn readable_patterns(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().filter(|one| one.may_read).map(|one| &one.pattern[..])
    }

    fn is_unrestricted(&self) -> bool {
        self.commands.all
            && self.commands.rules.is_empty()
            && self.databases == Databases::All
            && self.has_all_keys()
            && self.channels.iter().any(|pattern| pattern == b"*")
    }

    /// An archive has all data and the users' hashed passwords. So a rule must name that command:
    /// `+starling` or `+@admin` is given for other reasons.
    pub(crate) fn may_back_up(&self) -> bool {
        let rule = (Verdict::Allow, Target::Command("starling|archive".into()));
        self.commands.rules.contains(&rule)
            && self.databases == Databases::All
            && self.readable_patterns().any(|pattern| pattern == b"*")
    }

    pub(super) fn has_all_keys(&self) -> bool {
        self.keys.iter().any(KeyPattern::is_for_all)
    }

    /// Whether a command may be run: with this first argument, or else with any.
    pub(crate) fn may_run(&self, command: &Command, first: Option<&[u8]>) -> bool {
        let rules = self.commands.rules.iter().rev();
        let mut deciding = rules.filter(|(_, target)| target.names(command, first));
        match deciding.next() {
            Some((verdict, _)) => *verdict == Verdict::Allow,
            None => self.commands.all,
        }
    }

    pub(super) fn may_use_database(&self, number: u32) -> bool {
        match &self.databases {
            Databases::All => true,
            Databases::Only(numbers) => numbers.contains(&number),
        }
    }
}

impl KeyPattern {
    pub(super) fn is_for_all(&self) -> bool {
        self.pattern == b"*" && self.may_read && self.may_write
    }
}

impl Target {
    fn names(&self, command: &Command, first: Option<&[u8]>) -> bool {
        match self {
            Self::Category(category) => command.is_in(*category),
            Self::Module { prefix, .. } => {
                command.container.is_none() && command.name.starts_with(prefix)
            }
            Self::Command(name) => match (name.split_once('|'), command.container) {
                (None, None) => name == command.name,
                (None, Some(container)) => name == container,
                (Some((name, word)), None) => {
                    name == command.name
                        && first.is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()))
                }
                (Some((container, name)), _) => {
                    command.container == Some(container) && name == command.name
                }
            },
        }
    }
}
