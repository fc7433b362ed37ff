//! The conditions `IFEQ`, `IFNE`, `IFDEQ` and `IFDNE`.

use api::ValueTest;

use crate::args::keyword;
use crate::refusal::Refusal;

/// How `SET` and `DELEX` compare a string with their argument.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Comparison {
    is_digest: bool,
    wants_equal: bool,
}

impl Comparison {
    pub(crate) fn named(word: &[u8]) -> Option<Self> {
        const ALL: [(&str, Comparison); 4] = [
            ("ifeq", Comparison { is_digest: false, wants_equal: true }),
            ("ifne", Comparison { is_digest: false, wants_equal: false }),
            ("ifdeq", Comparison { is_digest: true, wants_equal: true }),
            ("ifdne", Comparison { is_digest: true, wants_equal: false }),
        ];
        keyword(word, &ALL)
    }

    pub(crate) fn with(self, given: &[u8]) -> Result<ValueTest, Refusal> {
        let Self { is_digest, wants_equal } = self;
        if is_digest && given.len() != 16 {
            return Err(Refusal::text("ERR must be exactly 16 hexadecimal characters"));
        }
        Ok(ValueTest { given: given.to_vec(), is_digest, wants_equal })
    }
}
