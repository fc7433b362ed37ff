//! The rules of `ACL SETUSER`: parsing, applying to a user, and printing.
//!
//! Invariant: what [`User::rules`] writes, [`User::apply`] reads back to the same user.

use api::KEYSPACE_COUNT;
use sorted::VecSet;
use std::fmt;

use thiserror::Error;

use super::user::{Commands, Databases, KeyPattern, MODULES, Selector, Target, User, Verdict};
use crate::command::{Category, Command};
use crate::table::{Table, is_absent};

/// The limit on a user's passwords and selectors, and on each kind of rule in a selector.
const RULES_COUNT_MAX: usize = 1024;

/// Why an ACL rule is invalid. The texts match Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RuleError {
    /// The rule is malformed.
    #[error("Syntax error")]
    Syntax,
    /// There is no such command or category.
    #[error("Unknown command or category name in ACL")]
    Unknown,
    /// All keys are allowed already.
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not \
         have any effect. Try 'resetkeys' to start with an empty list of patterns"
    )]
    AllKeys,
    /// All channels are allowed already.
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does \
         not have any effect. Try 'resetchannels' to start with an empty list of channels"
    )]
    AllChannels,
    /// The password hash is malformed.
    #[error(
        "The provided password hash must be exactly 64 characters and contain only lowercase \
         hexadecimal characters"
    )]
    Hash,
    /// The user does not have the password to be removed.
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    /// The user has too many rules, patterns or passwords.
    #[error("The user has reached the limit on rules, patterns or passwords")]
    TooMany,
}

impl User {
    /// Applies one rule. Passwords must already be hashed, and prefixed with `#` or `!`.
    pub(crate) fn apply_rule(&mut self, word: &str, table: &Table) -> Result<(), RuleError> {
        if let Some(inner) = word.strip_circumfix('(', ')') {
            return self.add_selector(inner, table);
        }
        match word.to_ascii_lowercase().as_str() {
            "on" => self.is_on = true,
            "off" => self.is_on = false,
            "nopass" => {
                self.is_open = true;
                self.passwords.clear();
            }
            "resetpass" => {
                self.is_open = false;
                self.passwords.clear();
            }
            "reset" => *self = Self::default(),
            "clearselectors" => self.selectors.clear(),
            // Payloads are always checked.
            "sanitize-payload" | "skip-sanitize-payload" => {}
            _ if let Some(stored) = word.strip_prefix('#') => self.add_password(stored)?,
            _ if let Some(stored) = word.strip_prefix('!') => {
                let at = self.passwords.iter().position(|one| one == stored);
                self.passwords.remove(at.ok_or(RuleError::NoSuchPassword)?);
            }
            _ => self.root.apply_rule(word, table)?,
        }
        Ok(())
    }

    fn add_selector(&mut self, words: &str, table: &Table) -> Result<(), RuleError> {
        let mut selector = Selector::default();
        for word in words.split_ascii_whitespace() {
            // Read back, it would end the selector, and give the rules after it to the root.
            if word.ends_with(')') {
                return Err(RuleError::Syntax);
            }
            selector.apply_rule(word, table)?;
        }
        add_once(&mut self.selectors, selector)
    }

    fn add_password(&mut self, stored: &str) -> Result<(), RuleError> {
        if !is_stored_form(stored) {
            return Err(RuleError::Hash);
        }
        add_once(&mut self.passwords, stored.into())?;
        self.is_open = false;
        Ok(())
    }

    /// Returns the rules that recreate this user.
    #[must_use]
    pub fn rules(&self) -> String {
        let mut words = vec![if self.is_on { "on" } else { "off" }.to_owned()];
        if self.is_open {
            words.push("nopass".into());
        }
        words.push("sanitize-payload".into());
        words.extend(self.passwords.iter().map(|stored| format!("#{stored}")));
        words.push(self.root.rules());
        words.extend(self.selectors.iter().map(|selector| format!("({})", selector.rules())));
        words.join(" ")
    }
}

/// Makes one rule of the words from an opening parenthesis to its closing one.
///
/// # Errors
/// The word whose parenthesis is not closed.
pub fn join_selectors<'a>(
    words: impl IntoIterator<Item = &'a str>,
) -> Result<Vec<String>, &'a str> {
    let mut words = words.into_iter();
    let mut rules = Vec::new();
    while let Some(first) = words.next() {
        let mut rule = first.to_owned();
        while rule.starts_with('(') && !rule.ends_with(')') {
            rule.push(' ');
            rule.push_str(words.next().ok_or(first)?);
        }
        rules.push(rule);
    }
    Ok(rules)
}

