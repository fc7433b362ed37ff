//! JSON documents that merge: a data type on ordinary cells, like those of `cells::types`.
//!
//! A *value* is a scalar, or the mark of an object or an array. A *place* is the root, a member or
//! an element; concurrent writes of one place are *siblings*, of which the last is shown. Every
//! value has an id, and what is inside it is stored under that id. So edits of different places
//! both stay, and replacing a value wins over concurrent edits inside it. Decision 0093.
//!
//! A command reads a document as far as its path leads, plans all its edits, and only then drafts
//! them. So one that fails changes nothing.

mod commands;
mod document;
mod edits;
mod inspect;
mod layout;
mod number;
mod path;
mod rules;
mod sweep;
mod text;

pub use commands::run;
#[cfg(feature = "mutation")]
pub use inspect::key_at;
pub use inspect::{conflicting_paths, name_cell, show_payload, shown, siblings};
pub use layout::Id;
pub use number::Number;
pub use rules::{Mutation, Rules};
pub use sweep::sweep;
pub use text::{Kind, Node, Tree, quote, unquote};

type Result<T, E = api::CallError> = std::result::Result<T, E>;
