//! What a function is called with, and what it returns.

use crate::meter::Thread;

/// A call of a function, while it lasts.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    /// Its arguments.
    pub arguments: &'a [Argument<'a>],
    /// The thread that has made it.
    pub thread: Thread<'a>,
}

/// An argument, borrowed from Lua's stack.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Argument<'a> {
    /// `nil`.
    Nil,
    /// A number.
    Number(f64),
    /// A string.
    Text(&'a [u8]),
    /// A value of any other type.
    Other,
}

/// The results of a call, in the order of a prefix encoding such as RESP or MessagePack.
pub trait Results {
    /// Returns the next token. `depth` is the number of tables that are open around it.
    ///
    /// # Errors
    /// The call raises that instead of returning anything.
    fn next<'a>(&'a mut self, call: &Call<'a>, depth: usize) -> Result<Token<'a>, Error<'a>>;
}

/// A value, or the head of a table.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Token<'a> {
    /// `nil`.
    Nil,
    /// A boolean.
    Boolean(bool),
    /// A number.
    Number(f64),
    /// A string.
    Text(&'a [u8]),
    /// A list.
    List {
        /// How many elements follow.
        count: usize,
        /// For how many of them the table is allocated in advance.
        capacity: usize,
    },
    /// So many keys follow, each with its value.
    Map(usize),
    /// So many keys follow, whose values are `true`.
    Set(usize),
    /// There are no more results.
    End,
}

impl Token<'_> {
    /// How many of the following values are its elements, keys and values; `None` at the end.
    #[must_use]
    pub const fn inner_count(self) -> Option<usize> {
        match self {
            Self::Nil | Self::Boolean(_) | Self::Number(_) | Self::Text(_) => Some(0),
            Self::List { count, .. } | Self::Set(count) => Some(count),
            Self::Map(count) => Some(count.saturating_mul(2)),
            Self::End => None,
        }
    }
}

/// An error that a call raises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error<'a> {
    /// A string, behind the place of the call.
    Text(&'a str),
    /// A table with this `err` field.
    Reply(&'a [u8]),
    /// The meter has stopped the script.
    Stopped,
}

/// A function that has failed before its first result.
impl<T: Results> Results for Result<T, String> {
    #[inline]
    fn next<'a>(&'a mut self, call: &Call<'a>, depth: usize) -> Result<Token<'a>, Error<'a>> {
        match self {
            Ok(results) => results.next(call, depth),
            Err(text) => Err(Error::Text(text)),
        }
    }
}
