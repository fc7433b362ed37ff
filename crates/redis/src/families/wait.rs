//! `WAIT`, `WAITAOF`: block until enough owners have this connection's writes.
//!
//! The owner that accepted a write counts as Redis's master and the others as its replicas. The
//! node counts the acknowledgements; see [`AcksWanted`].

use std::rc::Rc;

use resp::Writer;

use crate::args::{parse_integer, parse_timeout_ms, parse_unsigned};
use crate::command::Category;
use crate::continuation::{AcksWanted, Next, Wait};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{Row, row};
use crate::step::Step;

const fn wait_row(
    name: &'static str,
    arity: i32,
    since: &'static str,
    summary: &'static str,
) -> Row {
    row(name, arity, since, summary)
        .categories(&[Category::Connection, Category::Blocking])
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
}

pub(crate) const COMMANDS: &[Row] = &[
    wait_row("wait", 3, "3.0.0", "Wait until other replicas have this connection's writes")
        .run(wait),
    wait_row("waitaof", 4, "7.2.0", "Wait until replicas have this connection's writes on disk")
        .run(wait_for_disks),
];

/// Writes the reply, given the number of owners that acknowledged.
type Write = fn(u64, &mut Writer<'_>);

fn wait(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [others, timeout] = request.fixed_args();
    let others = u64::try_from(parse_integer(others)?).unwrap_or(0);
    let write: Write = |reached, writer| writer.count(reached.saturating_sub(1));
    let count = others.saturating_add(1);
    start(request, AcksWanted { count, is_durable: false, reached: Rc::default() }, timeout, write)
}

fn wait_for_disks(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [local, others, timeout] = request.fixed_args();
    let local = u64::try_from(parse_integer(local)?).ok().filter(|local| *local <= 1);
    let text = "ERR value is out of range, value must between 0 and 1";
    let local = local.ok_or(Refusal::text(text))?;
    let others: u64 = parse_unsigned(others, "ERR value is out of range, must be positive")?;
    // `numreplicas` excludes the owner that accepted the write.
    let count = if others > 0 { others.saturating_add(1) } else { local };
    let write: Write = |reached, writer| {
        writer.array(2);
        writer.count(reached.min(1));
        writer.count(reached.saturating_sub(1));
    };
    start(request, AcksWanted { count, is_durable: true, reached: Rc::default() }, timeout, write)
}

fn start(
    request: &Request<'_, '_>,
    wanted: AcksWanted,
    timeout: &[u8],
    write: Write,
) -> Result<Step, Refusal> {
    let timeout = parse_timeout_ms(timeout)?;
    let until = (timeout > 0).then(|| request.now.instant.plus(timeout));
    let reached = Rc::clone(&wanted.reached);
    let wait = Wait::new(request.now.time, until, move |writer| write(reached.get(), writer));
    request.start(Next::Wait(Wait { acks_wanted: Some(wanted), ..wait }))
}
