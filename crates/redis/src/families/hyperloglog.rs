//! `HyperLogLog`s: approximate counts of distinct elements.

use api::{Operation, Outcome};
use cells::types::sketch::Sketch;

use crate::args::owned;
use crate::continuation::{Next, Then, on_each};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW, GROW_FAST, READ, Row, row};
use crate::step::Step;

pub(crate) const COMMANDS: &[Row] = &[
    row("pfadd", -2, "2.8.9", "Adds the specified elements to the specified HyperLogLog")
        .flags(GROW_FAST)
        .key(&["RW", "insert"])
        .run(pfadd),
    row(
        "pfcount",
        -2,
        "2.8.9",
        "Return the approximated cardinality of the set(s) observed by the HyperLogLog at key(s)",
    )
    .flags(READ)
    .keys(Keys::rest(1, &["RO", "access"]))
    .run(pfcount),
    row("pfmerge", -2, "2.8.9", "Merge N different HyperLogLogs into a single one")
        .flags(GROW)
        .key(&["RW", "access", "insert"])
        .keys(Keys::rest(2, &["RO", "access"]))
        .run(pfmerge),
];

fn pfadd(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], elements) = request.split_args();
    request.call(key, Operation::SketchAdd { elements: owned(elements) }, ReplyShape::Integer)
}

fn pfcount(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let operations = on_each(request.args_after_name(), &Operation::SketchGet);
    let then = Then::write(|outcomes, writer| {
        let mut joined = Sketch::default();
        for bytes in sketches(outcomes)? {
            joined.join(&Sketch::decode(bytes).map_err(|_| unexpected_outcome())?);
        }
        writer.count(joined.count());
        Ok(())
    });
    request.run_round(operations, then)
}

fn pfmerge(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let target = request.first_arg().to_vec();
    // The target is read too, to check its type before anything is written.
    let operations = on_each(request.args_after_name(), &Operation::SketchGet);
    let then = Then::next(|outcomes, _| {
        let sketches = sketches(outcomes)?.into_iter().map(<[u8]>::to_vec).collect();
        let merge = Operation::SketchMerge { sketches };
        Ok(Next::one(target, merge, ReplyShape::Ok))
    });
    request.run_round(operations, then)
}

fn sketches(outcomes: &[Outcome]) -> Result<Vec<&[u8]>, Refusal> {
    let mut found = Vec::new();
    for outcome in outcomes {
        match outcome {
            Outcome::Value(sketch) => found.push(sketch.as_slice()),
            Outcome::Nothing => {}
            _ => return Err(unexpected_outcome()),
        }
    }
    Ok(found)
}
