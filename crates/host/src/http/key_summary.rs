//! Summarises a key of any type: its length, its expiry, and the beginning of its content.
//!
//! Bound: the number of elements and the size of each. The parts are read one after another, so a
//! key that is being written may show a length and a content of different moments.

use api::bounded::BoundedOperation;
use api::streams::{IdRange, StreamOperation, StreamOutcome};
use api::{
    Call, JsonAction, KeyType, ListOperation, Operation, Order, Outcome, Paged, StringOperation,
    TextOperation, UserTag, ZsetOperation, ZsetRange,
};
use http::documents::data::{ShownElement, Summary};
use http::{KeySummary, Problem, Response};

use super::Http;

/// The bytes of a name or a value that are shown.
const SHOWN_SIZE_MAX: u16 = 4096;

impl Http {
    pub(super) async fn summarise(
        &self,
        KeySummary { call, elements_count }: KeySummary,
        user: &str,
    ) -> Result<Response, Problem> {
        let read = async |operation| self.read(Call { operation, ..(*call).clone() }, user).await;
        let (Outcome::Type(kind), Outcome::Expiry(expiry)) =
            (read(Operation::Type).await?, read(Operation::ExpiryOf).await?)
        else {
            return Err(Problem::no_such_key());
        };
        let mut summary = Summary {
            key: call.key.clone().into(),
            r#type: kind.name(),
            length: None,
            ttl_ms: expiry.map(|at| at.minus(self.shared.now().time.0).0),
            elements: Vec::new(),
        };
        if let Some(operation) = length(kind)
            && let Outcome::Integer(length) = read(operation).await?
        {
            summary.length = length.try_into().ok();
        }
        if elements_count > 0 {
            let operation = beginning(kind, elements_count).ok_or_else(Problem::no_such_key)?;
            let mut content = read(operation).await?;
            if let (KeyType::Json, Outcome::Pairs(lines)) = (kind, &mut content) {
                // Paths that were cut off could be equal, and so look like siblings.
                lines.retain(|(path, _)| path.len() <= SHOWN_SIZE_MAX.into());
            }
            summary.elements = elements(content);
        }
        Ok(Response::json(200, &summary))
    }

    /// Makes a call that the user is permitted. A key that has changed its type has `Nothing`.
    async fn read(&self, call: Call, user: &str) -> Result<Outcome, Problem> {
        self.authorize_call(user, &call)?;
        match self.shared.caller.call(UserTag::of(user), call).await.outcome {
            Outcome::Failed(error) if error.is_wrong_type() => Ok(Outcome::Nothing),
            Outcome::Failed(error) => Err(error.into()),
            outcome => Ok(outcome),
        }
    }
}

fn length(kind: KeyType) -> Option<Operation> {
    Some(match kind {
        KeyType::None | KeyType::Bounded | KeyType::Json => return None,
        KeyType::String => Operation::String(StringOperation::Length),
        KeyType::Set => Operation::SetCount,
        KeyType::Hash => Operation::MapCount,
        KeyType::Zset => Operation::Zset(ZsetOperation::Count),
        KeyType::List => Operation::List(ListOperation::Count),
        KeyType::Stream => Operation::Stream(Box::new(StreamOperation::Length)),
        KeyType::Text => Operation::Text(TextOperation::Length),
    })
}

fn beginning(kind: KeyType, count: u16) -> Option<Operation> {
    let (limit, start, stop) = (u64::from(count), 0, i64::from(count) - 1);
    Some(match kind {
        KeyType::None => return None,
        // One byte more than is shown tells whether it goes on.
        KeyType::String => {
            Operation::String(StringOperation::Range { start, end: SHOWN_SIZE_MAX.into() })
        }
        KeyType::Set => Operation::Page { of: Paged::Set, after: None, limit },
        KeyType::Hash => Operation::Page { of: Paged::Map, after: None, limit },
        KeyType::Zset => {
            let range = ZsetRange::Rank { start, stop };
            Operation::Zset(ZsetOperation::Range { range, order: Order::Rising, skip: 0, limit })
        }
        KeyType::List => Operation::List(ListOperation::Range { start, stop }),
        KeyType::Stream => {
            let (range, is_reversed) = (IdRange::ALL, false);
            Operation::Stream(Box::new(StreamOperation::Range { range, is_reversed, limit }))
        }
        KeyType::Text => Operation::Text(TextOperation::Get),
        KeyType::Json => JsonAction::Outline { limit: count }.at("$"),
        KeyType::Bounded => Operation::Bounded(Box::new(BoundedOperation::Get)),
    })
}

fn elements(outcome: Outcome) -> Vec<ShownElement> {
    let named = |(name, value)| shown(Some(name), value);
    match outcome {
        Outcome::Value(value) => vec![shown(None, value)],
        Outcome::Integer(value) => vec![shown(None, value.to_string().into())],
        Outcome::Values(values) => values.into_iter().map(|value| shown(None, value)).collect(),
        Outcome::Pairs(pairs) => pairs.into_iter().map(named).collect(),
        Outcome::Scored(all) => all
            .into_iter()
            .map(|(name, score)| named((name, score.get().to_string().into())))
            .collect(),
        Outcome::Stream(outcome) => {
            let StreamOutcome::Entries(all) = *outcome else { return Vec::new() };
            all.iter()
                .map(|one| named((one.id.to_string().into(), one.fields.join(&b' '))))
                .collect()
        }
        _ => Vec::new(),
    }
}

fn shown(name: Option<Vec<u8>>, value: Vec<u8>) -> ShownElement {
    let is_cut_off = name.iter().chain([&value]).any(|part| part.len() > SHOWN_SIZE_MAX.into());
    ShownElement { name: name.map(|name| cut(name).into()), value: cut(value).into(), is_cut_off }
}

/// Shortens bytes to what is shown; text stays text.
fn cut(mut bytes: Vec<u8>) -> Vec<u8> {
    if bytes.len() > SHOWN_SIZE_MAX.into() {
        bytes.truncate(SHOWN_SIZE_MAX.into());
        if let Err(error) = std::str::from_utf8(&bytes)
            && error.error_len().is_none()
        {
            bytes.truncate(error.valid_up_to());
        }
    }
    bytes
}
