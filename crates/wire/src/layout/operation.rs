//! Operations, each with its cell.
//!
//! ```text
//! operation = cell (extra 0) | member
//! member    = head 1 B | stamp | [removed count] | removed dots | [totals] | [expiry]
//!           | [payload or clock]
//! head      = body (bits 0-1: 0 remove, 1 insert, 2 dead, 3 clear) | has expiry (bit 2)
//!           | removed count (bits 3-4: 0, 1, 2; 3: it is written out) | stamp flags (bits 5-7)
//! removed count = twice the count, plus 1 if totals follow
//! ```
//!
//! Invariants: an operation never supersedes itself; an operation is a clear exactly if its column
//! is in the clear family.

use std::borrow::Cow;

use causality::{Clock, Dot, Dots, Millis};
use cells::{Body, CellAddress, Family, Insert, Op, OpList, OwnedBody, OwnedCellAddress, OwnedOp};
use codec::DecodeError;

use super::writer::Stamp;
use super::{BodyReader, BodyWriter, Layout};
use crate::ops::Ops;

const REMOVE: u8 = 0;
const INSERT: u8 = 1;
const DEAD: u8 = 2;
const CLEAR: u8 = 3;
const BODY_MASK: u8 = 3;
const HAS_EXPIRY: u8 = 1 << 2;
const REMOVED_SHIFT: u32 = 3;
/// Marks an explicit count of removed dots.
const REMOVED_COUNTED: u8 = 3;

/// A head byte and at least one byte of timestamp.
const MEMBER_SIZE_MIN: usize = 2;

/// An operation without its cell, whose bytes are still those of the message.
struct ReadMember<'a> {
    stamp: Stamp,
    removed: Dots,
    totals: &'a [u8],
    body: Body<'a>,
}

impl ReadMember<'_> {
    /// Adds it to a list, as an operation on a cell.
    fn add_to(self, ops: &mut OpList, cell: CellAddress<'_>) {
        let Self { stamp: Stamp { dot, time }, removed, totals, body } = self;
        let op = Op { dot, time, cell, removed: &removed, totals, body };
        if !ops.pack(&op) {
            let body = owned(op.body);
            ops.push(OwnedOp {
                dot,
                time,
                cell: cell.into(),
                removed,
                totals: totals.into(),
                body,
            });
        }
    }
}

impl BodyWriter<'_> {
    fn member(&mut self, &Op { dot, time, cell, removed, totals, ref body }: &Op<'_>) {
        assert!(is_fitting(cell, body), "clears, and only they, are in the clear family");
        assert!(!removed.contains(&dot), "an operation does not supersede itself");
        let expiry = body.expiry();
        let short_count = u8::try_from(removed.len()).ok().filter(|_| totals.is_empty());
        let removed_form = short_count.map_or(REMOVED_COUNTED, |count| count.min(REMOVED_COUNTED));
        let body_bits = match body {
            Body::Remove => REMOVE,
            Body::Insert(_) => INSERT,
            Body::Dead { .. } => DEAD,
            Body::Clear(_) => CLEAR,
        };
        let expiry_bit = if expiry.is_some() { HAS_EXPIRY } else { 0 };
        self.stamp(body_bits | expiry_bit | removed_form << REMOVED_SHIFT, Stamp { dot, time });
        if removed_form == REMOVED_COUNTED {
            self.varint(2 * removed.len() as u64 + u64::from(!totals.is_empty()));
        }
        self.items(removed);
        if !totals.is_empty() {
            self.slice(totals);
        }
        if let Some(expiry) = expiry {
            self.expiry(expiry);
        }
        match body {
            Body::Remove | Body::Dead { .. } => {}
            Body::Insert(insert) => self.slice(insert.payload),
            Body::Clear(covered) => covered.write(self),
        }
    }
}

impl<'a> BodyReader<'a, '_> {
    fn member(&mut self, cell: CellAddress<'_>) -> Result<ReadMember<'a>, DecodeError> {
        let head = self.bytes.byte()?;
        let stamp = self.stamp(head)?;
        let (count, has_totals) = self.removed_count(head >> REMOVED_SHIFT & REMOVED_COUNTED)?;
        let mut removed = Dots::new();
        removed.reserve(self.checked_count(count, Dot::SIZE_MIN)?);
        for _ in 0..count {
            removed.push(self.dot()?);
        }
        if removed.contains(&stamp.dot) {
            return Err(DecodeError::Inconsistent("operation that supersedes itself"));
        }
        let totals = if has_totals { self.slice("totals")? } else { &[] };
        if has_totals && totals.is_empty() {
            return Err(DecodeError::Inconsistent("totals"));
        }
        let expiry = (head & HAS_EXPIRY != 0).then(|| self.expiry()).transpose()?;
        let body = self.member_body(head & BODY_MASK, expiry)?;
        if !is_fitting(cell, &body) {
            return Err(DecodeError::Inconsistent("clear"));
        }
        Ok(ReadMember { stamp, removed, totals, body })
    }

    /// Returns the count of removed dots, and whether totals follow them.
    fn removed_count(&mut self, form: u8) -> Result<(usize, bool), DecodeError> {
        if form < REMOVED_COUNTED {
            return Ok((form.into(), false));
        }
        let written = self.bytes.varint()?;
        let (count, has_totals) = (written / 2, written % 2 == 1);
        if count < u64::from(form) && !has_totals {
            return Err(DecodeError::Inconsistent("count of removed dots"));
        }
        Ok((usize::try_from(count).map_err(|_| DecodeError::Truncated)?, has_totals))
    }

    fn member_body(&mut self, body: u8, expiry: Option<Millis>) -> Result<Body<'a>, DecodeError> {
        match (body, expiry) {
            (INSERT, _) => Ok(Body::Insert(Insert { payload: self.slice("payload")?, expiry })),
            (DEAD, _) => Ok(Body::Dead { expiry }),
            (REMOVE, None) => Ok(Body::Remove),
            (CLEAR, None) => Ok(Body::Clear(Cow::Owned(Clock::read(self)?))),
            _ => Err(DecodeError::Inconsistent("expiry")),
        }
    }
}

/// A count, then the operations.
impl Layout for Ops {
    fn write(&self, writer: &mut BodyWriter<'_>) {
        writer.varint(self.len() as u64);
        for op in self.iter() {
            writer.cell(0, op.cell);
            writer.member(&op);
        }
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        let count = reader.bytes.count("count", usize::MAX)?;
        let count = reader.checked_count(count, OwnedCellAddress::SIZE_MIN + MEMBER_SIZE_MIN)?;
        let mut ops = OpList::with_capacity(count);
        for _ in 0..count {
            let cell = reader.unmarked_cell()?;
            reader.member(cell)?.add_to(&mut ops, cell);
        }
        ops.release_room();
        Ok(ops.into())
    }
}

fn owned(body: Body<'_>) -> OwnedBody {
    match body {
        Body::Remove => OwnedBody::Remove,
        Body::Insert(insert) => {
            OwnedBody::Insert { payload: insert.payload.into(), expiry: insert.expiry }
        }
        Body::Dead { expiry } => OwnedBody::Dead { expiry },
        Body::Clear(covered) => OwnedBody::Clear(covered.into_owned()),
    }
}

fn is_fitting(cell: CellAddress<'_>, body: &Body<'_>) -> bool {
    matches!(body, Body::Clear(_)) == (cell.family() == Some(Family::Clear))
}
