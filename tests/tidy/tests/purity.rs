//! Rule: the pure crates use no clock, thread, socket, file, process or environment.
//!
//! They get `now`, events and a seeded generator as arguments, so the simulator can run the
//! production code deterministically.

use crate::finding::{Finding, verdict};
use crate::lexer::line_of;
use crate::manifest;
use crate::std_paths::std_paths;
use crate::tree::{TREE, shipped_code};

const PURE_CRATES: &[&str] = &[
    "api",
    "json",
    "archive",
    "causality",
    "cells",
    "codec",
    "gossip",
    "histories",
    "host",
    "http",
    "lua",
    "lua-ffi",
    "merkle",
    "node",
    "placement",
    "rdb",
    "redis",
    "replica",
    "resp",
    "sorted",
    "storage",
    "wire",
];

/// The `std::` paths that pure crates must not use, each with the alternative.
const IMPURE_STD: &[(&str, &str)] = &[
    ("time::Instant", "take `now` as an argument"),
    ("time::SystemTime", "take `now` as an argument"),
    ("time::UNIX_EPOCH", "take `now` as an argument"),
    ("net", "push the bytes into the outbox; the driver owns the sockets"),
    ("fs", "ask for it through the outbox or the store; the driver owns the files"),
    ("os", "leave the operating system to the driver"),
    ("thread", "return a deadline or an effect; the driver owns the threads"),
    ("process", "return an error; the driver decides to stop"),
    ("env", "take the setting as an argument"),
];

/// Exemptions: (crate, impure API that the crate exists to wrap).
const EXEMPTIONS: &[(&str, &str)] = &[
    // The store's files, and positioned reads. Clocks and threads still belong to the driver.
    ("storage", "fs"),
    ("storage", "os"),
    // Free disk space, which the standard library does not report.
    ("storage", "rustix"),
];

/// Dependencies that are impure themselves.
const IMPURE_CRATES: &[&str] =
    &["anyhow", "clap", "getrandom", "mimalloc", "rand", "rustix", "socket2", "tokio"];

fn check_source(name: &str, path: &str, text: &str) -> Vec<Finding> {
    let code = shipped_code(text);
    let mut found = Vec::new();
    for (at, used) in std_paths(&code) {
        let is_below = |part: &str| used == part || used.starts_with(&format!("{part}::"));
        let refused = IMPURE_STD.iter().find(|(part, _)| is_below(part));
        if let Some((part, advice)) = refused
            && !EXEMPTIONS.contains(&(name, part))
        {
            let advice = format!("`{name}` is pure, `std::{used}` is not: {advice}");
            found.push(Finding::new(path, line_of(&code, at), advice));
        }
    }
    found
}

fn check_manifest(name: &str, path: &str, text: &str) -> Vec<Finding> {
    let dependencies = manifest::dependencies(text);
    let is_impure = |one: &str| IMPURE_CRATES.contains(&one) && !EXEMPTIONS.contains(&(name, one));
    let impure = dependencies.iter().filter(|one| is_impure(one.name));
    impure
        .map(|one| {
            let advice = format!("`{name}` is pure: leave `{}` to the drivers", one.name);
            Finding::new(path, one.line, advice)
        })
        .collect()
}

#[test]
fn the_repository() {
    let mut found = Vec::new();
    for name in PURE_CRATES {
        let folder = format!("crates/{name}/");
        let sources = TREE.shipped().filter(|(path, _)| path.starts_with(&format!("{folder}src/")));
        found.extend(sources.flat_map(|(path, text)| check_source(name, path, text)));
        let manifest = format!("{folder}Cargo.toml");
        if let Some(text) = TREE.text(&manifest) {
            found.extend(check_manifest(name, &manifest, text));
        }
    }
    verdict("purity", &found);
}

#[test]
fn catches_every_impure_api() {
    for (part, _) in IMPURE_STD {
        let text = format!("//! A file.\nuse std::{part};\n");
        let found = check_source("cells", "a.rs", &text);
        assert_eq!(found.len(), 1, "{part}");
        assert_eq!(found[0].line, 2);
    }
    assert_eq!(
        check_source("cells", "a.rs", "use std::{fmt, time::{Duration, Instant}};").len(),
        1
    );
}

#[test]
fn allows_plain_data_exemptions_and_tests() {
    assert_eq!(check_source("cells", "a.rs", "use std::time::Duration;\n// std::fs\n"), []);
    assert_eq!(check_source("storage", "a.rs", "use std::fs::File;"), []);
    assert_eq!(check_source("storage", "a.rs", "use std::thread;").len(), 1);
    let text = "#[cfg(test)]\nmod tests {\n    use std::env;\n}\n";
    assert_eq!(check_source("cells", "a.rs", text), []);
}

#[test]
fn catches_an_impure_dependency() {
    let text = "[dependencies]\ntokio.workspace = true\n[dev-dependencies]\nrand = \"1\"\n";
    let found = check_manifest("node", "crates/node/Cargo.toml", text);
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].line, 2);
}
