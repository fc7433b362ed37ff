//! Operations on a text.

pub use cells::types::text::{Splice, TextError};
use codec::coded_enum;

use crate::SealedContext;

/// One operation on a text. An absent key is the empty text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TextOperation {
    /// Returns the text in UTF-8 as `Value`.
    Get,
    /// Returns the text and its context as `Text`.
    GetWithContext,
    /// Returns the number of characters as `Integer`.
    Length,
    /// Applies all splices or none, each to the result of the one before. Returns `Edited`.
    Edit {
        /// The text that the indexes refer to; `None` for the present one.
        context: Option<SealedContext>,
        /// The splices.
        splices: Vec<Splice>,
    },
    /// Replaces the key, of any type, with a text. Returns `Done`.
    Replace {
        /// The text; an empty one deletes the key.
        text: String,
    },
}
coded_enum!(TextOperation {
    0 => Get,
    1 => GetWithContext,
    2 => Length,
    3 => Edit { context, splices },
    4 => Replace { text },
});
