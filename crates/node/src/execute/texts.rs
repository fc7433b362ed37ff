//! Text operations: read, edit and replace.

use api::{Outcome, TextOperation};
use cells::types::key::Kind;
use cells::types::text::{self, Edited};
use cells::types::{Draft, key};
use replica::Reader;

use super::contexts::Contexts;
use super::outcomes::{Evaluated, count, expect_kind};

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &TextOperation,
    draft: &mut Draft,
    contexts: Contexts<'_>,
) -> Evaluated {
    if !matches!(operation, TextOperation::Replace { .. }) {
        expect_kind(cells, Kind::Text)?;
    }
    match operation {
        TextOperation::Get => Ok(Outcome::Value(text::get(cells)?.into_bytes())),
        TextOperation::GetWithContext => {
            let (text, snapshot) = text::get_with_snapshot(cells)?;
            Ok(Outcome::Text { text, context: contexts.seal_snapshot(&snapshot) })
        }
        TextOperation::Length => Ok(count(text::length(cells)?)),
        TextOperation::Edit { context, splices } => {
            let base = context.as_ref().map(|sealed| contexts.open_snapshot(sealed)).transpose()?;
            let Edited { length, snapshot } = text::edit(cells, base.as_ref(), splices, draft)?;
            let context = snapshot.map(|snapshot| contexts.seal_snapshot(&snapshot));
            Ok(Outcome::Edited { length, context })
        }
        TextOperation::Replace { text } => {
            key::delete(cells, draft)?;
            text::create(text, draft)?;
            Ok(Outcome::Done)
        }
    }
}
