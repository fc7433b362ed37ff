//! What can be done with the expiry of single fields of a map.

use causality::Millis;
use codec::{coded_enum, coded_struct};

use crate::{Comparison, Lifetime, Presence, SetCondition};

/// The reply for a missing field.
pub const NO_FIELD: i64 = -2;
/// The reply for a field without an expiry.
pub const NO_EXPIRY: i64 = -1;

/// One thing to do with each of some fields, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldsOperation {
    /// The fields.
    pub fields: Vec<Vec<u8>>,
    /// What to do.
    pub action: FieldAction,
}
coded_struct!(FieldsOperation { fields, action });

/// What is done with a field. An expiry that has passed removes it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are described with their variants")]
pub enum FieldAction {
    /// Sets the expiry if the conditions hold: `Integers`, 0 where not, 1 where set, 2 where
    /// removed.
    Expire { at: Millis, presence: Presence, comparison: Comparison },
    /// Removes the expiry: `Integers`, 1 where there was one.
    Persist,
    /// `Integers` of the expiries.
    ExpiryOf,
    /// Reads it and changes its expiry: `Optionals`.
    Touch(Lifetime),
    /// Writes a value to each, if the condition holds for all: `Integer` 1 or 0.
    Set { values: Vec<Vec<u8>>, lifetime: Lifetime, condition: SetCondition },
    /// `Integers` of the expiries of all fields, in the order of `MapAll`; none if none has one.
    AllExpiries,
}
coded_enum!(FieldAction {
    0 => Expire { at, presence, comparison },
    1 => Persist,
    2 => ExpiryOf,
    3 => Touch(lifetime),
    4 => Set { values, lifetime, condition },
    5 => AllExpiries,
});

impl FieldAction {
    /// Returns the operation that does this with some fields.
    #[must_use]
    pub fn on(self, fields: Vec<Vec<u8>>) -> crate::Operation {
        crate::Operation::Fields(Box::new(FieldsOperation { fields, action: self }))
    }
}
