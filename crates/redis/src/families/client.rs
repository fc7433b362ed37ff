//! `CLIENT`: inspects and configures connections.

use api::PortRole;
use sorted::CompactSort as _;

use crate::args::{
    integer_in, is_keyword, keyword, lowercase, next_args, parse_integer, parse_name,
    parse_timeout_ms,
};
use crate::client_info::ClientId;
use crate::families::command_info::HELP;
use crate::families::tracking;
use crate::hub::UnblockReason;
use crate::hub::client_list::client_line;
use crate::hub::orders::{ClientFilter, ClientOrder, ClientType};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{ADMIN, ADMIN_EVEN_IF_BUSY, ANYTIME_NO_SCRIPT, Row, row};
use crate::session::ReplyMode;
use crate::step::{Query, Step};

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

fn no_evict(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.session.account().spare(is_on(request.first_arg())?);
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

/// Runs an order here, or has the driver run it at all nodes. A cluster client asks each itself.
fn run_order(request: &mut Request<'_, '_>, order: ClientOrder) -> Result<Step, Refusal> {
    let hub = &request.session.hub;
    let is_one_of_many =
        request.session.role() == PortRole::Standalone && request.view.nodes.len() > 1;
    if is_one_of_many && !order.names_only_clients_of(hub) {
        return Ok(Step::Query(Query::Clients(Box::new(order))));
    }
    order.write_reply(&order.run(hub, request.now.instant), request.writer);
    Ok(Step::Reply)
}

fn everyone(request: &Request<'_, '_>) -> ClientFilter {
    let at_sentinel = request.session.role() == PortRole::Sentinel;
    ClientFilter { at_sentinel, ..ClientFilter::default() }
}

fn parse_type(word: &[u8]) -> Result<ClientType, Refusal> {
    match lowercase(word).as_slice() {
        b"normal" => Ok(ClientType::Normal),
        b"pubsub" => Ok(ClientType::PubSub),
        b"master" | b"replica" | b"slave" => Ok(ClientType::Replication),
        _ => Err(Refusal::quoting("ERR Unknown client type '", word, "'")),
    }
}

fn list(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let mut filter = everyone(request);
    match request.args_after_name() {
        [] => {}
        [word, kind] if is_keyword(word, "type") => filter.kind = Some(parse_type(kind)?),
        [word, ids @ ..] if is_keyword(word, "id") && !ids.is_empty() => {
            let ids: Option<_> = ids.iter().map(|id| integer_in(id, 1..).map(ClientId)).collect();
            filter.ids = ids.ok_or(Refusal::text("ERR Invalid client ID"))?;
            filter.ids.compact_sort();
        }
        _ => return Err(Refusal::Syntax),
    }
    run_order(request, ClientOrder::List(filter))
}

fn kill(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let mut filter = everyone(request);
    let mut args = request.args_after_name();
    // The old form names an address and may match the caller.
    if let [address] = args {
        filter.peer = Some(parse_name(address)?.to_vec());
        return run_order(request, ClientOrder::Kill { filter, is_old_form: true });
    }
    filter.skipped = Some(request.session.id);
    while !args.is_empty() {
        let [word, value] = next_args(&mut args)?;
        match lowercase(word).as_slice() {
            b"id" => {
                let refusal = Refusal::text("ERR client-id should be greater than 0");
                filter.ids = vec![ClientId(integer_in(value, 1..).ok_or(refusal)?)];
            }
            b"maxage" => {
                let refusal = Refusal::text("ERR maxage should be greater than 0");
                filter.age_min = integer_in(value, 1..).ok_or(refusal)?;
            }
            b"addr" => filter.peer = Some(parse_name(value)?.to_vec()),
            b"laddr" => filter.local = Some(parse_name(value)?.to_vec()),
            b"type" => filter.kind = Some(parse_type(value)?),
            b"user" if request.session.guard.knows(value) => filter.user = Some(value.to_vec()),
            b"user" => return Err(Refusal::quoting("ERR No such user '", value, "'")),
            b"skipme" if is_keyword(value, "yes") => filter.skipped = Some(request.session.id),
            b"skipme" if is_keyword(value, "no") => filter.skipped = None,
            _ => return Err(Refusal::Syntax),
        }
    }
    run_order(request, ClientOrder::Kill { filter, is_old_form: false })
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
    run_order(request, ClientOrder::Unblock(id, how))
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
    run_order(request, ClientOrder::Pause { span_ms: parse_timeout_ms(timeout)?, is_write_only })
}

fn unpause(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    run_order(request, ClientOrder::Unpause)
}
