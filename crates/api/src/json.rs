//! Operations on a JSON document.

use codec::{coded_enum, coded_struct};
use thiserror::Error;

use crate::{CallError, Operation, SetCondition};

/// The bytes with which [`JsonAction::Members`] says where a member stands.
pub const MEMBER_ORDER_SIZE: usize = 16;

/// One operation on the values that a path selects. Without a document it returns `Nothing`, unless
/// it creates one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonOperation {
    /// A JSONPath, or one of Redis's legacy paths.
    pub path: String,
    /// What is done.
    pub action: JsonAction,
}
coded_struct!(JsonOperation { path, action });

/// What is done with each value. All bytes are JSON texts, which the owner parses.
///
/// Texts are returned as `Optionals` and numbers as `Fields`: one for each value, and `None` where
/// that has the wrong type. Negative indexes count from the end.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are the arguments of Redis's commands")]
pub enum JsonAction {
    /// Returns its text.
    Get,
    /// Returns the size of its text.
    Size,
    /// Returns the name of its type, without quotes.
    Type,
    /// Returns the names of an object's members, as the text of an array.
    Names,
    /// Returns the number of bytes of a string.
    StringLength,
    /// Returns the number of elements of an array.
    ArrayLength,
    /// Returns the number of members of an object.
    ObjectLength,
    /// Returns the first index of a value in an array, or -1.
    Find { value: Vec<u8>, start: i64, stop: i64 },
    /// Returns `Pairs` for the document's first values, and for as many later ones with siblings: a
    /// path, and a scalar or an opening bracket. Hidden siblings follow, whole, under the same
    /// path.
    Outline { limit: u16 },
    /// Returns `Pairs` for the next members of the first object, in the order of their names: the
    /// name, and [`MEMBER_ORDER_SIZE`] bytes that sort as the members do, then the text if it is
    /// wanted. `Nothing` if there is no object.
    Members { after: Vec<u8>, limit: u16, has_texts: bool },
    /// Replaces it, or adds a member or the root. Returns `Done`, or `Nothing` if it wrote nothing.
    Set { value: Vec<u8>, condition: SetCondition },
    /// Returns what `Set` would, and writes nothing.
    TrySet { value: Vec<u8> },
    /// Applies a merge patch, and returns the same as `Set`. Where there is no value yet, Redis
    /// keeps the nulls of the patch, and RFC 7396 does not.
    Merge { patch: Vec<u8>, keeps_nulls: bool },
    /// Replaces the key, of any type, with a document. Returns `Done`.
    Replace { value: Vec<u8> },
    /// Removes it. Returns how many as `Integer`.
    Delete,
    /// Empties a container, or sets a number to 0. Returns how many have changed as `Integer`.
    Clear,
    /// Negates a boolean, and returns it as 0 or 1.
    Toggle,
    /// Computes with a number, and returns the text of the result.
    Calculate { operator: JsonOperator, operand: Vec<u8> },
    /// Appends to a string, and returns its length.
    Append { string: Vec<u8> },
    /// Inserts into an array, without an index at its end. Returns its length.
    Insert { index: Option<i64>, values: Vec<Vec<u8>> },
    /// Removes an element of an array, and returns its text; no bytes if the array is empty.
    Pop { index: i64 },
    /// Keeps only an inclusive range of an array, and returns its length.
    Trim { start: i64, stop: i64 },
}
coded_enum!(JsonAction {
    0 => Get,
    1 => Size,
    2 => Type,
    3 => Names,
    4 => StringLength,
    5 => ArrayLength,
    6 => ObjectLength,
    7 => Find { value, start, stop },
    8 => Outline { limit },
    9 => Set { value, condition },
    10 => TrySet { value },
    11 => Merge { patch, keeps_nulls },
    12 => Replace { value },
    13 => Delete,
    14 => Clear,
    15 => Toggle,
    16 => Calculate { operator, operand },
    17 => Append { string },
    18 => Insert { index, values },
    19 => Pop { index },
    20 => Trim { start, stop },
    21 => Members { after, limit, has_texts },
});

/// How a number is changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonOperator {
    /// Concurrent additions add up.
    Add,
    /// The result is written like any value.
    Multiply,
    /// Likewise.
    Power,
}
coded_enum!(JsonOperator { 0 => Add, 1 => Multiply, 2 => Power });

/// Why an operation on a document was refused, mostly in Redis's words. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum JsonError {
    /// An argument is no JSON.
    #[error("invalid JSON: {0}")]
    Invalid(String),
    /// The path cannot be parsed.
    #[error("invalid path: {0}")]
    InvalidPath(String),
    /// There is no document to write into.
    #[error("new objects must be created at the root")]
    NotAtRoot,
    /// A member can only be added by a path of names and indexes.
    #[error("wrong static path")]
    NotSingular,
    /// There is no element to replace.
    #[error("array index out of range")]
    NoSuchElement,
    /// There is no such place to insert at.
    #[error("index out of bounds")]
    OutOfBounds,
    /// The document would have 128 containers inside each other.
    #[error("recursion limit exceeded")]
    TooDeep,
    /// An integer would leave its range.
    #[error("numeric overflow")]
    Overflow,
    /// A float would leave its range.
    #[error("result is not a number")]
    NotFinite,
    /// The operand is no number.
    #[error("bad input number")]
    NotANumber,
    /// What is appended is no string.
    #[error("wrong type of path value - expected string")]
    NotAString,
    /// An action that cannot be repeated would be.
    #[error("the path selects a value twice, and this command changes each only once")]
    SelectedTwice,
}
coded_enum!(JsonError {
    0 => Invalid(why),
    1 => InvalidPath(why),
    2 => NotAtRoot,
    3 => NotSingular,
    4 => NoSuchElement,
    5 => OutOfBounds,
    6 => TooDeep,
    7 => Overflow,
    8 => NotFinite,
    9 => NotANumber,
    10 => NotAString,
    11 => SelectedTwice,
});

impl JsonAction {
    /// Returns the operation that does this at a path.
    #[must_use]
    pub fn at(self, path: &str) -> Operation {
        Operation::Json(Box::new(JsonOperation { path: path.to_owned(), action: self }))
    }

    /// Returns its arguments that are JSON.
    #[must_use]
    pub fn texts(&self) -> &[Vec<u8>] {
        match self {
            Self::Find { value, .. }
            | Self::Set { value, .. }
            | Self::TrySet { value }
            | Self::Merge { patch: value, .. }
            | Self::Replace { value }
            | Self::Calculate { operand: value, .. }
            | Self::Append { string: value } => std::slice::from_ref(value),
            Self::Insert { values, .. } => values,
            _ => &[],
        }
    }
}

/// Returns whether a path is of the kind that stands for one value, and has other replies.
#[must_use]
pub fn is_legacy_path(path: &str) -> bool {
    !matches!(path.as_bytes(), [b'$'] | [b'$', b'.' | b'[', ..])
}

impl From<JsonError> for CallError {
    fn from(error: JsonError) -> Self {
        Self::Json(Box::new(error))
    }
}
