//! `MONITOR`, `SLOWLOG`, `LATENCY`.
//!
//! The statistics are in [`crate::hub::command_stats`], and are not persisted.

use std::rc::Rc;

use crate::args::{integer_in, is_keyword};
use crate::command::Command;
use crate::continuation::Then;
use crate::families::command_info::HELP;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{ADMIN, Row, row};
use crate::step::Step;

/// The default count of `SLOWLOG GET`.
const SLOW_COUNT_USUAL: usize = 10;

const fn subcommand(
    name: &'static str,
    arity: i32,
    since: &'static str,
    summary: &'static str,
) -> Row {
    row(name, arity, since, summary).flags(ADMIN)
}

pub(crate) const COMMANDS: &[Row] = &[
    row("monitor", 1, "1.0.0", "Listen for all requests in real time").flags(ADMIN).run(monitor),
    row("slowlog", -2, "2.2.12", "A container for slow log commands").subcommands(&[
        subcommand("get", -2, "2.2.12", "Get the slow log's entries").run(slow_entries),
        subcommand("len", 2, "2.2.12", "Get the slow log's length").run(slow_count),
        subcommand("reset", 2, "2.2.12", "Clear all entries from the slow log").run(slow_reset),
        HELP,
    ]),
    row("latency", -2, "2.8.13", "A container for latency diagnostics").subcommands(&[
        subcommand("doctor", 2, "2.8.13", "Return a human-readable latency report").run(doctor),
        subcommand("histogram", -2, "7.0.0", "Return how long commands took, in buckets")
            .run(histogram),
        subcommand("history", 3, "2.8.13", "Return samples for the event").run(history),
        subcommand("latest", 2, "2.8.13", "Return the latest samples for all events").run(latest),
        subcommand("reset", -2, "2.8.13", "Reset latency data for one or more events")
            .run(reset_events),
        HELP,
    ]),
];

fn monitor(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    if request.session.transaction.is_open() {
        return Err(Refusal::text("ERR MONITOR isn't allowed in a transaction"));
    }
    let (hub, id) = (Rc::clone(&request.session.hub), request.session.id);
    let act = move |writer: &mut resp::Writer<'_>| {
        hub.monitors.borrow_mut().insert(id);
        writer.ok();
    };
    request.run_round(Vec::new(), Then::act(act))
}

fn slow_entries(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let wanted = match request.args {
        [_, _] => Some(SLOW_COUNT_USUAL),
        [_, _, count] => {
            let count = integer_in(count, -1_i64..);
            let text = "ERR count should be greater than or equal to -1";
            usize::try_from(count.ok_or(Refusal::text(text))?).ok()
        }
        _ => {
            let text = "ERR unknown subcommand or wrong number of arguments for 'GET'. \
                        Try SLOWLOG HELP.";
            return Err(Refusal::text(text));
        }
    };
    let statistics = request.session.hub.statistics.borrow();
    let wanted = wanted.unwrap_or(usize::MAX).min(statistics.slow.len());
    let writer = &mut *request.writer;
    writer.array(wanted);
    for entry in statistics.slow.iter().take(wanted) {
        writer.array(6);
        writer.integer(entry.id);
        writer.count(entry.at.0 / 1000);
        writer.count(entry.micros);
        writer.bulks(&entry.args);
        writer.bulk(entry.peer.as_bytes());
        writer.bulk(&entry.name);
    }
    Ok(Step::Reply)
}

fn slow_count(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let count = request.session.hub.statistics.borrow().slow.len();
    request.writer.count(count);
    Ok(Step::Reply)
}

fn slow_reset(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.session.hub.statistics.borrow_mut().slow.clear();
    request.ok()
}

/// Replies with the latest and the maximum latency of each event.
fn latest(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let statistics = request.session.hub.statistics.borrow();
    let writer = &mut *request.writer;
    writer.array(statistics.events.len());
    for (event, samples) in &statistics.events {
        let (at, took_ms) = samples.all.back().copied().unwrap_or_default();
        writer.array(4);
        writer.bulk(event.as_bytes());
        for number in [at, took_ms, samples.greatest] {
            writer.count(number);
        }
    }
    Ok(Step::Reply)
}

fn history(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let event = request.first_arg();
    let statistics = request.session.hub.statistics.borrow();
    let found = statistics.events.iter().find(|(name, _)| is_keyword(event, name));
    let writer = &mut *request.writer;
    writer.array(found.map_or(0, |(_, samples)| samples.all.len()));
    for (at, took_ms) in found.into_iter().flat_map(|(_, samples)| &samples.all) {
        writer.array(2);
        writer.count(*at);
        writer.count(*took_ms);
    }
    Ok(Step::Reply)
}

fn reset_events(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let names = request.args_after_name();
    let mut statistics = request.session.hub.statistics.borrow_mut();
    let before = statistics.events.len();
    statistics
        .events
        .retain(|event, _| !names.is_empty() && !names.iter().any(|name| is_keyword(name, event)));
    request.writer.count(before - statistics.events.len());
    Ok(Step::Reply)
}

fn doctor(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let statistics = request.session.hub.statistics.borrow();
    let mut text = String::new();
    let threshold_ms = statistics.thresholds.event_ms;
    if threshold_ms == 0 {
        text.push_str(
            "Latency monitoring is disabled: set latency-monitor-threshold to a number of \
             milliseconds to enable it.\n",
        );
    } else if statistics.events.is_empty() {
        text =
            format!("No command has taken {threshold_ms} ms or longer since monitoring began.\n");
    }
    for (event, samples) in &statistics.events {
        let (count, greatest) = (samples.all.len(), samples.greatest);
        text += &format!(
            "{event}: in {count} second(s) some took {threshold_ms} ms or longer; the longest took \
             {greatest} ms. SLOWLOG GET shows which.\n"
        );
    }
    request.writer.verbatim(*b"txt", text.as_bytes());
    Ok(Step::Reply)
}

/// Replies with a cumulative latency histogram for each command.
fn histogram(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let names = request.command_names()?;
    let statistics = request.session.hub.statistics.borrow();
    let mut commands = statistics.measured();
    if !names.is_empty() {
        let found = names.iter().filter_map(|name| request.table.by_full_name(name));
        // A container's name includes its subcommands.
        let found = found.flat_map(Command::with_subcommands);
        let measured = |command| Some((command, statistics.measured_of(command)?));
        commands = found.filter_map(measured).collect();
    }
    let writer = &mut *request.writer;
    writer.map(commands.len());
    for (command, measured) in commands {
        writer.bulk(command.full_name().as_bytes());
        writer.map(2);
        writer.field("calls").count(measured.count);
        let used = measured.buckets.iter().enumerate().filter(|(_, count)| **count > 0);
        writer.field("histogram_usec").map(used.clone().count());
        let mut sum = 0;
        for (power, count) in used {
            sum += count;
            writer.integer(1 << power);
            writer.count(sum);
        }
    }
    Ok(Step::Reply)
}
