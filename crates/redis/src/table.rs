//! The command table: lookup by name, and the errors for unknown and unsupported commands.

use api::PortRole;
use sorted::CompactSort as _;

use crate::command::Command;
use crate::refusal::Refusal;
use crate::roles::is_known;

const BUCKETS_COUNT: usize = 1 << 10;

/// Redis 8's commands that this release does not have, so that a gap is not mistaken for a typo.
/// A reason may follow the name.
const ABSENT: &str = include_str!("absent.txt");

/// How many bytes of an unknown command's name, and of its arguments, an error quotes.
const QUOTED_SIZE_MAX: usize = 128;

/// The commands. It is built from the families, and handed to those of them that look at it.
pub(crate) struct Table {
    /// In the order of their names.
    commands: &'static [Command],
    /// A hash table over [`bucket_of`]. Most buckets hold at most one command.
    buckets: Vec<Vec<&'static Command>>,
}

impl Table {
    pub(crate) fn new(mut commands: Vec<Command>) -> Self {
        commands.compact_sort_by_key(|command| command.name);
        let (commands, mut buckets) = (&*commands.leak(), vec![Vec::new(); BUCKETS_COUNT]);
        commands.iter().for_each(|one| buckets[bucket_of(one.name.as_bytes())].push(one));
        Self { commands, buckets }
    }

    /// Returns every command, in the order of their names.
    pub(crate) const fn commands(&self) -> &'static [Command] {
        self.commands
    }

    /// Returns every command, each followed by its subcommands.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &'static Command> + use<> {
        self.commands.iter().flat_map(Command::with_subcommands)
    }

    /// Finds a command by its name, ignoring case.
    pub(crate) fn command(&self, name: &[u8]) -> Option<&'static Command> {
        let mut bucket = self.buckets[bucket_of(name)].iter().copied();
        bucket.find(|command| is_named(command, name))
    }

    /// Finds a command by its full name: `get`, `client|setname`.
    pub(crate) fn by_full_name(&self, name: &[u8]) -> Option<&'static Command> {
        match name.iter().position(|&byte| byte == b'|') {
            Some(at) => subcommand(self.command(name.get(..at)?)?, name.get(at + 1..)?),
            None => self.command(name),
        }
    }

    /// Like [`Self::find`], among the commands of one port.
    #[inline]
    pub(crate) fn find_at(
        &self,
        role: PortRole,
        args: &[&[u8]],
    ) -> Result<&'static Command, Refusal> {
        let found = self.find(args);
        let command = found.as_ref().ok().copied().or_else(|| self.command(args[0]));
        if command.is_some_and(|command| !is_known(command, role)) {
            return Err(unknown(args[0], &args[1..]));
        }
        found
    }

    /// Finds the command or subcommand for an argument list.
    pub(crate) fn find(&self, args: &[&[u8]]) -> Result<&'static Command, Refusal> {
        let (name, rest) = args.split_first().expect("a command has a name");
        let found = self.command(name).ok_or_else(|| unknown(name, rest))?;
        match rest.first() {
            Some(word) if !found.subcommands.is_empty() => {
                subcommand(found, word).ok_or_else(|| unknown_subcommand(found, word))
            }
            _ => Ok(found),
        }
    }
}

/// A cheap case-insensitive hash of a name's length and three of its letters.
fn bucket_of(name: &[u8]) -> usize {
    let letter = |at: usize| usize::from(name.get(at).copied().unwrap_or_default() & 0x1f);
    let (first, second) = (letter(0), letter(1));
    let last = letter(name.len().wrapping_sub(1));
    (name.len() ^ first << 5 ^ second << 2 ^ last << 4) % BUCKETS_COUNT
}

#[inline]
fn is_named(command: &Command, name: &[u8]) -> bool {
    command.name.len() == name.len()
        && command.name.bytes().zip(name).all(|(own, byte)| own == byte.to_ascii_lowercase())
}

/// Finds a subcommand by its name, ignoring case.
fn subcommand(container: &Command, name: &[u8]) -> Option<&'static Command> {
    let mut all = container.subcommands.iter();
    all.find(|command| is_named(command, name))
}

fn absent() -> impl Iterator<Item = (&'static str, &'static str)> {
    ABSENT.lines().map(|line| line.split_once(' ').unwrap_or((line, "")))
}

/// Whether Redis has a command or a subcommand of this full name, and this release does not.
pub(crate) fn is_absent(name: &str) -> bool {
    absent().any(|(one, _)| one == name)
}

fn unknown(name: &[u8], rest: &[&[u8]]) -> Refusal {
    let shown = &name[..name.len().min(QUOTED_SIZE_MAX)];
    if let Some((_, reason)) = absent().find(|(one, _)| one.as_bytes().eq_ignore_ascii_case(name)) {
        let colon = if reason.is_empty() { "" } else { ": " };
        let after = format!("': Redis has it, this release of Starling does not{colon}{reason}");
        return Refusal::quoting("ERR unknown command '", shown, &after);
    }
    if name.get(..3).is_some_and(|prefix| prefix.eq_ignore_ascii_case(b"ft.")) {
        let after = "': Starling has JSON documents, but no search and no indexes";
        return Refusal::quoting("ERR unknown command '", shown, after);
    }
    if rest.is_empty() {
        return Refusal::quoting("ERR unknown command '", shown, "'");
    }
    let mut text = [b"ERR unknown command '", shown, b"', with args beginning with: "].concat();
    let start = text.len();
    for arg in rest {
        let Some(room) = QUOTED_SIZE_MAX.checked_sub(text.len() - start).filter(|room| *room > 0)
        else {
            break;
        };
        let shown = &arg[..arg.len().min(room)];
        text.extend_from_slice(&[b"'", shown, b"' "].concat());
    }
    Refusal::owned(text)
}

fn unknown_subcommand(container: &Command, word: &[u8]) -> Refusal {
    let shown = &word[..word.len().min(QUOTED_SIZE_MAX)];
    let name = format!("{}|{}", container.name, shown.to_ascii_lowercase().escape_ascii());
    if let Some((_, reason)) = absent().find(|(one, reason)| *one == name && !reason.is_empty()) {
        return Refusal::quoting("ERR unknown subcommand '", shown, &format!("': {reason}"));
    }
    let after = format!("'. Try {} HELP.", container.name.to_ascii_uppercase());
    Refusal::quoting("ERR unknown subcommand '", shown, &after)
}

#[cfg(test)]
mod tests;
