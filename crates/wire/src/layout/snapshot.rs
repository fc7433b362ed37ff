//! Replica comparison: summaries, and lists of versions.
//!
//! ```text
//! cell    = address (extra: the count of versions * 2 + (any gone)) | versions, ascending by dot
//!         | [gone count | gone dots, ascending]
//! list    = horizon | clock | 0, or 1 and the cell to continue after | cells without values
//! comparison = 0 equal, 1 equal with losses, 2 clocks differ | horizon, 3 different, 4 unable
//! version = head 1 B (bit 0 payload, bit 2 expiry, bits 5-7 stamp) | stamp | [expiry] | [payload]
//! ```

use causality::{Dot, Dots};
use cells::OwnedCellAddress;
use codec::DecodeError;

use super::writer::{Stamp, stamp_bits};
use super::{BodyReader, BodyWriter, Layout, fields, variants};
use crate::shard::{
    CellsRequest, Comparison, Detail, FarSync, LostVersion, Reinstate, StateCell, StateVersion,
    Summary, VersionList,
};

const HAS_PAYLOAD: u8 = 1;
const HAS_EXPIRY: u8 = 1 << 2;

fields!(CellsRequest { first, last, detail, budget, after });
fields!(Summary { horizon, digest, element_count, clock });
fields!(Reinstate { clock, cell, version });
fields!(VersionList { horizon, clock, next, cells });
fields!(LostVersion { cell, dot } at least OwnedCellAddress::SIZE_MIN + Dot::SIZE_MIN);

variants!(Detail { 0 => Metadata, 1 => Values });
variants!(FarSync { 0 => Running, 1 => Installed, 2 => Abandoned });
variants!(Comparison {
    0 => Equal,
    1 => EqualWithLosses,
    2 => ClocksDiffer { horizon },
    3 => Different,
    4 => Unable,
});

impl Layout for StateCell {
    const SIZE_MIN: usize = OwnedCellAddress::SIZE_MIN;

    fn write(&self, writer: &mut BodyWriter<'_>) {
        let Self { cell, versions, gone } = self;
        assert!(is_ascending(versions), "versions ascend by dot");
        assert!(gone.is_sorted_by(|one, next| one < next), "gone dots ascend");
        writer.cell(versions.len() << 1 | usize::from(!gone.is_empty()), cell.borrow());
        writer.items(versions);
        if !gone.is_empty() {
            writer.list(gone);
        }
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        let (extra, cell) = reader.cell()?;
        let versions: Vec<StateVersion> = reader.items(extra >> 1)?;
        let gone = if extra & 1 == 0 { Dots::new() } else { read_gone(reader)? };
        if !is_ascending(&versions) {
            return Err(DecodeError::Inconsistent("versions"));
        }
        Ok(Self { cell: cell.into(), versions, gone })
    }
}

fn is_ascending(versions: &[StateVersion]) -> bool {
    versions.is_sorted_by(|one, next| one.dot < next.dot)
}

fn read_gone(reader: &mut BodyReader<'_, '_>) -> Result<Dots, DecodeError> {
    let gone: Vec<Dot> = Layout::read(reader)?;
    if gone.is_empty() || !gone.is_sorted_by(|one, next| one < next) {
        return Err(DecodeError::Inconsistent("gone dots"));
    }
    Ok(gone.into())
}

impl Layout for StateVersion {
    const SIZE_MIN: usize = 2;

    fn write(&self, writer: &mut BodyWriter<'_>) {
        let Self { dot, time, expiry, payload } = self;
        let payload_bit = if payload.is_some() { HAS_PAYLOAD } else { 0 };
        let expiry_bit = if expiry.is_some() { HAS_EXPIRY } else { 0 };
        writer.stamp(payload_bit | expiry_bit, Stamp { dot: *dot, time: *time });
        if let Some(expiry) = expiry {
            writer.expiry(*expiry);
        }
        if let Some(payload) = payload {
            writer.slice(payload);
        }
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        let head = reader.bytes.byte()?;
        if head & !(HAS_PAYLOAD | HAS_EXPIRY | stamp_bits::ALL) != 0 {
            return Err(DecodeError::Unknown("mark of a version"));
        }
        let Stamp { dot, time } = reader.stamp(head)?;
        let expiry = (head & HAS_EXPIRY != 0).then(|| reader.expiry()).transpose()?;
        let payload = (head & HAS_PAYLOAD != 0).then(|| reader.slice("payload")).transpose()?;
        Ok(Self { dot, time, expiry, payload: payload.map(Box::from) })
    }
}
