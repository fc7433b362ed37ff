//! Classifies operations: how each changes its key, and what its outcome reveals.
//!
//! Routing, admission and permission checks all follow from this table.

use crate::bounded::BoundedOperation;
use crate::streams::StreamOperation;
use crate::{
    Batch, FieldAction, FieldStep, JsonAction, Lifetime, ListOperation, Operation, PushRule, Reads,
    ScoreRule, SetCondition, ShardOperation, StringOperation, TextOperation, ZsetOperation,
};
use Change::{BlindWrite, Read, Removal, Write};
use Reveals::{Content, Metadata};

/// How an operation changes its key. Each variant implies the predicates of those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Read,
    /// A write that frees space, or needs almost none.
    Removal,
    Write,
    BlindWrite,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reveals {
    Metadata,
    Content,
}

type Class = (Change, Reveals);

impl<B> Operation<B> {
    /// Returns whether the operation may change the key.
    #[must_use]
    #[inline]
    pub fn is_write(&self) -> bool {
        class(self).0 != Read
    }

    /// Returns whether the operation may change more than an expiry.
    #[must_use]
    #[inline]
    pub fn adds_or_removes(&self) -> bool {
        match self {
            Self::ExpireAt { .. }
            | Self::ExpireIf { .. }
            | Self::Persist
            | Self::String(StringOperation::Touch { .. }) => false,
            Self::Fields(operation) => {
                matches!(operation.action, FieldAction::Set { .. } | FieldAction::Replace { .. })
            }
            _ => self.is_write(),
        }
    }

    /// Returns whether the operation removes its key, or elements that the client has named. That
    /// may be a logout, whereas a pop, a trim or an acknowledgement takes only what it finds.
    #[must_use]
    pub fn removes_by_name(&self) -> bool {
        let takes_what_it_finds = match self {
            Self::List(operation) => !matches!(operation, ListOperation::Remove { .. }),
            Self::Zset(operation) => !matches!(operation, ZsetOperation::Remove { .. }),
            Self::Json(operation) => !matches!(operation.action, JsonAction::Delete),
            Self::SetPop { .. } | Self::Stream(_) => true,
            _ => false,
        };
        class(self).0 == Removal && !takes_what_it_finds
    }

    /// Returns whether the operation may add data. A node that is short of memory or disk refuses
    /// such writes, but still accepts removals.
    #[must_use]
    #[inline]
    pub fn needs_room(&self) -> bool {
        class(self).0 >= Write
    }

    /// Returns whether the operation is a blind write: its effect does not depend on stored data,
    /// so no other owner is read first. Every other write depends on what it reads.
    #[must_use]
    #[inline]
    pub fn is_blind(&self) -> bool {
        class(self).0 == BlindWrite
    }

    /// Returns whether the operation counts as a use of its key. As in Redis, asking for its
    /// existence, type or expiry does not. A batch that begins so and only reads is an inspection,
    /// such as `OBJECT`, `MEMORY USAGE` or an export.
    #[must_use]
    #[inline]
    pub fn is_use(&self) -> bool {
        match self {
            Self::Exists | Self::Type | Self::ExpiryOf | Self::Version | Self::Watch => false,
            Self::Delete | Self::Evict | Self::Use(_) => false,
            Self::Batch(batch) => {
                self.is_write() || batch.parts.first().is_some_and(|part| part.operation.is_use())
            }
            _ => true,
        }
    }

    /// Returns whether the outcome reveals the key's content, beyond its existence, type, size and
    /// the presence of a given member.
    #[must_use]
    pub fn reads_content(&self) -> bool {
        class(self).1 == Content
    }
}

impl StringOperation {
    /// Returns whether the operation may change the key.
    #[must_use]
    pub fn is_write(&self) -> bool {
        of_string(self).0 != Read
    }
}

impl<B> ListOperation<B> {
    /// Returns whether the operation may change the key.
    #[must_use]
    pub fn is_write(&self) -> bool {
        of_list(self).0 != Read
    }
}

impl<B> ZsetOperation<B> {
    /// Returns whether the operation may change the key.
    #[must_use]
    pub fn is_write(&self) -> bool {
        of_zset(self).0 != Read
    }
}

impl JsonAction {
    /// Returns whether the action may change the key.
    #[must_use]
    pub fn is_write(&self) -> bool {
        of_json(self).0 != Read
    }
}

