//! `starling import users`: loads an ACL file of Redis or Valkey.

use std::path::Path;

use anyhow::{Context as _, anyhow, bail, ensure};

use super::target::Target;
use crate::{Exit, output};

/// One line of the file.
struct Entry<'a> {
    name: &'a str,
    rules: Vec<String>,
}

pub(super) fn run(target: &mut Target, path: &Path) -> anyhow::Result<Exit> {
    let text =
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let mut entries: Vec<Entry<'_>> = Vec::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let place = || format!("no user was changed: {}, line {number}", path.display());
        let entry = parse(line).with_context(place)?;
        ensure!(entries.iter().all(|it| it.name != entry.name), "{}: a duplicate user", place());
        entries.push(entry);
    }
    // This connection's user may lose the right to change the others.
    let own = target.ask(0, &[b"ACL", b"WHOAMI"])?;
    entries.sort_by_key(|entry| Some(entry.name.as_bytes()) == own.as_bytes());
    for Entry { name, rules } in &entries {
        let words =
            ["ACL", "SETUSER", name, "reset"].into_iter().chain(rules.iter().map(String::as_str));
        let set = target.ask(0, &Vec::from_iter(words.map(str::as_bytes)));
        set.with_context(|| format!("cannot set the user {name}, or those after it"))?;
    }
    output::line(format!("imported {} user(s)", entries.len()))
}

fn parse(line: &str) -> anyhow::Result<Entry<'_>> {
    let mut words = line.split_ascii_whitespace();
    let (Some("user"), Some(name)) = (words.next(), words.next()) else {
        bail!("expected `user NAME RULE...`");
    };
    let rules = redis::join_selectors(words).map_err(|first| anyhow!("`{first}` is not closed"))?;
    let mut user = redis::User::default();
    // The node hashes passwords.
    for rule in rules.iter().filter(|rule| !rule.starts_with(['>', '<'])) {
        user.apply(rule).with_context(|| format!("`{rule}`"))?;
    }
    Ok(Entry { name, rules })
}
