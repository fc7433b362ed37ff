//! `CLIENT`: inspects and configures connections.

use std::collections::BTreeSet;
use std::rc::Rc;

use causality::Instant;

use crate::args::{
    integer_in, is_keyword, keyword, lowercase, next_args, parse_integer, parse_name,
    parse_timeout_ms,
};
use crate::client_info::{ClientId, ClientInfo};
use crate::families::command_info::HELP;
use crate::families::tracking;
use crate::hub::client_list::client_line;
use crate::hub::{ClientAction, ClientHub, Pause, UnblockReason};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{ADMIN, ADMIN_EVEN_IF_BUSY, ANYTIME_NO_SCRIPT, Row, row};
use crate::session::ReplyMode;
use crate::step::Step;

const fn subcommand(
    name: &'static str,
    arity: i32,
    since: &'static str,
    summary: &'static str,
) -> Row {
    row(name, arity, since, summary).flags(ANYTIME_NO_SCRIPT)
}

pub(crate) const COMMANDS: &[Row] =
    &[row("client", -2, "2.4.0", "A container for client connection commands").subcommands(&[
        subcommand("caching", 3, "6.0.0", "Set whether the keys of the next command are tracked")
            .run(tracking::caching),
        subcommand("getname", 2, "2.6.9", "Get the current connection name").run(get_name),
        subcommand("getredir", 2, "6.0.0", "Get the connection that invalidations are sent to")
            .run(tracking::get_redirect),
        subcommand("id", 2, "5.0.0", "Returns the client ID for the current connection").run(id),
        subcommand("info", 2, "6.2.0", "Returns information about the current client connection.")
            .tips(&["nondeterministic_output"])
            .run(info),
        subcommand("kill", -3, "2.4.0", "Kill the connection of a client")
            .flags(ADMIN_EVEN_IF_BUSY)
            .run(kill),
        subcommand("list", -2, "2.4.0", "Get the list of client connections")
            .flags(ADMIN_EVEN_IF_BUSY)
            .tips(&["nondeterministic_output"])
            .run(list),
        subcommand("no-evict", 3, "7.0.0", "Set client eviction mode for the current connection")
            .flags(ADMIN)
            .run(no_evict),
        subcommand(
            "no-touch",
            3,
            "7.2.0",
            "Control whether commands alter the access times of keys",
        )
        .run(no_touch),
        subcommand("pause", -3, "3.0.0", "Stop processing commands from clients for some time")
            .flags(ADMIN)
            .run(pause),
        subcommand("reply", 3, "3.2.0", "Instruct the server whether to reply to commands")
            .run(reply),
        subcommand("setinfo", 4, "7.2.0", "Set client or connection specific info").run(set_info),
        subcommand("setname", 3, "2.6.9", "Set the current connection name").run(set_name),
        subcommand(
            "tracking",
            -3,
            "6.0.0",
            "Enable or disable server assisted client side caching support",
        )
        .run(tracking::tracking),
        subcommand(
            "trackinginfo",
            2,
            "6.2.0",
            "Return information about server assisted client side caching",
        )
        .run(tracking::info),
        subcommand("unblock", -3, "5.0.0", "Unblock a client blocked in a blocking command")
            .flags(ADMIN)
            .run(unblock),
        subcommand("unpause", 2, "6.2.0", "Resume processing of clients that were paused")
            .flags(ADMIN)
            .run(unpause),
        HELP,
    ])];

fn get_name(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    match request.session.info.name.borrow().as_slice() {
        [] => request.writer.null(),
        name => request.writer.bulk(name),
    }
    Ok(Step::Reply)
}

fn id(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.writer.count(request.session.id.0);
    Ok(Step::Reply)
}

fn set_name(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let name = request.first_arg();
    check_name(name)?;
    request.session.set_name(name);
    request.ok()
}

/// Refuses a name that would break the lines of `CLIENT INFO`.
pub(crate) fn check_name(name: &[u8]) -> Result<(), Refusal> {
    if is_printable(parse_name(name)?) {
        return Ok(());
    }
    Err(Refusal::text("ERR Client names cannot contain spaces, newlines or special characters."))
}

