//! The whole value of a key, as `COPY`, `RENAME`, `DUMP` and similar commands read and write it.
//!
//! It is read by one batch and written by one, so that no other call interleaves at the
//! coordinator.

use std::collections::BTreeMap;

use api::streams::{StreamCopy, StreamOperation, StreamOutcome};
use api::{
    Batch, CallError, ChangeKind, Check, FieldAction, JsonAction, KeyType, Lifetime, ListOperation,
    OperandPart, Operation, Outcome, Part, Score, SetCondition, Slices, Sparse, StringOperation,
    TextOperation, ZsetOperation,
};
use causality::Millis;
use cells::Keyspace;

use crate::continuation::{Next, Then};
use crate::refusal::Refusal;
use crate::reply::{check_failures, unexpected_outcome};
use crate::request::Request;

/// The whole value of a key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum WholeValue {
    String(Vec<u8>),
    Bitmap(Sparse),
    List(Slices),
    Set(Slices),
    /// Fields and values in turn, and the expiries of the fields that have one.
    Map(Slices, BTreeMap<Vec<u8>, Millis>),
    /// Members in any order, and their scores.
    Zset(Slices, Vec<Score>),
    Sketch(Vec<u8>),
    Stream(StreamCopy),
    Text(String),
    Json(Vec<u8>),
}

impl WholeValue {
    pub(crate) fn map(pairs: &[(Vec<u8>, Vec<u8>)], expiries: BTreeMap<Vec<u8>, Millis>) -> Self {
        Self::Map(pairs.iter().flat_map(|(field, value)| [field, value]).collect(), expiries)
    }

    pub(crate) fn zset(scored: &[(Vec<u8>, Score)]) -> Self {
        let (members, scores) = scored.iter().map(|(member, score)| (member, *score)).unzip();
        Self::Zset(members, scores)
    }
}

/// A key's value, expiry and version, read atomically.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredValue {
    pub(crate) content: WholeValue,
    pub(crate) expiry: Option<Millis>,
    /// The version that a [`Check`] compares.
    pub(crate) version: i64,
}

/// A key with its keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyRef {
    pub(crate) keyspace: Keyspace,
    pub(crate) key: Vec<u8>,
}

impl KeyRef {
    /// A key of the session's keyspace.
    pub(crate) fn of(request: &Request<'_, '_>, key: &[u8]) -> Self {
        Self { keyspace: request.session.keyspace(), key: key.to_vec() }
    }

    /// Builds a batch of operations on this key.
    pub(crate) fn batch(&self, operations: impl IntoIterator<Item = Operation>) -> Operation {
        Operation::Batch(Batch::of(operations.into_iter().map(|one| self.part(one)).collect()))
    }

    /// Runs an operation that replaces the key, as a change of kind `name`; replies with its count.
    pub(crate) fn store(self, replace: Operation, name: ChangeKind) -> Next {
        let batch = self.batch([replace, Operation::Name(name)]);
        let then = Then::write(|outcomes, writer| {
            let [Outcome::Batch(done)] = outcomes else { return Err(unexpected_outcome()) };
            check_failures(done)?;
            let [Outcome::Integer(count), _] = done[..] else { return Err(unexpected_outcome()) };
            writer.integer(count);
            Ok(())
        });
        Next::one(self.key, batch, then)
    }

    /// Builds a batch part for this key.
    pub(crate) fn part(&self, operation: Operation) -> Part {
        Part { keyspace: self.keyspace, key: self.key.clone(), operation }
    }

    /// Builds the check that the key has `version`; 0 means absent.
    pub(crate) fn check(&self, version: i64) -> Check {
        Check { keyspace: self.keyspace, key: self.key.clone(), version }
    }

    /// Builds the batch that reads the whole value.
    pub(crate) fn read_all(&self) -> Operation {
        self.batch(reads_of_all())
    }

    /// Builds the batch parts that replace the key's value and expiry.
    pub(crate) fn write(&self, content: WholeValue, expiry: Option<Millis>) -> Vec<Part> {
        let lifetime = expiry.map_or(Lifetime::Forever, Lifetime::Until);
        let operations = match content {
            WholeValue::String(value) => {
                let condition = SetCondition::Always;
                return vec![self.part(Operation::Set { value, lifetime, condition })];
            }
            WholeValue::Bitmap(value) => {
                vec![Operation::String(StringOperation::SetBitmap { value })]
            }
            WholeValue::List(values) => vec![Operation::List(ListOperation::Replace { values })],
            WholeValue::Set(members) => vec![Operation::SetReplace { members }],
            WholeValue::Map(pairs, expiries) => {
                vec![FieldAction::Replace { pairs, expiries }.on(Vec::new())]
            }
            WholeValue::Zset(members, scores) => {
                vec![Operation::Zset(ZsetOperation::Replace { members, scores })]
            }
            WholeValue::Stream(copy) => vec![StreamOperation::Replace(copy).into()],
            WholeValue::Text(text) => vec![Operation::Text(TextOperation::Replace { text })],
            WholeValue::Json(value) => vec![JsonAction::Replace { value }.at("$")],
            WholeValue::Sketch(registers) => {
                vec![Operation::Delete, Operation::SketchMerge { sketches: vec![registers] }]
            }
        };
        let end = expiry.map(|at| Operation::ExpireAt { at });
        operations.into_iter().chain(end).map(|operation| self.part(operation)).collect()
    }
}