/// Whether Redis 8 has a command. A rule may name one that is missing here, and has no effect.
fn is_of_redis(name: &str, verdict: Verdict, table: &Table) -> bool {
    let is_of_module =
        |(_, prefix): &(&str, &str)| prefix.ends_with('.') && name.starts_with(prefix);
    let is_first_argument = name.split_once('|').is_some_and(|(command, word)| {
        let takes_any = |it: &Command| it.subcommands.is_empty() || it.name == "debug";
        verdict == Verdict::Allow
            && !word.is_empty()
            && !word.contains('|')
            && table.command(command.as_bytes()).is_some_and(takes_any)
    });
    table.by_full_name(name.as_bytes()).is_some()
        || is_absent(name)
        || is_first_argument
        || MODULES.iter().any(is_of_module)
}

impl Selector {
    fn apply_rule(&mut self, word: &str, table: &Table) -> Result<(), RuleError> {
        // Rules are stored separated by spaces, so they cannot contain any.
        if word.contains(|symbol: char| symbol.is_whitespace() || symbol.is_control()) {
            return Err(RuleError::Syntax);
        }
        match word.to_ascii_lowercase().as_str() {
            "allkeys" => self.add_key("~*")?,
            "resetkeys" => self.keys.clear(),
            "allchannels" => self.channels = vec![b"*".to_vec()],
            "resetchannels" => self.channels.clear(),
            "alldbs" => self.databases = Databases::All,
            "resetdbs" => self.databases = Databases::Only(VecSet::new()),
            "allcommands" => self.commands = Commands { all: true, rules: Vec::new() },
            "nocommands" => self.commands = Commands::default(),
            lower if let Some(numbers) = lower.strip_prefix("db=") => self.databases(numbers)?,
            _ => match word.split_at_checked(1) {
                Some(("~" | "%", _)) => self.add_key(word)?,
                Some(("&", pattern)) => self.add_channel(pattern)?,
                Some(("+", name)) => self.rule(Verdict::Allow, name, table)?,
                Some(("-", name)) => self.rule(Verdict::Deny, name, table)?,
                _ => return Err(RuleError::Syntax),
            },
        }
        Ok(())
    }

    fn add_key(&mut self, word: &str) -> Result<(), RuleError> {
        let (access, pattern) = word.split_once('~').ok_or(RuleError::Syntax)?;
        let access = access.to_ascii_lowercase();
        let (may_read, may_write) = match access.as_str() {
            "" | "%rw" | "%wr" => (true, true),
            "%r" => (true, false),
            "%w" => (false, true),
            _ => return Err(RuleError::Syntax),
        };
        let added = KeyPattern { may_read, may_write, pattern: pattern.as_bytes().to_vec() };
        if self.has_all_keys() {
            let is_all = added.pattern == b"*";
            return if is_all { Ok(()) } else { Err(RuleError::AllKeys) };
        }
        add_once(&mut self.keys, added)
    }

    fn add_channel(&mut self, pattern: &str) -> Result<(), RuleError> {
        let pattern = pattern.as_bytes().to_vec();
        if self.channels.iter().any(|one| one == b"*") && pattern != b"*" {
            return Err(RuleError::AllChannels);
        }
        add_once(&mut self.channels, pattern)
    }

    fn databases(&mut self, numbers: &str) -> Result<(), RuleError> {
        let number = |text: &str| {
            text.parse().ok().filter(|number| *number < KEYSPACE_COUNT).ok_or(RuleError::Syntax)
        };
        let numbers: VecSet<u32> = numbers.split(',').map(number).collect::<Result<_, _>>()?;
        self.databases = Databases::Only(numbers);
        Ok(())
    }

    fn rule(&mut self, verdict: Verdict, name: &str, table: &Table) -> Result<(), RuleError> {
        let name = name.to_ascii_lowercase();
        let target = match name.strip_prefix('@') {
            Some("all") => {
                self.commands = Commands { all: verdict == Verdict::Allow, rules: Vec::new() };
                return Ok(());
            }
            Some(name)
                if let Some(&(category, prefix)) = MODULES.iter().find(|it| it.0 == name) =>
            {
                Target::Module { category, prefix }
            }
            Some(category) => {
                Target::Category(Category::find(category.as_bytes()).ok_or(RuleError::Unknown)?)
            }
            None if is_of_redis(&name, verdict, table) => Target::Command(name),
            None => return Err(RuleError::Unknown),
        };
        let rules = &mut self.commands.rules;
        rules.retain(|(_, other)| *other != target);
        add_once(rules, (verdict, target))
    }

    fn rules(&self) -> String {
        let mut words = self.key_words();
        if self.channels.is_empty() {
            words.push("resetchannels".into());
        }
        words.extend(self.channel_words());
        if let Databases::Only(numbers) = &self.databases {
            let numbers: Vec<String> = numbers.iter().map(u32::to_string).collect();
            words.push(match numbers.is_empty() {
                true => "resetdbs".into(),
                false => format!("db={}", numbers.join(",")),
            });
        }
        words.push(self.command_words());
        words.join(" ")
    }

