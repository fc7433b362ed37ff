//! Text operations: read, edit and replace.

use api::{ChangeKind, Outcome, TextOperation};
use cells::types::Draft;
use cells::types::key::Kind;
use cells::types::text::{self, Edited};
use replica::Reader;

use super::contexts::Contexts;
use super::outcomes::{Evaluated, count, expect_kind, replace_key};
use super::said::ChangeKinds;

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &TextOperation,
    draft: &mut Draft,
    said: &mut ChangeKinds,
    contexts: Contexts<'_>,
) -> Evaluated {
    if !matches!(operation, TextOperation::Replace { .. }) {
        expect_kind(cells, Kind::Text)?;
    }
    match operation {
        TextOperation::Get => Ok(Outcome::Value(text::get(cells)?.into_bytes())),
        TextOperation::GetWithContext => {
            let (text, revision) = text::get_with_revision(cells)?;
            Ok(Outcome::Text { text, context: contexts.seal_revision(&revision) })
        }
        TextOperation::Length => Ok(count(text::length(cells)?)),
        TextOperation::Edit { context, splices } => {
            let base = context.as_ref().map(|sealed| contexts.open_revision(sealed)).transpose()?;
            let Edited { length, revision } = text::edit(cells, base.as_ref(), splices, draft)?;
            said.extend((!draft.is_empty()).then_some(ChangeKind::TextEdit));
            let context = revision.map(|revision| contexts.seal_revision(&revision));
            Ok(Outcome::Edited { length, context })
        }
        TextOperation::Replace { text } => {
            said.extend(replace_key(cells, text.len(), ChangeKind::TextEdit, draft)?);
            text::create(text, draft)?;
            Ok(Outcome::Done)
        }
    }
}