#[inline]
fn class<B>(operation: &Operation<B>) -> Class {
    use Operation as O;
    match operation {
        O::Get
        | O::ExpiryOf
        | O::Siblings
        | O::ElementSiblings { .. }
        | O::Page { .. }
        | O::SetMembers
        | O::SetPick { .. }
        | O::MapGet { .. }
        | O::MapAll
        | O::MapVersions
        | O::MapPick { .. }
        | O::SketchGet => (Read, Content),
        O::Exists
        | O::Type
        | O::Version
        | O::Watch
        | O::Use(_)
        | O::Name(_)
        | O::ReadLimit { .. }
        | O::SetContains { .. }
        | O::SetCount
        | O::MapCount => (Read, Metadata),
        O::Delete
        | O::Evict
        | O::ExpireAt { .. }
        | O::ExpireIf { .. }
        | O::SetRemove { .. }
        | O::MapRemove { .. } => (Removal, Metadata),
        O::SetPop { .. } => (Removal, Content),
        O::Set {
            lifetime: Lifetime::Forever | Lifetime::Until(_),
            condition: SetCondition::Always,
            ..
        }
        | O::SetAdd { .. }
        | O::MapSet { .. }
        | O::SketchAdd { .. }
        | O::SketchMerge { .. } => (BlindWrite, Metadata),
        O::Increment { .. } | O::MapIncrement { .. } => (BlindWrite, Content),
        O::Set { .. } | O::Persist | O::SetReplace { .. } | O::MapSetAbsent { .. } => {
            (Write, Metadata)
        }
        O::MapIncrementDecimal { .. } | O::KeepSibling { .. } | O::KeepType(_) => (Write, Content),
        O::Atomic { is_write: false, .. } => (Read, Content),
        O::Atomic { reads: Reads::Keys(keys), .. } if keys.is_empty() => (BlindWrite, Content),
        O::Atomic { needs_room, .. } => (if *needs_room { Write } else { Removal }, Content),
        O::Commands(commands) => (if commands.is_write { Write } else { Read }, Content),
        O::OnShard { operation, .. } => of_shard(operation),
        O::String(operation) => of_string(operation),
        O::List(operation) => of_list(operation),
        O::Zset(operation) => of_zset(operation),
        O::Fields(operation) => of_fields(&operation.action),
        O::Stream(operation) => of_stream(operation),
        O::Text(operation) => of_text(operation),
        O::Json(operation) => of_json(&operation.action),
        O::Bounded(operation) => of_bounded(operation),
        O::Batch(batch) => of_batch(batch),
    }
}

fn of_batch(batch: &Batch) -> Class {
    let mut is_blind = batch.checks.is_empty() && batch.idempotency_key.is_none();
    let (mut change, mut reveals) = (Read, Metadata);
    for part in batch.parts.iter().map(|part| class(&part.operation)) {
        is_blind &= part.0 == BlindWrite;
        (change, reveals) = (change.max(part.0), reveals.max(part.1));
    }
    (if is_blind { change } else { change.min(Write) }, reveals)
}

const fn of_shard(operation: &ShardOperation) -> Class {
    match operation {
        ShardOperation::Keys { .. } | ShardOperation::Count | ShardOperation::Conflicts { .. } => {
            (Read, Metadata)
        }
        ShardOperation::Clear { .. } => (Removal, Metadata),
    }
}

fn of_string(operation: &StringOperation) -> Class {
    use StringOperation as O;
    match operation {
        O::Range { .. }
        | O::Stored
        | O::GetBit { .. }
        | O::CountBits { .. }
        | O::FindItems { .. }
        | O::FindBit { .. } => (Read, Content),
        O::BitFields { steps } if steps.iter().all(|step| matches!(step, FieldStep::Get(_))) => {
            (Read, Content)
        }
        O::Length => (Read, Metadata),
        O::SetBitmap { value } if value.size() == 0 => (Removal, Metadata),
        O::Take | O::CompareAndSet { then: None, .. } => (Removal, Content),
        O::Resolve { value: None, .. } => (Removal, Metadata),
        O::Exchange { .. }
        | O::CompareAndSet { .. }
        | O::Touch { .. }
        | O::IncrementDecimal { .. }
        | O::SetBit { .. }
        | O::AddItems { .. }
        | O::BitFields { .. } => (Write, Content),
        O::Resolve { .. }
        | O::Append { .. }
        | O::Overwrite { .. }
        | O::SetBits { .. }
        | O::SetBitmap { .. } => (Write, Metadata),
    }
}

