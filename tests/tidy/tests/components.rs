//! Rule: the components of crate `node` use only those below them in the table.

use crate::finding::{Finding, verdict};
use crate::tree::TREE;

/// Each component and the components that it may use. Unlisted modules hold shared state: any
/// component may use them, and they may use no component.
const COMPONENTS: &[(&str, &[&str])] = &[
    (
        "node",
        &[
            "startup",
            "coordinator",
            "agreement",
            "homes",
            "replication",
            "anti_entropy",
            "maintenance",
            "execute",
            "proposals",
            "primaries",
        ],
    ),
    ("report", &["node", "forwarding", "replication", "anti_entropy", "primaries"]),
    ("startup", &["replication"]),
    (
        "coordinator",
        &["agreement", "rights", "forwarding", "homes", "execute", "proposals", "primaries"],
    ),
    ("agreement", &["homes", "execute", "primaries"]),
    ("rights", &["execute", "primaries"]),
    ("forwarding", &["homes", "primaries"]),
    ("homes", &["primaries"]),
    ("proposals", &["replication", "primaries"]),
    ("maintenance", &["anti_entropy", "execute", "primaries"]),
    ("replication", &["primaries"]),
    ("anti_entropy", &["primaries"]),
    ("execute", &["primaries"]),
    ("primaries", &[]),
];

fn check(path: &str, text: &str) -> Vec<Finding> {
    let Some(inner) = path.strip_prefix("crates/node/src/") else { return Vec::new() };
    let own = inner.split(['/', '.']).next().unwrap_or_default();
    let allowed = COMPONENTS.iter().find(|(name, _)| *name == own).map_or(&[][..], |row| row.1);
    let mut found = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let code = line.split("//").next().unwrap_or_default();
        for (other, _) in COMPONENTS {
            if *other != own
                && !allowed.contains(other)
                && code.contains(&format!("crate::{other}"))
            {
                let advice = format!("`{own}` must not use `{other}`: emit an `Effect`");
                found.push(Finding::new(path, index + 1, advice));
            }
        }
    }
    found
}

#[test]
fn the_repository() {
    let found: Vec<_> = TREE.texts(".rs").flat_map(|(path, text)| check(path, text)).collect();
    verdict("components", &found);
}

#[test]
fn a_component_must_not_use_one_above_it() {
    let (up, down) = ("use crate::node::Node;", "use crate::primaries::Primaries;");
    assert_eq!(check("crates/node/src/replication/hints.rs", up).len(), 1);
    assert_eq!(check("crates/node/src/replication/hints.rs", down).len(), 0);
    assert_eq!(check("crates/node/src/context.rs", down).len(), 1);
}
