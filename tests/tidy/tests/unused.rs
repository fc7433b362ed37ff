//! Rule: every dependency is used, since each one costs build time.

use crate::finding::{Finding, verdict};
use crate::lexer;
use crate::manifest;
use crate::tree::TREE;

/// Dependencies that no source names: they choose features of others, or supply C sources.
const UNNAMED: &[&str] = &["lua-src", "mlua-sys", "reqwest"];

/// Checks the dependencies of every kind in a manifest.
fn check(path: &str, text: &str, is_used: impl Fn(&str) -> bool) -> Vec<Finding> {
    let mut found = Vec::new();
    for row in manifest::rows(text) {
        let name = row.key.trim_end_matches(".workspace");
        if row.section.ends_with("dependencies") && !is_used(name) {
            found.push(Finding::new(path, row.line, format!("remove `{name}`: it is not used")));
        }
    }
    found
}

/// Whether a path in a source file begins with a dependency's name.
fn is_named(source: &str, dependency: &str) -> bool {
    let name = dependency.replace('-', "_");
    lexer::words(source, &name).any(|at| {
        let after = &source[at + name.len()..];
        !source[..at].ends_with("crate::") && (after.starts_with("::") || after.starts_with(" as "))
    })
}

#[test]
fn the_repository() {
    let mut found = Vec::new();
    let mut inherited = Vec::new();
    for name in TREE.crates() {
        let path = TREE.manifest_of(name);
        let text = TREE.text(&path).expect("listed by the tree");
        let is_own = |file: &str| {
            file.starts_with(path.trim_end_matches("Cargo.toml"))
                || name == "starling" && file.starts_with("tests/processes/")
        };
        found.extend(check(&path, text, |used| {
            UNNAMED.contains(&used)
                || TREE.texts(".rs").any(|(file, source)| is_own(file) && is_named(source, used))
        }));
        let rows = manifest::rows(text);
        inherited.extend(rows.iter().map(|row| row.key.trim_end_matches(".workspace")));
    }
    let root = TREE.text("Cargo.toml").expect("the workspace has a manifest");
    found.extend(check("Cargo.toml", root, |name| inherited.contains(&name)));
    verdict("unused", &found);
}

#[test]
fn catches_a_dependency_that_no_path_names() {
    let text = "[dependencies]\na-b.workspace = true\n[dev-dependencies]\ntime.workspace = true\n";
    let source = "use a_b::C; use crate::time::D; let time = 1;";
    let found = check("Cargo.toml", text, |name| is_named(source, name));
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].line, 4);
}