/// The operations that read the whole value of a key of any type.
pub(crate) fn reads_of_all() -> impl Iterator<Item = Operation> {
    let all = ListOperation::Range { start: 0, stop: -1 };
    [
        Operation::Version,
        Operation::Type,
        Operation::ExpiryOf,
        Operation::String(StringOperation::Stored),
        Operation::SketchGet,
        Operation::List(all),
        Operation::MapAll,
        Operation::Zset(ZsetOperation::Operand {
            is_plain: false,
            part: OperandPart::AllUpTo(u64::MAX),
        }),
        StreamOperation::Copy.into(),
        FieldAction::AllExpiries.on(Vec::new()),
        Operation::Text(TextOperation::Get),
        JsonAction::Get.at("$"),
    ]
    .into_iter()
}

/// Builds a batch that runs only if its checks hold; its outcome is `Nothing` otherwise.
pub(crate) fn checked_batch(checks: Vec<Check>, parts: Vec<Part>) -> Operation {
    Operation::Batch(Batch { checks, parts, idempotency_key: None })
}

impl StoredValue {
    /// Decodes the outcome of [`KeyRef::read_all`]; `None` if the key does not exist.
    pub(crate) fn read(outcomes: &[Outcome]) -> Result<Option<Self>, Refusal> {
        let incomplete =
            || Refusal::from(CallError::Elsewhere("the answer is incomplete".to_owned()));
        let [Outcome::Batch(parts)] = outcomes else { return Err(incomplete()) };
        // The batch may begin with a limit.
        let parts = parts.strip_prefix(&[Outcome::Done]).unwrap_or(parts);
        let [Outcome::Integer(version), Outcome::Type(kind), expiry, contents @ ..] = parts else {
            return Err(incomplete());
        };
        if *kind == KeyType::None {
            return Ok(None);
        }
        if *kind == KeyType::Bounded {
            // A copy would have the same rights, and sell them a second time.
            let what = "copying, moving or dumping the value".into();
            return Err(CallError::NotForBounded { what }.into());
        }
        let Outcome::Expiry(expiry) = expiry else { return Err(incomplete()) };
        let [string, sketch, list, map, members, stream, expiries, text, json] = contents else {
            return Err(incomplete());
        };
        let content = match (*kind, string, sketch, list, map, members) {
            (KeyType::String, Outcome::Bitmap(value), ..) => WholeValue::Bitmap(value.clone()),
            (KeyType::String, Outcome::Value(value), ..) => WholeValue::String(value.clone()),
            (KeyType::String, _, Outcome::Value(registers), ..) => {
                WholeValue::Sketch(registers.clone())
            }
            (KeyType::List, _, _, Outcome::Values(values), ..) => {
                WholeValue::List(values.iter().collect())
            }
            (KeyType::Set, .., Outcome::Scored(scored)) => {
                WholeValue::Set(scored.iter().map(|(member, _)| member).collect())
            }
            (KeyType::Hash, .., Outcome::Pairs(pairs), _) => {
                let Outcome::Integers(expiries) = expiries else { return Err(incomplete()) };
                let expiring = pairs.iter().zip(expiries).filter_map(|((field, _), at)| {
                    u64::try_from(*at).ok().map(|at| (field.clone(), Millis(at)))
                });
                WholeValue::map(pairs, expiring.collect())
            }
            (KeyType::Zset, .., Outcome::Scored(scored)) => WholeValue::zset(scored),
            (KeyType::Stream, ..)
                if let Outcome::Stream(found) = stream
                    && let StreamOutcome::Copy(copy) = &**found =>
            {
                WholeValue::Stream(copy.clone())
            }
            (KeyType::Text, ..) if let Outcome::Value(text) = text => {
                WholeValue::Text(String::from_utf8(text.clone()).map_err(|_| incomplete())?)
            }
            (KeyType::Json, ..)
                if let Outcome::Optionals(all) = json
                    && let [Some(text)] = &all[..] =>
            {
                WholeValue::Json(text.clone())
            }
            _ => {
                let failed = contents.iter().find_map(|one| match one {
                    Outcome::Failed(error) if error.is_wrong_type() => None,
                    Outcome::Failed(error) => Some(error.clone().into()),
                    _ => None,
                });
                return Err(failed.unwrap_or_else(incomplete));
            }
        };
        Ok(Some(Self { content, expiry: *expiry, version: *version }))
    }
}
