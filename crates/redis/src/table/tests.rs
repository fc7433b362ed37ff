//! Invariants of the command table.

use std::collections::BTreeSet;

use super::*;
use crate::command::Group;
use crate::command::{Category, Flag};
use crate::families::table;
use crate::keyspec::Span;

#[test]
fn names_are_lowercase_and_unique() {
    let names: BTreeSet<_> = table().rows().map(Command::full_name).collect();
    assert_eq!(names.len(), table().rows().count());
    for command in table().rows() {
        assert_eq!(command.name, command.name.to_ascii_lowercase());
        assert!(!command.summary.is_empty());
    }
}

#[test]
fn every_row_is_found_by_its_name_in_any_case() {
    for command in table().rows() {
        let name = command.full_name().to_uppercase();
        let found = table().by_full_name(name.as_bytes()).map(Command::full_name);
        assert_eq!(found, Some(command.full_name()));
    }
    for odd in ["", "ge", "gett", "client|", "|", "client|nope", "get|x"] {
        assert!(table().by_full_name(odd.as_bytes()).is_none(), "{odd}");
    }
    assert!(table().command(&[b'a'; 64]).is_none());
}

#[test]
fn categories_are_listed_in_their_order() {
    assert!(Category::ALL.iter().all(|(name, category)| category.name() == *name));
}

#[test]
fn every_row_has_a_handler_or_subcommands() {
    for command in table().rows() {
        assert!(command.handler.is_some() || !command.subcommands.is_empty(), "{}", command.name);
    }
}

/// Commands about all keys, which name none.
const OF_ALL_KEYS: [&str; 6] = ["dbsize", "flushall", "flushdb", "keys", "randomkey", "scan"];

#[test]
fn rows_are_consistent() {
    for command in table().rows() {
        let name = command.full_name();
        let has = |flag| command.flags.contains(&flag);
        assert!(!(has(Flag::Write) && has(Flag::Readonly)), "{name}");
        let of_data = !matches!(
            command.group,
            Group::Connection
                | Group::Server
                | Group::Cluster
                | Group::PubSub
                | Group::Scripting
                | Group::Starling
                | Group::Transactions
        );
        if command.handler.is_none() || command.name == "help" {
            // Container and help commands access no data.
            continue;
        }
        if OF_ALL_KEYS.contains(&command.name) {
            assert!(command.keys[0].is_none() && has(Flag::Write) != has(Flag::Readonly), "{name}");
            continue;
        }
        let waits_for_owners = command.name.starts_with("wait");
        let runs_others = matches!(command.group, Group::Transactions | Group::Scripting);
        if runs_others || waits_for_owners {
            // The commands that they run or wait for have their own flags.
            continue;
        }
        assert_eq!(has(Flag::Write) || has(Flag::Readonly), command.keys[0].is_some(), "{name}");
        assert!(command.keys[0].is_some() || !of_data, "{name} is about data and has no key");
        let mut writes = 0;
        for (at, keys) in command.key_specs().enumerate() {
            let needed = command.arity.unsigned_abs() as usize;
            let is_optional = at > 0 || matches!(keys.span, Span::AfterKeyword(_));
            assert!(keys.first < needed || is_optional, "{name}: its first key is always there");
            let takes_any = matches!(keys.span, Span::Rest { .. } | Span::AllButLast);
            assert!(!takes_any || command.arity < 0, "{name}");
            let modes: Vec<_> = keys.access.iter().filter(|one| one.len() == 2).collect();
            assert_eq!(modes.len(), 1, "{name}: one of RO, RW, OW, RM");
            writes += usize::from(*modes[0] != "RO");
        }
        assert_eq!(writes > 0, has(Flag::Write), "{name}: a write command has a written key");
    }
}

#[test]
fn unsupported_commands_are_not_in_the_table() {
    let absent: Vec<_> = absent().map(|(name, _)| name).collect();
    assert!(absent.is_sorted());
    assert!(absent.contains(&"swapdb"));
    for name in absent {
        assert!(table().command(name.as_bytes()).is_none(), "{name} is implemented: unlist it");
    }
}

#[test]
fn arity_is_exact_or_a_minimum() {
    let takes = |name: &str, count| table().command(name.as_bytes()).expect("a row").takes(count);
    assert_eq!([1, 2, 3].map(|count| takes("get", count)), [false, true, false]);
    assert_eq!([2, 3, 90].map(|count| takes("set", count)), [false, true, true]);
    assert_eq!([1, 2].map(|count| takes("ping", count)), [true, true]);
}

/// The document's table of commands is this table: each group's row lists its names in order.
#[test]
fn every_command_is_documented() {
    let document = include_str!("../../../../docs/redis/commands.md");
    let groups: BTreeSet<_> =
        table().commands().iter().map(|command| command.group.name()).collect();
    let row = |group: &str| {
        let of_group =
            table().rows().filter(|one| one.group.name() == group && one.handler.is_some());
        let name = |one: &Command| one.full_name().to_uppercase().replace('|', " ");
        let names: Vec<_> = of_group.map(name).collect();
        format!("| {group} | {} |\n", names.join(", "))
    };
    let missing = groups.into_iter().map(row).filter(|row| !document.contains(row.as_str()));
    let missing: String = missing.collect();
    assert!(missing.is_empty(), "docs/redis/commands.md lacks:\n{missing}");
}
