//! The arguments of commands as `COMMAND DOCS` describes them, for the hints of `redis-cli`.
//!
//! `syntax.txt` has a line for each command that takes any. Handlers parse by themselves.
//!
//! ```text
//! TOKEN  value  key  @another-key  [optional]  <grouped>  one | other  repeated...
//! ```

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::SplitWhitespace;
use std::sync::LazyLock;

use resp::Writer;

use crate::command::Command;

/// The names of the values that are not just strings, by their types.
const TYPES: [(&str, &str); 4] = [
    (
        "integer",
        "bit bits capacity client-id count cursor db decrement delete destination-db \
        entries-added entries-read expansion frequency index iterator len limit milliseconds \
        min-match-len ms num-matches numfields numids numkeys numlocal numreplicas protover rank \
        seconds slot ttl units",
    ),
    ("double", "error-rate height latitude longitude radius score weight width"),
    ("unix-time", "unix-time-milliseconds unix-time-seconds"),
    ("pattern", "library-name-pattern pattern"),
];

static ARGUMENTS: LazyLock<BTreeMap<&str, Vec<Argument>>> = LazyLock::new(|| {
    let parse = |line: &'static str| {
        let (name, syntax) = line.split_once(' ').expect("a name and its arguments");
        let signs = ["[", "]", "<", ">", "..."].into_iter();
        let spaced = signs.fold(syntax.to_owned(), |text, it| text.replace(it, &format!(" {it} ")));
        let words = &mut spaced.split_whitespace().peekable();
        let arguments = sequence(words);
        assert_eq!(words.next(), None, "the brackets of {name} match");
        (name, arguments)
    };
    include_str!("syntax.txt").lines().map(parse).collect()
});

/// A word of a command, or a group of them.
#[derive(Debug, Default)]
pub(crate) struct Argument {
    name: String,
    /// As `COMMAND DOCS` names it.
    kind: &'static str,
    /// The keyword that it is, or that comes before it.
    token: Option<String>,
    flags: Vec<&'static str>,
    parts: Vec<Self>,
}

type Words<'a> = Peekable<SplitWhitespace<'a>>;

/// Returns the arguments of a command, after its name.
pub(crate) fn arguments_of(command: &Command) -> &'static [Argument] {
    ARGUMENTS.get(command.full_name().as_str()).map_or(&[], Vec::as_slice)
}

/// Writes the arguments of a command.
pub(crate) fn write_arguments(command: &Command, writer: &mut Writer<'_>) {
    let last = command.key_specs().count().saturating_sub(1);
    write_all(arguments_of(command), &mut (0..).map(|index| last.min(index)), writer);
}

/// `specs` has the index of the key specification for each key.
fn write_all(all: &[Argument], specs: &mut dyn Iterator<Item = usize>, writer: &mut Writer<'_>) {
    writer.array(all.len());
    for Argument { name, kind, token, flags, parts } in all {
        let spec = (*kind == "key").then(|| specs.next()).flatten();
        let extras = [spec.is_some(), token.is_some(), !flags.is_empty()];
        writer.map(3 + extras.into_iter().filter(|is_there| *is_there).count());
        writer.field("name").bulk(name.as_bytes());
        writer.field("type").bulk(kind.as_bytes());
        if parts.is_empty() {
            writer.field("display_text").bulk(name.as_bytes());
        }
        if let Some(index) = spec {
            writer.field("key_spec_index").count(index);
        }
        if let Some(token) = token {
            writer.field("token").bulk(token.as_bytes());
        }
        if !flags.is_empty() {
            writer.field("flags").set(flags.len());
            flags.iter().for_each(|flag| writer.simple(flag));
        }
        if !parts.is_empty() {
            write_all(parts, specs, writer.field("arguments"));
        }
    }
}

/// Parses up to the end of a group or of one of its choices.
fn sequence(words: &mut Words<'_>) -> Vec<Argument> {
    let mut all = Vec::<Argument>::new();
    while let Some(word) = words.next_if(|word| !["]", ">", "|"].contains(word)) {
        let mut next = if ["[", "<"].contains(&word) { group(words) } else { single(word) };
        next.flags.extend((word == "[").then_some("optional"));
        if words.next_if_eq(&"...").is_some() {
            next.flags.push("multiple");
            next.flags.extend(next.token.is_some().then_some("multiple_token"));
        }
        if next.token.is_none()
            && word != "["
            && let Some(keyword) = all.pop_if(|it| it.kind == "pure-token" && it.flags.is_empty())
        {
            next.token = keyword.token;
        }
        all.push(next);
    }
    all
}

/// Parses what follows an opening bracket, and the closing one.
fn group(words: &mut Words<'_>) -> Argument {
    let mut choices = vec![joined("block", sequence(words))];
    while words.next().expect("a closing bracket") == "|" {
        choices.push(joined("block", sequence(words)));
    }
    joined("oneof", choices)
}

fn joined(kind: &'static str, mut parts: Vec<Argument>) -> Argument {
    if parts.len() == 1 {
        return parts.remove(0);
    }
    Argument { name: format!("{}-{kind}", parts[0].name), kind, parts, ..Argument::default() }
}

fn single(word: &str) -> Argument {
    let name = word.trim_start_matches('@').to_ascii_lowercase();
    let token = (!word.contains(char::is_lowercase)).then(|| word.to_owned());
    let listed = TYPES.iter().find(|(_, names)| names.split(' ').any(|it| it == name));
    let kind = match word {
        _ if token.is_some() => "pure-token",
        _ if word == "key" || word.starts_with('@') => "key",
        _ => listed.map_or("string", |(kind, _)| kind),
    };
    Argument { name, kind, token, ..Argument::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::families::table;

    fn fewest_words(argument: &Argument) -> usize {
        let parts = argument.parts.iter().map(fewest_words);
        let count = match argument.kind {
            _ if argument.flags.contains(&"optional") => return 0,
            "pure-token" => 0,
            "oneof" => parts.min().unwrap(),
            "block" => parts.sum(),
            _ => 1,
        };
        count + usize::from(argument.token.is_some())
    }

    fn has(all: &[Argument], is_it: fn(&Argument) -> bool) -> bool {
        all.iter().any(|one| is_it(one) || has(&one.parts, is_it))
    }

    #[test]
    fn every_command_has_a_syntax_that_fits_its_arity_and_its_keys() {
        let mut misfits = Vec::new();
        for command in table().rows().filter(|it| it.subcommands.is_empty()) {
            let all = arguments_of(command);
            let names_count = 1 + usize::from(command.container.is_some());
            let count = names_count + all.iter().map(fewest_words).sum::<usize>();
            let varies = has(all, |it| !it.flags.is_empty() || it.kind == "oneof");
            let has_keys = command.key_specs().next().is_some();
            // These two take further words only to ignore or refuse them.
            let is_open = matches!(&*command.full_name(), "quit" | "cluster|failover");
            let fits = count == command.arity.unsigned_abs() as usize
                && (varies || is_open || command.arity > 0)
                && has_keys == has(all, |it| it.kind == "key");
            misfits.extend((!fits).then(|| command.full_name()));
        }
        assert_eq!(misfits, [""; 0], "mend their lines in syntax.txt");
        for name in ARGUMENTS.keys() {
            assert!(table().by_full_name(name.as_bytes()).is_some(), "{name} is no command");
        }
    }
}