const fn of_list<B>(operation: &ListOperation<B>) -> Class {
    use ListOperation as O;
    match operation {
        O::Range { .. } | O::Get { .. } | O::Find { .. } => (Read, Content),
        O::Count => (Read, Metadata),
        O::Pop { .. } => (Removal, Content),
        O::Remove { .. } | O::Trim { .. } => (Removal, Metadata),
        O::Push { rule: PushRule::Always, .. } => (BlindWrite, Metadata),
        O::Rotate { .. } => (Write, Content),
        O::Push { .. } | O::Set { .. } | O::Insert { .. } | O::Replace { .. } => (Write, Metadata),
    }
}

fn of_zset<B>(operation: &ZsetOperation<B>) -> Class {
    use ZsetOperation as O;
    let write = |rule: &ScoreRule| if *rule == ScoreRule::default() { BlindWrite } else { Write };
    match operation {
        O::Scores { .. }
        | O::CountIn { .. }
        | O::Rank { .. }
        | O::Range { .. }
        | O::Ranges { .. }
        | O::Pick { .. }
        | O::Operand { .. }
        | O::All => (Read, Content),
        O::Count => (Read, Metadata),
        O::Pop { .. } => (Removal, Content),
        O::Remove { .. } | O::RemoveIn { .. } => (Removal, Metadata),
        O::Add { rule, .. } => (write(rule), Metadata),
        O::Increment { rule, .. } => (write(rule), Content),
        O::Replace { .. } => (Write, Metadata),
    }
}

fn of_text(operation: &TextOperation) -> Class {
    use TextOperation as O;
    match operation {
        O::Get | O::GetWithContext => (Read, Content),
        O::Length => (Read, Metadata),
        O::Edit { splices, .. } if splices.iter().all(|splice| splice.insert.is_empty()) => {
            (Removal, Metadata)
        }
        O::Edit { .. } | O::Replace { .. } => (Write, Metadata),
    }
}

/// Whatever takes a path reveals content, since a filter can test any value.
const fn of_json(action: &JsonAction) -> Class {
    use JsonAction as A;
    match action {
        A::Get
        | A::Size
        | A::Type
        | A::Names
        | A::StringLength
        | A::ArrayLength
        | A::ObjectLength
        | A::Find { .. }
        | A::Outline { .. }
        | A::Members { .. }
        | A::TrySet { .. } => (Read, Content),
        A::Delete | A::Clear | A::Pop { .. } | A::Trim { .. } => (Removal, Content),
        A::Replace { .. } => (Write, Metadata),
        A::Set { .. }
        | A::Merge { .. }
        | A::Toggle
        | A::Calculate { .. }
        | A::Append { .. }
        | A::Insert { .. } => (Write, Content),
    }
}

/// Takes and moves of rights count as removals, so that stock can be sold when space is short.
const fn of_bounded(operation: &BoundedOperation) -> Class {
    use BoundedOperation as O;
    match operation {
        O::Get | O::Info => (Read, Content),
        O::Take { .. } => (Removal, Content),
        O::Balance | O::Give { .. } | O::Receive { .. } => (Removal, Metadata),
        O::Add { .. } => (Write, Content),
    }
}

const fn of_fields(action: &FieldAction) -> Class {
    match action {
        FieldAction::ExpiryOf | FieldAction::AllExpiries => (Read, Content),
        FieldAction::Touch(_) => (Removal, Content),
        FieldAction::Expire { .. } | FieldAction::Persist => (Removal, Metadata),
        FieldAction::Set { .. } | FieldAction::Replace { .. } => (Write, Metadata),
    }
}

/// Consumer operations count as removals, so that a stream can be drained when space is short.
const fn of_stream(operation: &StreamOperation) -> Class {
    use StreamOperation as O;
    match operation {
        O::Range { .. }
        | O::Read { .. }
        | O::Pending { .. }
        | O::Info
        | O::Groups { .. }
        | O::Copy => (Read, Content),
        O::Length | O::ExpectGroup(_) => (Read, Metadata),
        O::Fence { .. }
        | O::ReadTo { .. }
        | O::Deliver { .. }
        | O::DeliverAgain { .. }
        | O::Claim { .. }
        | O::ClaimIdle { .. } => (Removal, Content),
        O::Trim(_)
        | O::Delete(_)
        | O::DeleteWith { .. }
        | O::SetLastId { .. }
        | O::MoveGroup { .. }
        | O::DestroyGroup(_)
        | O::RemoveConsumer(_)
        | O::Release { .. }
        | O::Acknowledge { .. } => (Removal, Metadata),
        O::Add { .. } | O::CreateGroup { .. } | O::CreateConsumer(_) | O::Replace(_) => {
            (Write, Metadata)
        }
    }
}
