//! A size limit for replies, which can repeat an element and so exceed the stored data.

use super::TypeError;

/// The largest reply to one command or transaction, in bytes.
pub const ANSWER_SIZE_MAX: usize = 256 << 20;

/// How many bytes an answer has so far.
#[derive(Debug, Default)]
pub struct AnswerSize(usize);

impl AnswerSize {
    /// Counts more bytes.
    ///
    /// # Errors
    /// `AnswerTooLarge`.
    pub const fn add(&mut self, size: usize) -> Result<(), TypeError> {
        self.0 = self.0.saturating_add(size);
        if self.0 > ANSWER_SIZE_MAX { Err(TypeError::AnswerTooLarge) } else { Ok(()) }
    }
}
