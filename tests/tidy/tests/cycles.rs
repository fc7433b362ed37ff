//! Rule: in the crates between the socket and the node, at most three files import each other in a
//! circle, directly or through others.
//!
//! A file imports another if it names a path into it. Declaring a module is no import; re-exporting
//! from it is one, so a part takes the names of its siblings from them, not from their parent.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, verdict};
use crate::std_paths::paths_from;
use crate::tree::{TREE, shipped_code};

const CRATES: &[&str] = &["redis", "host", "server"];

const FILES_MAX: usize = 3;

/// A module's path within its crate; that of the root is empty.
type Module = Vec<String>;

/// `files` are the sources of one crate, with their paths from `root`.
fn check(root: &str, files: &[(&str, &str)]) -> Vec<Finding> {
    let files: BTreeMap<Module, (&str, &str)> =
        files.iter().map(|file| (module_of(file.0), *file)).collect();
    let modules: BTreeSet<&Module> = files.keys().collect();
    let imports: BTreeMap<&Module, BTreeSet<&Module>> =
        files.iter().map(|(one, (_, text))| (one, imports_of(one, text, &modules))).collect();
    let reached: BTreeMap<_, _> = modules.iter().map(|one| (*one, reach(one, &imports))).collect();
    let circle_of = |one: &Module| -> Vec<&str> {
        let mutual = reached[one].iter().filter(|other| reached[*other].contains(one));
        mutual.map(|other| files[*other].0).collect()
    };
    let circles: BTreeSet<Vec<&str>> = modules.iter().map(|one| circle_of(one)).collect();
    let finding = |circle: &Vec<&str>| {
        let advice = format!("these files import each other: {}", circle.join(", "));
        Finding::new(&format!("{root}{}", circle[0]), 1, advice)
    };
    circles.iter().filter(|circle| circle.len() > FILES_MAX).map(finding).collect()
}

fn module_of(path: &str) -> Module {
    let parts = path.trim_end_matches(".rs").split('/');
    parts.filter(|_| path != "lib.rs").map(String::from).collect()
}

/// The modules into which a module's code names a path.
fn imports_of<'a>(own: &Module, text: &str, all: &BTreeSet<&'a Module>) -> BTreeSet<&'a Module> {
    let code = shipped_code(text);
    let parent = own[..own.len().saturating_sub(1)].to_vec();
    let children = all.iter().filter(|one| one.len() == own.len() + 1 && one.starts_with(own));
    let children = children.map(|child| (child[own.len()].as_str(), (*child).clone()));
    let starts = [("crate", Vec::new()), ("super", parent), ("self", own.clone())];
    let mut found = BTreeSet::new();
    for (word, start) in starts.into_iter().chain(children) {
        let paths = paths_from(&code, word).into_iter();
        for (_, path) in paths.filter(|(at, _)| !code[..*at].ends_with("::")) {
            let mut module = start.clone();
            for part in path.split("::") {
                if part == "super" { drop(module.pop()) } else { module.push(part.into()) }
            }
            while !module.is_empty() && !all.contains(&module) {
                module.pop();
            }
            found.extend(all.get(&module).copied());
        }
    }
    found
}

/// The modules that one imports, directly or through others.
fn reach<'a>(
    from: &Module,
    imports: &BTreeMap<&'a Module, BTreeSet<&'a Module>>,
) -> BTreeSet<&'a Module> {
    let (mut reached, mut left) = (BTreeSet::new(), Vec::from_iter(imports[from].iter().copied()));
    while let Some(next) = left.pop() {
        if reached.insert(next) {
            left.extend(&imports[next]);
        }
    }
    reached
}

#[test]
fn the_repository() {
    let found = CRATES.iter().flat_map(|name| {
        let root = format!("crates/{name}/src/");
        let inner =
            TREE.shipped().filter_map(|(path, text)| Some((path.strip_prefix(&root)?, text)));
        let files: Vec<_> = inner.collect();
        assert!(!files.is_empty(), "there is no crate {name}");
        check(&root, &files)
    });
    verdict("cycles", &found.collect::<Vec<_>>());
}

#[test]
fn a_circle_of_four_is_found_however_its_imports_are_written() {
    let circle = |last| {
        let files = [
            ("lib.rs", "mod a; mod d; pub use a::A;"),
            ("a.rs", "mod b; mod c; use b::B;"),
            ("a/b.rs", "use super::{c::C};"),
            ("a/c.rs", "fn f() { super::super::d::g() }"),
            ("d.rs", last),
        ];
        check("", &files).len()
    };
    assert_eq!(circle("use crate::a::A;"), 1);
    assert_eq!(circle("use crate::{x::Y, A};"), 1);
    assert_eq!(circle("use crate::a::b::B;"), 0, "three files may");
    assert_eq!(circle("// use crate::a::A;"), 0);
}
