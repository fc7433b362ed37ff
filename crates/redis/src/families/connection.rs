//! Connection commands: protocol version, keyspace selection, and closing.
//!
//! `AUTH` and `HELLO` authenticate the connection. The driver verifies the password, which is
//! deliberately slow, and then calls [`crate::finish_login`].

use resp::Protocol;

use crate::args::{lowercase, next_arg, next_args, parse_integer};
use crate::command::Flag;
use crate::families::client::check_name;
use crate::families::copies::parse_database;
use crate::hub::outage::NO_WRITES;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{ANYTIME_FAST, Row, row};
use crate::session::login::{Greeting, Login, Proof, WRONG};
use crate::step::{Query, Secret, Step};
use crate::users::{DEFAULT_USER, users_unknown};

const HANDSHAKE: &[Flag] =
    &[Flag::NoScript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::NoAuth, Flag::AllowBusy];

pub(crate) const COMMANDS: &[Row] = &[
    row("ping", -1, "1.0.0", "Ping the server")
        .flags(&[Flag::Fast])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .run(ping),
    row("echo", 2, "1.0.0", "Echo the given string").flags(ANYTIME_FAST).run(echo),
    row("hello", -1, "6.0.0", "Handshake with Redis").flags(HANDSHAKE).run(hello),
    row("auth", -2, "1.0.0", "Authenticate to the server").flags(HANDSHAKE).run(auth),
    row("select", 2, "1.0.0", "Change the selected database for the current connection")
        .flags(ANYTIME_FAST)
        .run(select),
    row("quit", -1, "1.0.0", "Close the connection").flags(HANDSHAKE).run(quit),
    row("reset", 1, "6.2.0", "Reset the connection").flags(HANDSHAKE).run(reset),
];

fn ping(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    // In RESP2, a subscribed client gets the reply in the shape of a message.
    if request.session.is_in_subscriber_mode() {
        request.writer.bulks([&b"pong"[..], request.args.get(1).copied().unwrap_or_default()]);
        return Ok(Step::Reply);
    }
    if request.session.is_in_outage() && !request.session.is_atomic {
        return Err(Refusal::text(NO_WRITES));
    }
    match request.args {
        [_] => request.writer.simple("PONG"),
        [_, text] => request.writer.bulk(text),
        _ => return Err(Refusal::Arity),
    }
    Ok(Step::Reply)
}

fn echo(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let text = request.first_arg();
    request.writer.bulk(text);
    Ok(Step::Reply)
}

fn hello(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let mut args = request.args_after_name();
    let protocol = args.split_off_first().copied().map(parse_protocol).transpose()?;
    let (mut credentials, mut name) = (None, None);
    while let Some(word) = args.split_off_first() {
        let invalid = |_| Refusal::quoting("ERR Syntax error in HELLO option '", word, "'");
        match lowercase(word).as_slice() {
            b"auth" => credentials = Some(next_args(&mut args).map_err(invalid)?),
            b"setname" => name = Some(next_arg(&mut args).map_err(invalid)?),
            _ => return Err(invalid(Refusal::Syntax)),
        }
    }
    name.map(check_name).transpose()?;
    let greeting = Greeting { protocol, name: name.map(<[u8]>::to_vec) };
    match credentials {
        Some([user, password]) => log_in(request, user, password, Some(greeting)),
        None if request.session.guard.admits_nobody() => Err(users_unknown()),
        None if request.session.user().is_none() => Err(Refusal::text(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
             HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and \
             select the RESP protocol version at the same time",
        )),
        None => {
            greeting.execute(request.session, request.writer);
            Ok(Step::Reply)
        }
    }
}

/// Starts a login; the driver verifies the password if one is needed.
fn log_in(
    request: &mut Request<'_, '_>,
    user: &[u8],
    password: &[u8],
    greeting: Option<Greeting>,
) -> Result<Step, Refusal> {
    if request.session.guard.admits_nobody() {
        return Err(users_unknown());
    }
    // A name that is not UTF-8 matches no user.
    let user = String::from_utf8_lossy(user).into_owned();
    let login = Login { user: user.clone(), greeting };
    let users = request.session.guard.users();
    if users.get(&user).is_some_and(|user| user.needs_no_password()) {
        login.accept(Proof::None, request.session, request.writer);
        return Ok(Step::Reply);
    }
    if users.iter().all(|(_, user)| user.passwords().is_empty()) {
        return Err(WRONG);
    }
    // Unknown names take as long as known ones, so timing reveals nothing.
    request.session.login = Some(login);
    Ok(Step::Query(Query::Login { user, password: Secret::new(password) }))
}

fn parse_protocol(text: &[u8]) -> Result<Protocol, Refusal> {
    match resp::parse_integer(text) {
        Some(2) => Ok(Protocol::Resp2),
        Some(3) => Ok(Protocol::Resp3),
        Some(_) => Err(Refusal::text("NOPROTO unsupported protocol version")),
        None => Err(Refusal::text("ERR Protocol version is not an integer or out of range")),
    }
}

fn auth(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    match request.args {
        [_, password] => {
            let users = request.session.guard.users();
            if users.get(DEFAULT_USER).is_some_and(|user| user.needs_no_password()) {
                return Err(Refusal::text(
                    "ERR AUTH <password> called without any password configured for the default \
                     user. Are you sure your configuration is correct?",
                ));
            }
            log_in(request, DEFAULT_USER.as_bytes(), password, None)
        }
        [_, user, password] => log_in(request, user, password, None),
        _ => Err(Refusal::Syntax),
    }
}

fn select(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let number = request.first_arg();
    i32::try_from(parse_integer(number)?).map_err(|_| {
        Refusal::text("ERR value is out of range, value must between -2147483648 and 2147483647")
    })?;
    if request.session.role() == api::PortRole::Cluster && number != b"0" {
        return Err(Refusal::text("ERR SELECT is not allowed in cluster mode"));
    }
    request.session.set_database(parse_database(number)?);
    request.ok()
}

fn quit(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.writer.ok();
    Ok(Step::Close)
}

fn reset(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.session.reset();
    request.writer.set_protocol(request.session.protocol());
    request.writer.simple("RESET");
    Ok(Step::Reply)
}
