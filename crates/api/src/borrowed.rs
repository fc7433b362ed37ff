//! A call owns its key and its values, or borrows them from the words of its command.
//!
//! One that runs where it is parsed borrows. One that waits, or travels, owns.

use std::borrow::Cow;
use std::fmt::Debug;
use std::ops::Deref;

use crate::{Call, ListOperation, Operation, ZsetOperation};

/// A call that runs before the input of its client is released.
pub type BorrowedCall<'a> = Call<&'a [u8]>;

/// How a call holds its key and its values.
pub trait Bytes: Deref<Target = [u8]> + Clone + Debug {
    /// Returns a call in the form that can be kept.
    fn owned(call: &Call<Self>) -> Cow<'_, Call>;
}

impl Bytes for Vec<u8> {
    #[inline]
    fn owned(call: &Call) -> Cow<'_, Call> {
        Cow::Borrowed(call)
    }
}

impl Bytes for &[u8] {
    #[cold]
    fn owned(call: &Call<Self>) -> Cow<'_, Call> {
        Cow::Owned(call.clone().into_owned())
    }
}

/// A `match` in which the variants before the semicolon stay as they are.
macro_rules! convert {
    ($value:ident => $name:ident {
        $($variant:ident $({ $($field:ident),* })? $(($item:ident))?,)*;
        $($arms:tt)*
    }) => {
        match $value {
            $($name::$variant $({ $($field),* })? $(($item))? => {
                $name::$variant $({ $($field),* })? $(($item))?
            })*
            $($arms)*
        }
    };
}

impl BorrowedCall<'_> {
    /// Copies what it borrows.
    #[must_use]
    pub fn into_owned(self) -> Call {
        let Self { keyspace, key, read, write, session, staleness, order, operation } = self;
        let key = key.to_vec();
        let operation = operation.into_owned();
        Call { keyspace, key, read, write, session, staleness, order, operation }
    }
}

impl Operation<&[u8]> {
    /// Copies what it borrows.
    #[must_use]
    pub fn into_owned(self) -> Operation {
        use Operation as O;
        convert!(self => O {
            Atomic { command, is_write, spans_all, needs_room, reads, keyspaces },
            Commands(commands), Batch(batch), OnShard { shard, operation }, Name(kind),
            ReadLimit { elements_max },
            Get, Increment { by }, Delete, Evict, Use(operation), Exists, Type, Version, Watch,
            ExpireAt { at }, ExpireIf { at, presence, comparison }, Persist, ExpiryOf,
            SetMembers, SetCount, SetReplace { members }, SetPick { pick }, SetPop { limit, seed },
            MapAll, MapVersions, MapCount, MapPick { pick }, Page { of, after, limit },
            String(operation), Fields(operation), Stream(operation), Text(operation),
            Json(operation), Bounded(operation),
            SketchAdd { elements }, SketchGet, SketchMerge { sketches },
            Siblings, ElementSiblings { name }, KeepSibling { name, tag, index }, KeepType(kind),;
            O::Set { value, lifetime, condition } => {
                O::Set { value: value.to_vec(), lifetime, condition }
            }
            O::SetAdd { members } => O::SetAdd { members: copies(&members) },
            O::SetRemove { members } => O::SetRemove { members: copies(&members) },
            O::SetContains { members } => O::SetContains { members: copies(&members) },
            O::MapSet { fields } => {
                let fields = fields.iter().map(|(field, value)| (field.to_vec(), value.to_vec()));
                O::MapSet { fields: fields.collect() }
            }
            O::MapGet { fields } => O::MapGet { fields: copies(&fields) },
            O::MapRemove { fields } => O::MapRemove { fields: copies(&fields) },
            O::MapIncrement { field, by } => O::MapIncrement { field: field.to_vec(), by },
            O::MapIncrementDecimal { field, by } => {
                O::MapIncrementDecimal { field: field.to_vec(), by: by.to_vec() }
            }
            O::MapSetAbsent { field, value } => {
                O::MapSetAbsent { field: field.to_vec(), value: value.to_vec() }
            }
            O::List(operation) => O::List(of_list(operation)),
            O::Zset(operation) => O::Zset(of_zset(operation)),
        })
    }
}

fn of_list(operation: ListOperation<&[u8]>) -> ListOperation {
    use ListOperation as O;
    convert!(operation => O {
        Pop { end, limit }, Rotate { from, to }, Count, Range { start, stop }, Get { index },
        Trim { start, stop }, Replace { values },;
        O::Push { end, values, rule } => O::Push { end, values: copies(&values), rule },
        O::Set { index, value } => O::Set { index, value: value.to_vec() },
        O::Remove { end, limit, value } => O::Remove { end, limit, value: value.to_vec() },
        O::Insert { side, pivot, value } => {
            O::Insert { side, pivot: pivot.to_vec(), value: value.to_vec() }
        }
        O::Find { value, end, skip, limit, looked_at_max } => {
            O::Find { value: value.to_vec(), end, skip, limit, looked_at_max }
        }
    })
}

fn of_zset(operation: ZsetOperation<&[u8]>) -> ZsetOperation {
    use ZsetOperation as O;
    convert!(operation => O {
        Replace { members, scores }, Count, CountIn { range },
        Range { range, order, skip, limit },
        Ranges { ranges }, RemoveIn { range }, Pop { order, limit }, Pick { pick }, All,
        Operand { is_plain, part },;
        O::Add { members, rule, counted } => {
            let members = members.iter().map(|(score, member)| (*score, member.to_vec()));
            O::Add { members: members.collect(), rule, counted }
        }
        O::Increment { member, by, rule } => O::Increment { member: member.to_vec(), by, rule },
        O::Remove { members } => O::Remove { members: copies(&members) },
        O::Scores { members } => O::Scores { members: copies(&members) },
        O::Rank { member, order } => O::Rank { member: member.to_vec(), order },
    })
}

fn copies(words: &[&[u8]]) -> Vec<Vec<u8>> {
    words.iter().map(|word| word.to_vec()).collect()
}
