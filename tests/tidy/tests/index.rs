//! Rule: every document is listed in the index, from which the book's contents are made.

use crate::finding::{Finding, verdict};
use crate::tree::TREE;

/// Checks one document. A folder with an index of its own lists its documents there.
fn check(path: &str, text_of: impl Fn(&str) -> Option<&'static str>) -> Option<Finding> {
    let (folder, name) = path.rsplit_once('/')?;
    let own = text_of(&format!("{folder}/README.md")).filter(|_| name != "README.md");
    let (index, link) = match own {
        Some(index) => (index, name),
        None => (text_of("docs/README.md")?, path.strip_prefix("docs/")?),
    };
    let is_listed = link == "README.md" || index.contains(&format!("]({link})"));
    (!is_listed).then(|| Finding::new(path, 1, "list it in the index, README.md"))
}

#[test]
fn the_repository() {
    let documents = TREE.texts(".md").filter(|(path, _)| path.starts_with("docs/"));
    let found = documents.filter_map(|(path, _)| check(path, |path| TREE.text(path)));
    verdict("index", &found.collect::<Vec<_>>());
}

#[test]
fn catches_a_document_that_is_not_listed() {
    let text_of = |path: &str| match path {
        "docs/README.md" => Some("[A](a.md) [B](b/b.md)"),
        "docs/c/README.md" => Some("[C](c.md)"),
        _ => None,
    };
    for path in ["docs/README.md", "docs/a.md", "docs/b/b.md", "docs/c/c.md"] {
        assert_eq!(check(path, text_of), None);
    }
    for path in ["docs/b.md", "docs/b/a.md", "docs/c/a.md", "docs/c/README.md"] {
        assert!(check(path, text_of).is_some(), "{path}");
    }
}
