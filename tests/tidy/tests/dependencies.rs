//! Rule: crates depend on each other only as the table allows.
//!
//! Missing edges are deliberate: for example, `gossip` must not know about keys. A new edge needs a
//! decision record in `docs/decisions` and a line in `ARCHITECTURE.md`.

use crate::finding::{Finding, verdict};
use crate::manifest;
use crate::tree::TREE;

/// The workspace crates that a crate may depend on.
enum May {
    Use(&'static [&'static str]),
    AllBut(&'static str),
    All,
}

use May::{All, AllBut, Use};

/// Leaf crates that any crate may use.
const LEAF_CRATES: &[&str] = &["sorted", "codec", "marks"];

/// Every crate, bottom up. Dev-dependencies are exempt.
const TABLE: &[(&str, May)] = &[
    ("sorted", Use(&[])),
    ("codec", Use(&[])),
    ("marks", Use(&[])),
    // Pure data.
    ("causality", Use(&[])),
    ("cells", Use(&["causality"])),
    ("merkle", Use(&[])),
    ("placement", Use(&["causality"])),
    // Message types and state machines.
    ("api", Use(&["causality", "cells"])),
    ("json", Use(&["api", "causality", "cells"])),
    ("gossip", Use(&["causality"])),
    ("wire", Use(&["api", "causality", "cells", "merkle", "placement", "gossip"])),
    ("storage", Use(&[])),
    // The database.
    ("replica", Use(&["causality", "cells", "merkle", "placement", "wire", "storage"])),
    (
        "node",
        Use(&[
            "causality",
            "cells",
            "merkle",
            "placement",
            "api",
            "json",
            "wire",
            "gossip",
            "storage",
            "replica",
        ]),
    ),
    ("archive", Use(&["causality", "cells", "json", "wire", "storage", "replica"])),
    // Client protocols: translation only. They use the value types of `causality` and `cells`.
    ("resp", Use(&[])),
    ("rdb", Use(&[])),
    ("lua-ffi", Use(&[])),
    ("lua", Use(&["resp", "lua-ffi"])),
    ("redis", Use(&["api", "resp", "causality", "cells", "placement", "lua", "rdb", "json"])),
    ("http", Use(&["api", "causality", "cells"])),
    // All between a socket and the node.
    (
        "host",
        Use(&[
            "api",
            "causality",
            "cells",
            "http",
            "json",
            "node",
            "placement",
            "redis",
            "replica",
            "resp",
            "storage",
            "wire",
        ]),
    ),
    // Drivers and tools.
    ("histories", Use(&["resp"])),
    ("config", Use(&["api", "causality", "host", "node", "placement", "redis", "storage"])),
    ("server", AllBut("sim")),
    ("sim", AllBut("server")),
    ("starling", All),
    ("bench", Use(&["api", "resp"])),
    ("kit", Use(&["histories", "resp"])),
    ("faults", Use(&["histories", "kit", "resp"])),
    ("lab", AllBut("server")),
    // For tests only. `decoders` has the fuzz entry points for the decoders of all crates.
    ("decoders", All),
    ("tidy", Use(&[])),
    ("timeline", Use(&["kit"])),
    ("shop", Use(&["kit"])),
    ("editor", Use(&["kit"])),
];

/// Checks the manifest of the crate `name`; `crates` lists all workspace crates.
fn check(name: &str, text: &str, crates: &[&str]) -> Vec<Finding> {
    let path = TREE.manifest_of(name);
    let Some((_, may)) = TABLE.iter().find(|(known, _)| *known == name) else {
        let advice = format!("give `{name}` a row in tests/tidy/tests/dependencies.rs");
        return vec![Finding::new(&path, 1, advice)];
    };
    let is_allowed = |used: &str| match may {
        Use(list) => list.contains(&used) || LEAF_CRATES.contains(&used),
        AllBut(one) => *one != used,
        All => true,
    };
    let used = manifest::dependencies(text);
    used.iter()
        .filter(|one| crates.contains(&one.name) && !is_allowed(one.name))
        .map(|one| {
            let advice =
                format!("`{name}` must not know `{}`: move the code or the edge", one.name);
            Finding::new(&path, one.line, advice)
        })
        .collect()
}

#[test]
fn the_repository() {
    let crates = TREE.crates();
    let mut found = Vec::new();
    for name in &crates {
        let text = TREE.text(&TREE.manifest_of(name)).expect("listed by the tree");
        found.extend(check(name, text, &crates));
    }
    verdict("dependencies", &found);
}

#[test]
fn catches_an_edge_that_is_not_in_the_table() {
    let crates = ["causality", "cells", "codec", "server", "sim"];
    let text = "[dependencies]\ncells.workspace = true\ncodec.workspace = true\nmemchr = \"2\"\n";
    let found = check("causality", text, &crates);
    assert_eq!(found.len(), 1);
    assert_eq!((found[0].path.as_str(), found[0].line), ("crates/causality/Cargo.toml", 2));
    assert_eq!(check("cells", "[dependencies]\ncausality.workspace = true\n", &crates), []);
    assert_eq!(check("server", "[dependencies.sim]\nworkspace = true\n", &crates).len(), 1);
    assert_eq!(check("starling", "[dependencies.sim]\nworkspace = true\n", &crates), []);
    assert_eq!(check("causality", "[dev-dependencies]\ncells.workspace = true\n", &crates), []);
}

#[test]
fn catches_a_crate_without_a_row() {
    assert_eq!(check("newcomer", "", &["newcomer"]).len(), 1);
}

#[test]
fn the_table_goes_bottom_up() {
    for (index, (name, may)) in TABLE.iter().enumerate() {
        if let Use(list) = may {
            let is_below = |used: &str| TABLE[..index].iter().any(|(one, _)| *one == used);
            let up: Vec<_> = list.iter().filter(|used| !is_below(used)).collect();
            assert!(up.is_empty(), "`{name}` depends on a higher crate: {up:?}");
        }
    }
}
