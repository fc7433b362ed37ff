//! `HyperLogLog` operations: add elements, read and merge registers.

use api::{CallError, Operation, Outcome};
use cells::Family;
use cells::types::key::Kind;
use cells::types::sketch::Sketch;
use cells::types::{Draft, TypeError, key, sketch};
use replica::Reader;

use super::outcomes::{Evaluated, integer};

pub(super) fn run(cells: &mut Reader<'_>, operation: &Operation, draft: &mut Draft) -> Evaluated {
    match key::kinds(cells)?.map(|kinds| kinds.shown) {
        None | Some(Kind::Sketch) => {}
        Some(Kind::String) => return Err(CallError::NotASketch),
        Some(_) => return Err(CallError::WrongType),
    }
    match operation {
        Operation::SketchAdd { elements } => {
            let elements: Vec<&[u8]> = elements.iter().map(Vec::as_slice).collect();
            Ok(integer(sketch::add(cells, &elements, draft)?))
        }
        Operation::SketchMerge { sketches } => {
            let decoded = sketches.iter().map(|bytes| Sketch::decode(bytes));
            let decoded: Result<Vec<_>, _> = decoded.collect();
            let decoded = decoded.map_err(|_| TypeError::Malformed(Family::Sketch))?;
            sketch::merge(cells, &decoded, draft)?;
            Ok(Outcome::Done)
        }
        _ => {
            let sketch = sketch::get(cells)?;
            Ok(sketch.map_or(Outcome::Nothing, |sketch| Outcome::Value(sketch.encode())))
        }
    }
}