fn set_info(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [attribute, value] = request.fixed_args();
    let field = match () {
        () if is_keyword(attribute, "lib-name") => &request.session.info.library_name,
        () if is_keyword(attribute, "lib-ver") => &request.session.info.library_version,
        () => return Err(Refusal::quoting("ERR Unrecognized option '", attribute, "'")),
    };
    if !is_printable(parse_name(value)?) {
        let after = " cannot contain spaces, newlines or special characters.";
        return Err(Refusal::quoting("ERR ", attribute, after));
    }
    *field.borrow_mut() = value.to_vec();
    request.ok()
}

fn is_printable(text: &[u8]) -> bool {
    text.iter().all(u8::is_ascii_graphic)
}

/// It has no effect: any client can be evicted.
fn no_evict(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    is_on(request.first_arg())?;
    request.ok()
}

fn no_touch(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.session.no_touch = is_on(request.first_arg())?;
    request.ok()
}

fn is_on(mode: &[u8]) -> Result<bool, Refusal> {
    let is_on = is_keyword(mode, "on");
    if is_on || is_keyword(mode, "off") { Ok(is_on) } else { Err(Refusal::Syntax) }
}

fn reply(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let modes = [("on", ReplyMode::On), ("off", ReplyMode::Off), ("skip", ReplyMode::SkipNext)];
    let mode = keyword(request.first_arg(), &modes).ok_or(Refusal::Syntax)?;
    if (request.session.reply_mode, mode) != (ReplyMode::Off, ReplyMode::SkipNext) {
        request.session.reply_mode = mode;
    }
    if mode == ReplyMode::On { request.ok() } else { Ok(Step::Reply) }
}

fn info(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let line = client_line(&request.session.info, &request.session.hub, request.now.instant);
    request.writer.verbatim(*b"txt", line.as_bytes());
    Ok(Step::Reply)
}

/// Whether a client matches a `TYPE` filter.
fn is_of_type(info: &ClientInfo, hub: &ClientHub, kind: &[u8]) -> Result<bool, Refusal> {
    match () {
        () if is_keyword(kind, "normal") => Ok(hub.subscription_count(info) == 0),
        () if is_keyword(kind, "pubsub") => Ok(hub.subscription_count(info) > 0),
        () if ["master", "replica", "slave"].iter().any(|one| is_keyword(kind, one)) => Ok(false),
        () => Err(Refusal::quoting("ERR Unknown client type '", kind, "'")),
    }
}

fn list(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let hub = Rc::clone(&request.session.hub);
    let mut wanted: Vec<Rc<ClientInfo>> = hub.clients.borrow().values().cloned().collect();
    match request.args_after_name() {
        [] => {}
        [word, kind] if is_keyword(word, "type") => {
            is_of_type(&request.session.info, &hub, kind)?;
            wanted.retain(|info| is_of_type(info, &hub, kind) == Ok(true));
        }
        [word, ids @ ..] if is_keyword(word, "id") && !ids.is_empty() => {
            let ids: Option<BTreeSet<u64>> = ids.iter().map(|id| integer_in(id, 1..)).collect();
            let ids = ids.ok_or(Refusal::text("ERR Invalid client ID"))?;
            wanted.retain(|info| ids.contains(&info.id.0));
        }
        _ => return Err(Refusal::Syntax),
    }
    let text: String =
        wanted.iter().map(|info| client_line(info, &hub, request.now.instant)).collect();
    request.writer.verbatim(*b"txt", text.as_bytes());
    Ok(Step::Reply)
}

/// The filters of `CLIENT KILL`.
#[derive(Default)]
struct KillFilter<'a> {
    id: Option<ClientId>,
    peer: Option<&'a [u8]>,
    local: Option<&'a [u8]>,
    kind: Option<&'a [u8]>,
    user: Option<&'a [u8]>,
    /// Only connections that are older, in seconds.
    age: Option<u64>,
    skips_me: bool,
}

