//! Bounded counters: stock that is never oversold, even while datacenters are cut off.

use api::Outcome;
use api::bounded::{BoundedInfo, BoundedOperation, Reach};
use resp::Writer;

use crate::args::{is_keyword, parse_integer};
use crate::continuation::Then;
use crate::expiry::TimeFormat;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW_FAST, READ_FAST, Row, WRITE, row};
use crate::step::Step;

pub(crate) const COMMANDS: &[Row] = &[
    row("bounded.add", -3, "0.1.0", "Add units to a bounded counter")
        .flags(GROW_FAST)
        .key(&["RW", "access", "update"])
        .run(add),
    row("bounded.take", -3, "0.1.0", "Take units from a bounded counter, all or none")
        .flags(WRITE)
        .key(&["RW", "access", "update"])
        .run(take),
    row("bounded.get", 2, "0.1.0", "Get the value of a bounded counter")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .run(get),
    row("bounded.info", 2, "0.1.0", "Show each datacenter's part of a bounded counter")
        .flags(READ_FAST)
        .key(&["RO", "access"])
        .run(info),
    row("bounded.balance", 2, "0.1.0", "Even out a bounded counter among the datacenters")
        .flags(WRITE)
        .key(&["RW", "update"])
        .run(balance),
];

fn add(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key, amount], options) = request.split_args();
    let amount = parse_units(amount)?;
    let expiry = match options {
        [] => None,
        [word, millis] if is_keyword(word, "px") => {
            TimeFormat::MILLIS.parse_lifetime(millis, request.now)?.after(None)
        }
        _ => return Err(Refusal::Syntax),
    };
    request.call(key, BoundedOperation::Add { amount, expiry }.into(), ReplyShape::Integer)
}

fn take(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key, amount], options) = request.split_args();
    let amount = parse_units(amount)?;
    let reach = match options {
        [] => Reach::Anywhere,
        [word] if is_keyword(word, "local") => Reach::Local,
        _ => return Err(Refusal::Syntax),
    };
    request.call(key, BoundedOperation::Take { amount, reach }.into(), ReplyShape::Integer)
}

fn get(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.call(request.first_arg(), BoundedOperation::Get.into(), Then::write(write_found))
}

fn info(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.call(request.first_arg(), BoundedOperation::Info.into(), Then::write(write_found))
}

fn balance(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.call(request.first_arg(), BoundedOperation::Balance.into(), ReplyShape::Ok)
}

fn parse_units(text: &[u8]) -> Result<u64, Refusal> {
    let negative = Refusal::text("ERR the number of units must not be negative");
    u64::try_from(parse_integer(text)?).map_err(|_| negative)
}

fn write_found(outcomes: &[Outcome], writer: &mut Writer<'_>) -> Result<(), Refusal> {
    match outcomes {
        [Outcome::Nothing] => writer.null(),
        [Outcome::Integer(value)] => writer.integer(*value),
        [Outcome::Bounded(info)] => write_info(info, writer),
        _ => return Err(unexpected_outcome()),
    }
    Ok(())
}

fn write_info(BoundedInfo { value, datacenters }: &BoundedInfo, writer: &mut Writer<'_>) {
    writer.map(2);
    writer.field("value").count(*value);
    writer.field("datacenters").array(datacenters.len());
    for holding in datacenters {
        writer.map(5);
        writer.field("name").bulk(holding.name.as_bytes());
        writer.field("rights").count(holding.rights);
        writer.field("debt").count(holding.debt);
        writer.field("incoming").count(holding.incoming);
        writer.field("stranded").integer(i64::from(holding.is_stranded));
    }
}
