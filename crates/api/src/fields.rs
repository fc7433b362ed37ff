//! Operations on the expiry of individual map fields.

use std::collections::BTreeMap;

use causality::Millis;
use codec::{coded_enum, coded_struct};

use crate::{Comparison, Lifetime, Presence, SetCondition};

/// The reply for a missing field.
pub const NO_FIELD: i64 = -2;
/// The reply for a field without an expiry.
pub const NO_EXPIRY: i64 = -1;

/// An action applied to several fields of a map, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldsOperation {
    /// The fields.
    pub fields: Vec<Vec<u8>>,
    /// The action for each field.
    pub action: FieldAction,
}
coded_struct!(FieldsOperation { fields, action });

/// An action on a map field. Setting an expiry in the past removes the field.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are described with their variants")]
pub enum FieldAction {
    /// Sets the expiry if the conditions hold. Returns `Integers`: 0 if a condition failed, 1 if
    /// the expiry was set, 2 if the field was removed.
    Expire { at: Millis, presence: Presence, comparison: Comparison },
    /// Removes the expiry. Returns `Integers`: 1 for each field that had one.
    Persist,
    /// Returns the expiries as `Integers`.
    ExpiryOf,
    /// Returns the values as `Optionals`, and changes their expiries.
    Touch(Lifetime),
    /// Writes a value to each field, if the condition holds for all. Returns `Integer` 1 or 0.
    Set { values: Vec<Vec<u8>>, lifetime: Lifetime, condition: SetCondition },
    /// Returns all fields' expiries as `Integers`, in `MapAll` order; empty if no field has one.
    AllExpiries,
    /// Replaces the key, of any type, with a map: `pairs` has distinct fields and their values in
    /// turn. The operation names no fields besides. Returns `Done`.
    Replace { pairs: crate::Slices, expiries: BTreeMap<Vec<u8>, Millis> },
}
coded_enum!(FieldAction {
    0 => Expire { at, presence, comparison },
    1 => Persist,
    2 => ExpiryOf,
    3 => Touch(lifetime),
    4 => Set { values, lifetime, condition },
    5 => AllExpiries,
    6 => Replace { pairs, expiries },
});

impl FieldAction {
    /// Returns the operation that applies this action to `fields`.
    #[must_use]
    pub fn on(self, fields: Vec<Vec<u8>>) -> crate::Operation {
        crate::Operation::Fields(Box::new(FieldsOperation { fields, action: self }))
    }
}