impl<'a> KillFilter<'a> {
    fn parse(mut args: &[&'a [u8]]) -> Result<Self, Refusal> {
        let mut filter = Self { skips_me: true, ..Self::default() };
        while !args.is_empty() {
            let [word, value] = next_args(&mut args)?;
            match lowercase(word).as_slice() {
                b"id" => {
                    let refusal = Refusal::text("ERR client-id should be greater than 0");
                    filter.id = Some(ClientId(integer_in(value, 1..).ok_or(refusal)?));
                }
                b"maxage" => {
                    let refusal = Refusal::text("ERR maxage should be greater than 0");
                    filter.age = Some(integer_in(value, 1..).ok_or(refusal)?);
                }
                b"addr" => filter.peer = Some(value),
                b"laddr" => filter.local = Some(value),
                b"type" => filter.kind = Some(value),
                b"user" => filter.user = Some(value),
                b"skipme" if is_keyword(value, "yes") => filter.skips_me = true,
                b"skipme" if is_keyword(value, "no") => filter.skips_me = false,
                _ => return Err(Refusal::Syntax),
            }
        }
        Ok(filter)
    }

    fn matches(&self, info: &ClientInfo, hub: &ClientHub, now: Instant) -> Result<bool, Refusal> {
        let is_type = self.kind.map_or(Ok(true), |kind| is_of_type(info, hub, kind))?;
        Ok(is_type
            && self.age.is_none_or(|age| now.since(info.since) / 1000 >= age)
            && self.id.is_none_or(|id| id == info.id)
            && self.peer.is_none_or(|peer| peer == info.peer.as_bytes())
            && self.local.is_none_or(|local| local == info.local.as_bytes())
            && self.user.is_none_or(|user| info.is_user(user)))
    }
}

fn kill(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let args = request.args_after_name();
    // The old form names an address and may match the caller.
    let (filter, is_old) = match args {
        [address] => (KillFilter { peer: Some(address), ..KillFilter::default() }, true),
        args => (KillFilter::parse(args)?, false),
    };
    if let Some(user) = filter.user.filter(|user| !request.session.guard.knows(user)) {
        return Err(Refusal::quoting("ERR No such user '", user, "'"));
    }
    let hub = Rc::clone(&request.session.hub);
    if let Some(kind) = filter.kind {
        is_of_type(&request.session.info, &hub, kind)?;
    }
    let mut matched = Vec::new();
    for info in hub.clients.borrow().values() {
        let is_me = info.id == request.session.id;
        if filter.matches(info, &hub, request.now.instant)? && !(is_me && filter.skips_me) {
            matched.push(info.id);
        }
    }
    if is_old && matched.is_empty() {
        return Err(Refusal::text("ERR No such client"));
    }
    for id in &matched {
        hub.add_action(ClientAction::Close(*id));
    }
    if is_old {
        return request.ok();
    }
    request.writer.count(matched.len());
    Ok(Step::Reply)
}

fn unblock(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([id], args) = request.split_args();
    let how = match args {
        [] => UnblockReason::Timeout,
        [word] if is_keyword(word, "timeout") => UnblockReason::Timeout,
        [word] if is_keyword(word, "error") => UnblockReason::Error,
        _ => {
            return Err(Refusal::text("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"));
        }
    };
    let id = ClientId(u64::try_from(parse_integer(id)?).unwrap_or(0));
    let is_blocked = request.session.hub.waiters.borrow().is_waiting(id);
    if is_blocked {
        request.session.hub.add_action(ClientAction::Unblock(id, how));
    }
    request.writer.integer(i64::from(is_blocked));
    Ok(Step::Reply)
}

fn pause(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([timeout], args) = request.split_args();
    let is_write_only = match args {
        [] => false,
        [word] if is_keyword(word, "write") => true,
        [word] if is_keyword(word, "all") => false,
        [_] => return Err(Refusal::text("ERR CLIENT PAUSE mode must be WRITE or ALL")),
        _ => {
            let text = "ERR unknown subcommand or wrong number of arguments for 'PAUSE'. \
                        Try CLIENT HELP.";
            return Err(Refusal::text(text));
        }
    };
    let timeout = parse_timeout_ms(timeout)?;
    let now = request.now.instant;
    request.session.hub.pause(Pause { until: now.plus(timeout), is_write_only }, now);
    request.ok()
}

fn unpause(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.session.hub.unpause();
    request.ok()
}
