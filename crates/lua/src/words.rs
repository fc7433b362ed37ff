//! The name and the arguments of a command that a script calls.

use std::borrow::Cow;

use lua_ffi::Argument;
use resp::DoubleText;

/// Room for a word's size, and for any number as text.
const WORD_SIZE: usize = 32;

/// Words in one allocation, each behind its size.
#[derive(Debug, PartialEq, Eq)]
pub struct Words(Vec<u8>);

impl Words {
    /// Copies arguments whose strings have `size` bytes; `None` unless all are strings or numbers.
    pub(crate) fn new(arguments: &[Argument<'_>], size: usize) -> Option<Self> {
        let mut bytes = Vec::with_capacity(size + arguments.len() * WORD_SIZE);
        for argument in arguments {
            let word = word_of(*argument)?;
            bytes.extend_from_slice(&word.len().to_ne_bytes());
            bytes.extend_from_slice(&word);
        }
        Some(Self(bytes))
    }

    /// The words, in order.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            let (size, behind) = rest.split_first_chunk()?;
            rest = behind;
            rest.split_off(..usize::from_ne_bytes(*size))
        })
    }
}

#[inline]
fn word_of(argument: Argument<'_>) -> Option<Cow<'_, [u8]>> {
    match argument {
        Argument::Text(text) => Some(text.into()),
        // Adding zero turns -0 into 0.
        Argument::Number(number) => Some(DoubleText::new(number + 0.0).as_bytes().to_vec().into()),
        Argument::Nil | Argument::Other => None,
    }
}
