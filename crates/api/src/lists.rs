//! List operations.

use codec::coded_enum;

/// An end of a list; also the end at which a scan starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListEnd {
    /// The head; scans run forward.
    Front,
    /// The tail; scans run backward.
    Back,
}
coded_enum!(ListEnd { 0 => Front, 1 => Back });

/// The condition for a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PushRule {
    /// Unconditionally.
    Always,
    /// Only if the list exists.
    IfPresent,
}
coded_enum!(PushRule { 0 => Always, 1 => IfPresent });

/// The side of the pivot on which an element is inserted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListSide {
    /// Directly before the pivot.
    Before,
    /// Directly after the pivot.
    Behind,
}
coded_enum!(ListSide { 0 => Before, 1 => Behind });

/// One operation on a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListOperation<B = Vec<u8>> {
    /// Pushes elements in order. Returns the new length as `Integer`.
    Push {
        /// The end to push to.
        end: ListEnd,
        /// The elements; the last one ends up outermost.
        values: Vec<B>,
        /// The condition for pushing.
        rule: PushRule,
    },
    /// Pops elements. Returns `Values`, or `Nothing` if the list does not exist.
    Pop {
        /// The end to pop from.
        end: ListEnd,
        /// The maximum number of elements.
        limit: u64,
    },
    /// Pops an element and pushes it again. Returns it as `Value`, or `Nothing` without a list.
    Rotate {
        /// The end to pop from.
        from: ListEnd,
        /// The end to push to.
        to: ListEnd,
    },
    /// Returns the length as `Integer`.
    Count,
    /// Returns the elements in a range of indices as `Values`.
    Range {
        /// The first index; negative ones count from the back.
        start: i64,
        /// The last index, inclusive.
        stop: i64,
    },
    /// Returns the element at an index as `Value`, or `Nothing`.
    Get {
        /// The index; negative ones count from the back.
        index: i64,
    },
    /// Overwrites an element. Returns `Done`.
    Set {
        /// The index; negative ones count from the back.
        index: i64,
        /// The value.
        value: B,
    },
    /// Removes elements that equal a value. Returns their number as `Integer`.
    Remove {
        /// The end to search from.
        end: ListEnd,
        /// The maximum number of elements to remove.
        limit: u64,
        /// The value.
        value: B,
    },
    /// Inserts an element next to the first one that equals the pivot. Returns `Integer`: the new
    /// length, 0 if the list does not exist, -1 if the pivot is not found.
    Insert {
        /// Before or after the pivot.
        side: ListSide,
        /// The value to search for.
        pivot: B,
        /// The value.
        value: B,
    },
    /// Removes all elements outside a range. Returns `Done`.
    Trim {
        /// The first index to keep; negative ones count from the back.
        start: i64,
        /// The last index to keep.
        stop: i64,
    },
    /// Returns the indices, counted from the front, of elements that equal a value as `Integers`.
    Find {
        /// The value.
        value: B,
        /// The end to search from.
        end: ListEnd,
        /// How many matches to skip.
        skip: u64,
        /// The maximum number of matches to return.
        limit: u64,
        /// The maximum number of elements to compare.
        looked_at_max: u64,
    },
    /// Replaces the key, of any type, with a list. Returns the length as `Integer`.
    Replace {
        /// The elements; an empty list deletes the key.
        values: crate::Slices,
    },
}
coded_enum!(ListOperation {
    0 => Push { values, end, rule },
    1 => Pop { end, limit },
    2 => Rotate { from, to },
    3 => Count,
    4 => Range { start, stop },
    5 => Get { index },
    6 => Set { index, value },
    7 => Remove { end, limit, value },
    8 => Insert { side, pivot, value },
    9 => Trim { start, stop },
    10 => Find { value, end, skip, limit, looked_at_max },
    11 => Replace { values },
});