    pub(crate) fn key_words(&self) -> Vec<String> {
        self.keys.iter().map(ToString::to_string).collect()
    }

    pub(crate) fn channel_words(&self) -> Vec<String> {
        let word = |pattern: &Vec<u8>| format!("&{}", String::from_utf8_lossy(pattern));
        self.channels.iter().map(word).collect()
    }

    pub(crate) fn command_words(&self) -> String {
        let first = if self.commands.all { "+@all" } else { "-@all" }.to_owned();
        let rules = self.commands.rules.iter().map(|(verdict, target)| {
            let mark = if *verdict == Verdict::Allow { '+' } else { '-' };
            match target {
                Target::Category(category) => format!("{mark}@{}", category.name()),
                Target::Module { category, .. } => format!("{mark}@{category}"),
                Target::Command(name) => format!("{mark}{name}"),
            }
        });
        std::iter::once(first).chain(rules).collect::<Vec<_>>().join(" ")
    }
}

impl fmt::Display for KeyPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.may_read, self.may_write) {
            (true, false) => "%R",
            (false, true) => "%W",
            _ => "",
        })?;
        write!(f, "~{}", String::from_utf8_lossy(&self.pattern))
    }
}

fn add_once<T: PartialEq>(list: &mut Vec<T>, added: T) -> Result<(), RuleError> {
    if list.contains(&added) {
        return Ok(());
    }
    if list.len() >= RULES_COUNT_MAX {
        return Err(RuleError::TooMany);
    }
    list.push(added);
    Ok(())
}

/// Whether this is a password hash: hexadecimal SHA-256 as in Redis, or the driver's PBKDF2 format.
fn is_stored_form(stored: &str) -> bool {
    let is_digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    let is_sha = stored.len() == 64 && stored.bytes().all(is_digit);
    let mut parts = stored.split(':');
    let is_named = parts.next().is_some_and(|name| name == "pbkdf2-sha512");
    let is_ours = is_named && parts.all(|part| !part.is_empty() && part.bytes().all(is_digit));
    is_sha || is_ours
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH: &str = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";

    #[track_caller]
    fn check(words: &str, expected: &str) {
        let user = User::parse(words).unwrap();
        assert_eq!(user.rules(), expected, "{words}");
        assert_eq!(User::parse(&user.rules()).unwrap(), user, "{words} read back");
    }

    #[test]
    fn rules_round_trip() {
        let nothing = "off sanitize-payload resetchannels -@all";
        check("", nothing);
        check("on ~x reset", nothing);
        let everything = "on nopass sanitize-payload ~* &* +@all";
        check("on nopass allkeys allchannels allcommands", everything);
        check(
            "ON ~a* %R~b %w~c &news +@read -get +client|id db=3,1",
            "on sanitize-payload ~a* %R~b %W~c &news db=1,3 -@all +@read -get +client|id",
        );
        check("+get -get +@all", "off sanitize-payload resetchannels +@all");
        check("+get +set +get", "off sanitize-payload resetchannels -@all +set +get");
        check(
            "( +get ~a ) -replicaof -module|load +@json +select|0 (&b)",
            "off sanitize-payload resetchannels -@all -replicaof -module|load +@json +select|0 \
             (~a resetchannels -@all +get) (&b -@all)",
        );
        check("(+get) clearselectors", nothing);
        check("resetdbs", "off sanitize-payload resetchannels resetdbs -@all");
        for stored in [HASH, "pbkdf2-sha512:10:ab:cd"] {
            let expected = format!("off sanitize-payload #{stored} resetchannels -@all");
            check(&format!("nopass #{stored}"), &expected);
        }
    }

    #[test]
    fn invalid_rules_change_nothing() {
        for (word, error) in [
            ("what", RuleError::Syntax),
            ("", RuleError::Syntax),
            ("%x~a", RuleError::Syntax),
            ("%r", RuleError::Syntax),
            ("~a ~b", RuleError::Syntax),
            ("db=", RuleError::Syntax),
            ("db=99", RuleError::Syntax),
            ("+nothing", RuleError::Unknown),
            ("-@nothing", RuleError::Unknown),
            ("+client|nothing", RuleError::Unknown),
            ("~more", RuleError::AllKeys),
            ("&more", RuleError::AllChannels),
            ("#short", RuleError::Hash),
            ("!short", RuleError::NoSuchPassword),
            ("(+get on)", RuleError::Syntax),
            ("(~a) ~* +@all)", RuleError::Syntax),
            ("-select|0", RuleError::Unknown),
        ] {
            let mut user = User::unrestricted();
            assert_eq!(user.apply(word), Err(error), "{word}");
            assert_eq!(user, User::unrestricted(), "{word}");
        }
    }
}
