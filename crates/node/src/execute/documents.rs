//! Operations on JSON documents, which the crate `json` runs.

use api::{ChangeKind, JsonAction, JsonOperation, JsonOperator, Outcome};
use cells::types::Draft;
use cells::types::key::Kind;
use replica::Reader;

use super::outcomes::{Evaluated, expect_kind};
use super::said::ChangeKinds;
use crate::config::Config;

#[inline(never)]
pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &JsonOperation,
    draft: &mut Draft,
    said: &mut ChangeKinds,
    config: &Config,
) -> Evaluated {
    if !matches!(operation.action, JsonAction::Replace { .. }) {
        expect_kind(cells, Kind::Json)?;
    }
    // Reading a document costs more than writing it, and what was written whole can be read whole.
    let values_count_max = config.coordination.command_elements_max / 4;
    let rules = json::Rules { values_count_max, ..json::Rules::USUAL };
    let outcome = json::run(cells, operation, rules, draft)?;
    said.extend(change_of(&operation.action).filter(|_| has_found_a_value(&outcome)));
    Ok(outcome)
}

/// As in Redis, that is enough for an event, even if the value is as it was.
fn has_found_a_value(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Integer(count) => *count > 0,
        Outcome::Fields(numbers) => numbers.iter().any(Option::is_some),
        Outcome::Optionals(texts) => texts.iter().flatten().any(|text| !text.is_empty()),
        other => *other == Outcome::Done,
    }
}

const fn change_of(action: &JsonAction) -> Option<ChangeKind> {
    Some(match action {
        JsonAction::Set { .. } | JsonAction::Replace { .. } => ChangeKind::JsonSet,
        JsonAction::Merge { .. } => ChangeKind::JsonMerge,
        JsonAction::Delete => ChangeKind::JsonDelete,
        JsonAction::Clear => ChangeKind::JsonClear,
        JsonAction::Toggle => ChangeKind::JsonToggle,
        JsonAction::Calculate { operator: JsonOperator::Add, .. } => ChangeKind::JsonAdd,
        JsonAction::Calculate { operator: JsonOperator::Multiply, .. } => ChangeKind::JsonMultiply,
        JsonAction::Calculate { operator: JsonOperator::Power, .. } => ChangeKind::JsonPower,
        JsonAction::Append { .. } => ChangeKind::JsonAppend,
        JsonAction::Insert { index: None, .. } => ChangeKind::JsonPush,
        JsonAction::Insert { .. } => ChangeKind::JsonInsert,
        JsonAction::Pop { .. } => ChangeKind::JsonPop,
        JsonAction::Trim { .. } => ChangeKind::JsonTrim,
        _ => return None,
    })
}
