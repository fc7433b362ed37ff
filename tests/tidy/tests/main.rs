//! Checks the repository against the rules of `docs/style.md` that can be automated.
//!
//! One module per rule. Each has a function from text to findings, a test that runs it over the
//! repository, and tests with bad input that it must catch. Findings are printed as `file:line:
//! advice`. Exempt files are listed in `exceptions`.
//!
//! Left to others: formatting (`cargo fmt`), lints (`cargo clippy`), licences (`cargo deny`).

// Shared by all rules.
mod exceptions;
mod finding;
mod ignore;
mod lexer;
mod manifest;
mod markdown;
mod std_paths;
mod tree;

// The rules about sources.
mod components;
mod cycles;
mod dead_files;
mod index;
mod lengths;
mod lines;
mod module_docs;
mod names;
mod purity;
mod words;

// The rules about the workspace.
mod dependencies;
mod reasons;
mod sizes;
mod unused;

// The rules about documents.
mod links;
mod readme;
mod titles;
