//! Why a key cannot be read at once, or in parts.

use api::CallError;

use crate::refusal::Refusal;

pub(super) const CHANGED: Refusal = Refusal::text(
    "TRYAGAIN a large key was written while it was being exported: stop all writing clients first",
);

/// Whether less would have been answered.
pub(super) const fn is_limit(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::Failed(
            CallError::TooLarge { .. }
                | CallError::TooManyElements
                | CallError::OutOfTime
                | CallError::AnswerNotKept
                | CallError::Stream(api::streams::StreamError::AnswerTooLarge)
        )
    )
}
