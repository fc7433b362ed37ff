//! `HyperLogLog` operations: add elements, read and merge registers.

use api::{Bytes, CallError, ChangeKind, Operation, Outcome};
use cells::Family;
use cells::types::key::Kind;
use cells::types::sketch::Sketch;
use cells::types::{Draft, TypeError, key, sketch};
use replica::Reader;

use super::outcomes::{Evaluated, integer};
use super::said::ChangeKinds;

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &Operation<impl Bytes>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    match key::kinds(cells)?.map(|kinds| kinds.shown) {
        None | Some(Kind::Sketch) => {}
        Some(Kind::String | Kind::Bitmap) => return Err(CallError::NotASketch),
        Some(_) => return Err(CallError::WrongType),
    }
    match operation {
        Operation::SketchAdd { elements } => {
            let elements: Vec<&[u8]> = elements.iter().map(Vec::as_slice).collect();
            let is_changed = sketch::add(cells, &elements, draft)?;
            said.extend(is_changed.then_some(ChangeKind::SketchAdd));
            Ok(integer(is_changed))
        }
        Operation::SketchMerge { sketches } => {
            let decoded = sketches.iter().map(|bytes| Sketch::decode(bytes));
            let decoded: Result<Vec<_>, _> = decoded.collect();
            let decoded = decoded.map_err(|_| TypeError::Malformed(Family::Sketch))?;
            sketch::merge(cells, &decoded, draft)?;
            said.push(ChangeKind::SketchAdd);
            Ok(Outcome::Done)
        }
        _ => {
            let sketch = sketch::get(cells)?;
            Ok(sketch.map_or(Outcome::Nothing, |sketch| Outcome::Value(sketch.encode())))
        }
    }
}
