//! Publish and subscribe: a message reaches the current subscribers on all nodes, at most once.
//!
//! Messages are not stored. One published during a partition is delivered on the publisher's side
//! only. In RESP2 a subscribed client can run no other commands.

use std::rc::Rc;

use resp::Writer;

use crate::args::parse_pattern;
use crate::command::{Command, Flag};
use crate::continuation::{Next, Then};
use crate::families::command_info::HELP;
use crate::families::matching::Filter;
use crate::hub::publishing::key_of_event;
use crate::hub::{Channels, Kind, Publication};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{Row, row};
use crate::session::Session;
use crate::step::Step;

const SUBSCRIBING: &[Flag] = &[Flag::PubSub, Flag::NoScript, Flag::Loading, Flag::Stale];
const PUBLISHING: &[Flag] = &[Flag::PubSub, Flag::Loading, Flag::Stale, Flag::Fast];
const INSPECTING: &[Flag] = &[Flag::PubSub, Flag::Loading, Flag::Stale];

/// The limit on subscriptions per connection.
const COUNT_MAX: usize = 65_536;

const fn subcommand(
    name: &'static str,
    arity: i32,
    since: &'static str,
    summary: &'static str,
) -> Row {
    row(name, arity, since, summary).flags(INSPECTING)
}

pub(crate) const COMMANDS: &[Row] = &[
    row("subscribe", -2, "2.0.0", "Listen for messages published to the given channels")
        .flags(SUBSCRIBING)
        .run(|request| add_subscriptions(request, Kind::Channel)),
    row("unsubscribe", -1, "2.0.0", "Stop listening for messages posted to the given channels")
        .flags(SUBSCRIBING)
        .run(|request| remove_subscriptions(request, Kind::Channel)),
    row("psubscribe", -2, "2.0.0", "Listen for messages of channels that match the patterns")
        .flags(SUBSCRIBING)
        .run(|request| add_subscriptions(request, Kind::Pattern)),
    row("punsubscribe", -1, "2.0.0", "Stop listening for channels that match the patterns")
        .flags(SUBSCRIBING)
        .run(|request| remove_subscriptions(request, Kind::Pattern)),
    row("ssubscribe", -2, "7.0.0", "Listen for messages published to the given shard channels")
        .flags(SUBSCRIBING)
        .run(|request| add_subscriptions(request, Kind::Shard)),
    row("sunsubscribe", -1, "7.0.0", "Stop listening for messages of the given shard channels")
        .flags(SUBSCRIBING)
        .run(|request| remove_subscriptions(request, Kind::Shard)),
    row("publish", 3, "2.0.0", "Post a message to a channel")
        .flags(PUBLISHING)
        .run(|request| publish_to(request, Kind::Channel)),
    row("spublish", 3, "7.0.0", "Post a message to a shard channel")
        .flags(PUBLISHING)
        .run(|request| publish_to(request, Kind::Shard)),
    row("pubsub", -2, "2.8.0", "A container for Pub/Sub commands").subcommands(&[
        subcommand("channels", -2, "2.8.0", "List active channels")
            .run(|request| list(request, Kind::Channel)),
        subcommand("numpat", 2, "2.8.0", "Get the count of unique pattern subscriptions")
            .run(pattern_count),
        subcommand("numsub", -2, "2.8.0", "Get the count of subscribers for channels")
            .run(|request| count_each(request, Kind::Channel)),
        subcommand("shardchannels", -2, "7.0.0", "List active shard channels")
            .run(|request| list(request, Kind::Shard)),
        subcommand("shardnumsub", -2, "7.0.0", "Get the count of subscribers for shard channels")
            .run(|request| count_each(request, Kind::Shard)),
        HELP,
    ]),
];

/// Rejects the commands that a subscribed RESP2 client may not run.
pub(crate) fn check(request: &Request<'_, '_>) -> Result<(), Refusal> {
    let command = request.command;
    if !request.session.is_in_subscriber_mode()
        || command.is_subscribing()
        || command.container.is_none() && matches!(command.name, "ping" | "quit" | "reset")
    {
        return Ok(());
    }
    let name = command.full_name();
    Err(Refusal::owned(format!(
        "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET \
         are allowed in this context"
    )))
}

/// Confirms a change with the count of subscriptions. Shard channels are counted separately.
fn confirm(
    (command, session): (&Command, &Session),
    (channels, kind): (&Channels, Kind),
    channel: Option<&[u8]>,
    writer: &mut Writer<'_>,
) {
    let kinds: &[Kind] =
        if kind == Kind::Shard { &[Kind::Shard] } else { &[Kind::Channel, Kind::Pattern] };
    session.hub.work.spend_step(0, 0);
    writer.push(3);
    writer.bulk(command.name.as_bytes());
    writer.optional(channel);
    writer.count(channels.count(session.id, kinds));
}

