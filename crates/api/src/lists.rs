//! What can be done with a list.

use codec::coded_enum;

/// An end of a list, or which way through it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListEnd {
    /// The first element, and on from there.
    Front,
    /// The last element, and back from there.
    Back,
}
coded_enum!(ListEnd { 0 => Front, 1 => Back });

/// When elements are pushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PushRule {
    /// In any case.
    Always,
    /// If there is a list.
    IfPresent,
}
coded_enum!(PushRule { 0 => Always, 1 => IfPresent });

/// Where a new element goes, seen from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListSide {
    /// Just before it.
    Before,
    /// Just after it.
    Behind,
}
coded_enum!(ListSide { 0 => Before, 1 => Behind });

/// One operation on a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListOperation {
    /// Pushes elements one after the other: `Integer` of the new size.
    Push {
        /// Where.
        end: ListEnd,
        /// The elements; the last one is then the outermost.
        values: Vec<Vec<u8>>,
        /// When.
        rule: PushRule,
    },
    /// Takes elements from an end: `Values`, or `Nothing` when there is no list.
    Pop {
        /// Where.
        end: ListEnd,
        /// How many at most.
        limit: u64,
    },
    /// Moves an element from one end to another: `Value`, or `Nothing`.
    Rotate {
        /// From where.
        from: ListEnd,
        /// To where.
        to: ListEnd,
    },
    /// `Integer`.
    Count,
    /// `Values`.
    Range {
        /// The first index; negative ones count from the back.
        start: i64,
        /// The last.
        stop: i64,
    },
    /// `Value`, or `Nothing`.
    Get {
        /// Which; negative ones count from the back.
        index: i64,
    },
    /// Writes over an element: `Done`.
    Set {
        /// Which; negative ones count from the back.
        index: i64,
        /// The value.
        value: Vec<u8>,
    },
    /// Removes elements that equal a value: `Integer` of them.
    Remove {
        /// From which end.
        end: ListEnd,
        /// How many at most.
        limit: u64,
        /// The value.
        value: Vec<u8>,
    },
    /// Puts an element beside the first that equals the pivot: `Integer` of the new size, 0 when
    /// there is no list, -1 when there is no such element.
    Insert {
        /// On which side.
        side: ListSide,
        /// Beside what.
        pivot: Vec<u8>,
        /// The value.
        value: Vec<u8>,
    },
    /// Removes everything outside a range: `Done`.
    Trim {
        /// The first index that stays; negative ones count from the back.
        start: i64,
        /// The last.
        stop: i64,
    },
    /// Where elements are that equal a value: `Integers`, from the front.
    Find {
        /// The value.
        value: Vec<u8>,
        /// From which end.
        end: ListEnd,
        /// How many matches to skip.
        skip: u64,
        /// How many at most.
        limit: u64,
        /// How many elements to look at.
        looked_at_max: u64,
    },
    /// Replaces whatever the key holds: `Integer` of elements; none deletes the key.
    Replace {
        /// The elements.
        values: Vec<Vec<u8>>,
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
