//! Rule: no unfinished work, retired terms or machine-specific paths.

use crate::finding::{Finding, verdict};
use crate::tree::TREE;

/// One banned word.
struct Word {
    text: &'static str,
    /// The suffixes of the files that it is banned in.
    suffixes: &'static [&'static str],
    advice: &'static str,
}

const RUST: &[&str] = &[".rs"];
const WRITTEN: &[&str] =
    &[".rs", ".toml", ".js", ".css", ".html", ".sh", ".py", ".ci/run", ".yml", ".yaml", ".md"];
const TEXTS: &[&str] = &[".rs", ".md"];
const DOCUMENTS: &[&str] = &[".md", ".html", ".toml", ".yml", ".yaml"];

const WORDS: &[Word] = &[
    Word { text: "todo!(", suffixes: RUST, advice: "finish it or leave it out" },
    Word { text: "unimplemented!(", suffixes: RUST, advice: "finish it or leave it out" },
    Word { text: "TODO", suffixes: WRITTEN, advice: "do it now, or open an issue" },
    Word { text: "FIXME", suffixes: WRITTEN, advice: "fix it now, or open an issue" },
    Word { text: "XXX", suffixes: WRITTEN, advice: "fix it now, or explain the problem" },
    Word { text: "#[ignore", suffixes: RUST, advice: "fix the test or delete it" },
    Word { text: "dbg!(", suffixes: RUST, advice: "delete the debugging aid" },
    // Retired project jargon; use the standard term.
    Word { text: "beat", suffixes: TEXTS, advice: "say exchange round" },
    Word { text: "deed", suffixes: TEXTS, advice: "say operation, or action" },
    Word { text: "errand", suffixes: TEXTS, advice: "say client action" },
    Word { text: "foresee", suffixes: TEXTS, advice: "say prefetch" },
    Word { text: "glance", suffixes: TEXTS, advice: "say point read" },
    Word { text: "heed", suffixes: TEXTS, advice: "say check, or detect" },
    Word { text: "lobby", suffixes: TEXTS, advice: "say hub" },
    Word { text: "manner", suffixes: TEXTS, advice: "say consistency" },
    Word { text: "patience", suffixes: TEXTS, advice: "say timeout" },
    Word { text: "stand-in", suffixes: TEXTS, advice: "say fallback node" },
    Word { text: "succession", suffixes: TEXTS, advice: "say overwrite" },
    Word { text: "takeover", suffixes: TEXTS, advice: "say snapshot sync" },
    Word { text: "carry_out", suffixes: TEXTS, advice: "say execute, or run" },
    Word { text: "has_end", suffixes: TEXTS, advice: "say has_expiry" },
    Word { text: "News", suffixes: TEXTS, advice: "say control message" },
    Word { text: "Said", suffixes: TEXTS, advice: "say publication" },
    Word { text: "Wish", suffixes: TEXTS, advice: "say access request" },
    Word { text: "mended", suffixes: TEXTS, advice: "say restored" },
    Word { text: "mending", suffixes: TEXTS, advice: "say repairing" },
    Word { text: "unmended", suffixes: TEXTS, advice: "say unrepaired" },
    Word { text: "given_back", suffixes: TEXTS, advice: "say offered" },
    Word { text: "passed_on", suffixes: TEXTS, advice: "say forwarded" },
    Word { text: "short_of_copies", suffixes: TEXTS, advice: "say under_replicated" },
    Word { text: "late_name", suffixes: TEXTS, advice: "say late_dot" },
    Word { text: "Soundness", suffixes: TEXTS, advice: "say health" },
    Word { text: "Standing", suffixes: TEXTS, advice: "say status" },
    Word { text: "Unheard", suffixes: TEXTS, advice: "say unconfirmed" },
    Word { text: "Unled", suffixes: TEXTS, advice: "say no primary" },
    Word { text: "/home/", suffixes: DOCUMENTS, advice: "write a path from the repository root" },
    Word { text: "/tmp/", suffixes: DOCUMENTS, advice: "write a path any reader has" },
    Word { text: "/root/", suffixes: DOCUMENTS, advice: "write a path any reader has" },
    Word { text: "/Users/", suffixes: DOCUMENTS, advice: "write a path any reader has" },
];

/// Banned in comments, where they hide whether a client, a node or a caller is meant.
const VAGUE: [&str; 5] = ["whoever", "somebody", "nobody", "everybody", "anybody"];

fn check(path: &str, text: &str) -> Vec<Finding> {
    let bound: Vec<&Word> = WORDS
        .iter()
        .filter(|word| word.suffixes.iter().any(|suffix| path.ends_with(suffix)))
        // The changelog says what was renamed.
        .filter(|word| path != "CHANGELOG.md" || word.suffixes != TEXTS)
        .collect();
    let mut found = Vec::new();
    for (index, line) in text.lines().enumerate() {
        if path.ends_with(RUST[0]) && line.trim_start().starts_with("//") {
            let comment = line.to_lowercase();
            for word in VAGUE.iter().filter(|word| has(&comment, word)) {
                found.push(Finding::new(path, index + 1, format!("`{word}`: name what is meant")));
            }
        }
        for word in bound.iter().filter(|word| has(line, word.text)) {
            found.push(Finding::new(path, index + 1, format!("`{}`: {}", word.text, word.advice)));
        }
    }
    found
}

/// Whether `word` occurs in `line`, other than as part of a longer word or path.
fn has(line: &str, word: &str) -> bool {
    let is_letter = |one: char| one.is_alphanumeric() || one == '_';
    // `see /tmp/x` is an absolute path; `a/tmp/x` and `../tmp/x` are relative and allowed.
    let joins_before = |one: char| match word.starts_with('/') {
        true => is_letter(one) || matches!(one, '.' | '-' | '}'),
        false => word.starts_with(is_letter) && is_letter(one),
    };
    let joins_after = |one: char| word.ends_with(is_letter) && is_letter(one);
    line.match_indices(word).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        let after = line[at + word.len()..].chars().next();
        !before.is_some_and(joins_before) && !after.is_some_and(joins_after)
    })
}

#[test]
fn the_repository() {
    let found: Vec<_> = TREE.texts("").flat_map(|(path, text)| check(path, text)).collect();
    verdict("words", &found);
}

#[test]
fn catches_every_word_in_every_file_it_is_refused_in() {
    for word in WORDS {
        for suffix in word.suffixes {
            let text = format!("first\n  {} rest\n", word.text);
            let found = check(&format!("a{suffix}"), &text);
            assert_eq!(found.len(), 1, "{} in {suffix}", word.text);
            assert_eq!(found[0].line, 2);
        }
    }
}

#[test]
fn longer_words_and_our_own_paths_pass() {
    for text in ["my_todo!(", "TODOS", "XXXL", "a_dbg!(x)", "docs/tmp/x", "../tmp/x"] {
        assert_eq!(check("a.rs", text), [], "{text}");
        assert_eq!(check("a.md", text), [], "{text}");
    }
    assert_eq!(check("a.rs", "let path = \"/tmp/x\";"), []);
}