fn add_subscriptions(request: &mut Request<'_, '_>, kind: Kind) -> Result<Step, Refusal> {
    let names = request.args_after_name();
    if request.session.transaction.is_open() {
        return Err(Refusal::text("ERR SUBSCRIBE isn't allowed in a transaction"));
    }
    let count = request.session.hub.subscription_count(&request.session.info);
    if count + names.len() > COUNT_MAX {
        return Err(Refusal::text("ERR too many channels for one connection"));
    }
    names.iter().try_for_each(|name| parse_pattern(name).map(drop))?;
    let (session, writer) = (&*request.session, &mut *request.writer);
    let mut channels = session.hub.channels_at(session.role()).borrow_mut();
    let subscriber = (session.id, &*session.account());
    let peers_count = request.view.nodes.len().saturating_sub(1);
    channels.subscribe(subscriber, kind, names, peers_count, |channels, name| {
        confirm((request.command, session), (channels, kind), Some(name), writer);
    })?;
    Ok(Step::Reply)
}

fn remove_subscriptions(request: &mut Request<'_, '_>, kind: Kind) -> Result<Step, Refusal> {
    let (named, session) = (request.args_after_name(), &*request.session);
    let mut channels = session.hub.channels_at(session.role()).borrow_mut();
    let all = if named.is_empty() { channels.names(session.id, kind) } else { Vec::new() };
    if named.is_empty() && all.is_empty() {
        confirm((request.command, session), (&channels, kind), None, request.writer);
    }
    for name in named.iter().copied().chain(all.iter().map(|name| &name[..])) {
        channels.unsubscribe(session.id, kind, name);
        confirm((request.command, session), (&channels, kind), Some(name), request.writer);
    }
    Ok(Step::Reply)
}

/// Publishes once all earlier commands are answered, so that subscribers see their writes.
fn publish_to(request: &mut Request<'_, '_>, kind: Kind) -> Result<Step, Refusal> {
    let [channel, payload] = request.fixed_args();
    let channel = parse_pattern(channel)?.to_vec();
    let publication = Publication { kind, channel, payload: payload.to_vec() };
    let hub = Rc::clone(&request.session.hub);
    let role = request.session.role();
    if request.session.is_atomic {
        let elsewhere = hub.recipients_elsewhere(role, kind, &publication.channel);
        request.writer.count(hub.recipients_here(kind, &publication.channel) + elsewhere);
        hub.work.spend_step(publication.size(), 0);
        request.session.published.push(publication);
        return Ok(Step::Reply);
    }
    let act = move |writer: &mut Writer<'_>| {
        let elsewhere = hub.recipients_elsewhere(role, kind, &publication.channel);
        writer.count(hub.publish(publication) + elsewhere);
    };
    request.run_round(Vec::new(), Then::act(act))
}

fn list(request: &mut Request<'_, '_>, kind: Kind) -> Result<Step, Refusal> {
    let pattern = match request.args {
        [_, _] => None,
        [_, _, pattern] => Some(*pattern),
        _ => return Err(request.subcommand_syntax()),
    };
    let filter = Filter::new(request, pattern)?;
    let mut names = Vec::from_iter(request.session.hub.active_names(request.session.role(), kind));
    if let Some(permissions) = &request.permissions {
        // Only the channel of one key's events has a key in its name.
        names.retain(|name| {
            let named = key_of_event(name, b"").filter(|(_, key)| !key.is_empty());
            named.is_none_or(|(keyspace, key)| permissions.user.may_name(keyspace, key))
        });
    }
    let next = filter.keep(names, request.writer, |names, writer| {
        writer.bulks(names);
        Ok(Next::Answered)
    })?;
    request.start(next)
}

fn count_each(request: &mut Request<'_, '_>, kind: Kind) -> Result<Step, Refusal> {
    let names = request.args_after_name();
    request.writer.array(2 * names.len());
    for name in names {
        request.writer.bulk(name);
        let hub = &request.session.hub;
        let here = hub.channels.borrow().subscribers(kind, name).len();
        request.writer.count(here + hub.count_elsewhere(request.session.role(), kind, name));
    }
    Ok(Step::Reply)
}

fn pattern_count(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let count = request.session.hub.active_names(request.session.role(), Kind::Pattern).len();
    request.writer.count(count);
    Ok(Step::Reply)
}
