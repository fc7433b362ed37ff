//! `STARLING`: commands with no Redis equivalent.

use api::{
    Away, Consistency, ConsistencyError, Home, Lifetime, Operation, StringOperation, keyspaces,
    parse_keyspace,
};
use cells::Keyspace;
use resp::Writer;

use crate::args::{is_keyword, parse_integer};
use crate::command::Flag;
use crate::continuation::OnDoubt;
use crate::families::command_info::HELP;
use crate::hub::ClientHub;
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::ReplyShape;
use crate::request::Request;
use crate::row::{ANYTIME_FAST, READ, Row, WRITE, row};
use crate::step::{Query, Step};

const fn subcommand(name: &'static str, arity: i32, summary: &'static str) -> Row {
    row(name, arity, "0.1.0", summary)
}

pub(crate) const COMMANDS: &[Row] =
    &[row("starling", -2, "0.1.0", "A container for Starling-specific commands").subcommands(&[
        subcommand("archive", 3, "Read the log or a checkpoint, for `starling backup`")
            .flags(&[Flag::Admin, Flag::Loading, Flag::Stale])
            .run(archive),
        subcommand(
            "await",
            4,
            "Wait until all acknowledged writes have reached every replica, or a timeout",
        )
        .flags(&[Flag::Loading, Flag::Stale])
        .run(wait),
        subcommand(
            "doubt",
            -2,
            "Get or set how a command with an unknown result ends: `close` or `error`",
        )
        .flags(ANYTIME_FAST)
        .run(doubt),
        subcommand("failover", 2, "Make this node the primary of its datacenter")
            .flags(&[Flag::Admin, Flag::NoScript, Flag::Stale, Flag::NoMulti])
            .run(|request| Ok(Step::Query(Query::Promote(request.view.me)))),
        subcommand("keyspace", -2, "Get or set the default consistency settings of a keyspace")
            .flags(&[Flag::Admin, Flag::Loading, Flag::Stale])
            .run(keyspace),
        subcommand(
            "last",
            2,
            "Get the number of replies that involved fallback nodes since the last call",
        )
        .flags(ANYTIME_FAST)
        .run(|_| Ok(Step::Query(Query::Last))),
        subcommand(
            "level",
            -2,
            "Get or set how many replicas take part in this connection's reads and writes",
        )
        .flags(ANYTIME_FAST)
        .run(level),
        subcommand("node", -3, "List or change the members of the cluster")
            .flags(&[Flag::Admin, Flag::Loading, Flag::Stale])
            .run(node),
        subcommand(
            "order",
            -2,
            "Get or set which replica executes this connection's commands: `primary` or `near`",
        )
        .flags(ANYTIME_FAST)
        .run(setting),
        subcommand(
            "resolve",
            -4,
            "Replace the siblings that STARLING SIBLINGS returned with one value, or delete them",
        )
        .flags(WRITE)
        .keys(Keys::one(2, &["RW", "access", "update"]))
        .run(resolve),
        subcommand(
            "siblings",
            -3,
            "Get every live version of a string, of a hash's field, or of a member's score",
        )
        .flags(READ)
        .keys(Keys::one(2, &["RO", "access"]))
        .run(siblings),
        subcommand(
            "staleness",
            -2,
            "Get or set how stale reads of this connection may be: ms, or `off`",
        )
        .flags(ANYTIME_FAST)
        .run(setting),
        subcommand(
            "status",
            -2,
            "Get the node's status as JSON, or with CLUSTER that of all nodes",
        )
        .flags(&[Flag::Loading, Flag::Stale, Flag::Fast, Flag::AllowBusy])
        .run(status),
        subcommand(
            "streams",
            -2,
            "Get or set what XREAD returns on this connection: `complete` or `fast`",
        )
        .flags(ANYTIME_FAST)
        .run(setting),
        subcommand(
            "token",
            -2,
            "Get this session's token, SET another, or see where one is SYNCED",
        )
        .flags(ANYTIME_FAST)
        .run(token),
        subcommand("trace", 3, "Get every version of a key and the replicas that hold it, as JSON")
            .flags(READ)
            .keys(Keys::one(2, &["RO", "access"]))
            .run(trace),
        HELP,
    ])];

fn archive(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [bytes] = request.args_after_name() else { return Err(Refusal::Arity) };
    let restricted = request.permissions.as_ref();
    if restricted.is_some_and(|it| !it.user.selector(it.selector).may_back_up()) {
        return Err(Refusal::text(
            "NOPERM a backup requires a user with the rules `%R~* +starling|archive` in all \
             databases",
        ));
    }
    Ok(Step::Query(Query::Archive { request: bytes.to_vec(), may_stop: restricted.is_none() }))
}

fn doubt(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.session.on_doubt = match request.args_after_name() {
        [] => {
            let is_close = request.session.on_doubt == OnDoubt::Close;
            request.writer.bulk(if is_close { b"close" } else { b"error" });
            return Ok(Step::Reply);
        }
        [word] if word.eq_ignore_ascii_case(b"close") => OnDoubt::Close,
        [word] if word.eq_ignore_ascii_case(b"error") => OnDoubt::Error,
        _ => return Err(Refusal::Syntax),
    };
    request.ok()
}

fn level(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let args = request.args_after_name();
    let mut consistency = request.session.consistency();
    if args.is_empty() {
        let [read, write, ..] = consistency.describe();
        write_map(&[read, write], request.writer);
        return Ok(Step::Reply);
    }
    for (what, value) in pairs(args)? {
        if !["read", "write"].contains(&what.as_str()) {
            return Err(Refusal::Syntax);
        }
        set(&mut consistency, &what, &value)?;
    }
    request.session.info.consistency.set(Some(consistency));
    request.ok()
}

fn status(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    match request.args_after_name() {
        [] => Ok(Step::Query(Query::Status)),
        [word] if is_keyword(word, "cluster") => Ok(Step::Query(Query::ClusterStatus)),
        _ => Err(Refusal::Syntax),
    }
}

/// Gets or sets the consistency option that has the subcommand's name.
fn setting(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (mut consistency, name) = (request.session.consistency(), request.command.name);
    match request.args_after_name() {
        [] => {
            let found = consistency.describe().into_iter().find(|(what, _)| *what == name);
            request.writer.bulk(found.ok_or(Refusal::Syntax)?.1.as_bytes());
            Ok(Step::Reply)
        }
        [value] => {
            set(&mut consistency, name, &String::from_utf8_lossy(value))?;
            request.session.info.consistency.set(Some(consistency));
            request.ok()
        }
        _ => Err(Refusal::Syntax),
    }
}

/// The longest that a client may wait, in milliseconds.
const AWAIT_MS_MAX: u64 = 60_000;

fn wait(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [what, ms] = request.fixed_args();
    if !is_keyword(what, "converged") {
        return Err(Refusal::Syntax);
    }
    let ms = u64::try_from(parse_integer(ms)?).ok().filter(|ms| *ms <= AWAIT_MS_MAX);
    let ms = ms.ok_or(Refusal::text("ERR a client may wait for 0 to 60000 milliseconds"))?;
    Ok(Step::Query(Query::AwaitConverged(ms)))
}

/// Lists, gets or sets the default consistency of keyspaces.
fn keyspace(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let args = request.args_after_name();
    let hub = &request.session.hub;
    let [name, args @ ..] = args else {
        request.writer.map(keyspaces().count());
        for (keyspace, name) in keyspaces() {
            write_map(&describe(hub, keyspace), request.writer.field(&name));
        }
        return Ok(Step::Reply);
    };
    let unknown = || Refusal::text("ERR no such keyspace: there are db0 to db15");
    let keyspace = parse_keyspace(name).ok_or_else(unknown)?;
    let mut consistency = hub.default_consistency.of(keyspace);
    if args.is_empty() {
        write_map(&describe(hub, keyspace), request.writer);
        return Ok(Step::Reply);
    }
    if let Some(permissions) = &request.permissions {
        permissions.admit_keyspace(keyspace)?;
    }
    if args
        .iter()
        .step_by(2)
        .any(|word| ["home", "away", "linearizable"].iter().any(|it| is_keyword(word, it)))
    {
        return change_home(keyspace, args);
    }
    let changes = pairs(args)?;
    changes.iter().try_for_each(|(what, value)| set(&mut consistency, what, value))?;
    Ok(Step::Query(Query::ChangeConsistency { keyspace, changes }))
}

fn describe(hub: &ClientHub, keyspace: Keyspace) -> Vec<(&'static str, String)> {
    let mut settings = hub.default_consistency.of(keyspace).describe().to_vec();
    match hub.homes.borrow().get(&keyspace).cloned() {
        Some(home) if home.is_linearizable => settings.push(("linearizable", home.datacenter)),
        Some(home) => {
            settings.extend([("home", home.datacenter), ("away", home.away.name().into())]);
        }
        None => {}
    }
    settings
}

fn change_home(keyspace: Keyspace, args: &[&[u8]]) -> Result<Step, Refusal> {
    const USAGE: Refusal = Refusal::text(
        "ERR syntax error: use `HOME datacenter [AWAY refuse|merge]`, `LINEARIZABLE \
         datacenter|all` or `HOME none`, optionally with FORCE, and without other settings",
    );
    let (args, is_forced) = match args {
        [rest @ .., last] if args.len() > 2 && is_keyword(last, "force") => (rest, true),
        _ => (args, false),
    };
    let is_linearizable = is_keyword(args[0], "linearizable");
    let (name, away) = match args {
        [_, name] if is_linearizable => (name, Some(Away::Refuse)),
        [home, ..] if !is_keyword(home, "home") => return Err(USAGE),
        [_, name] if is_keyword(name, "none") => (name, None),
        [_, name] => (name, Some(Away::Refuse)),
        [_, name, word, away] if is_keyword(word, "away") => {
            (name, Some(Away::named(away).ok_or(USAGE)?))
        }
        _ => return Err(USAGE),
    };
    let is_all = is_linearizable && is_keyword(name, Home::ALL);
    let datacenter = if is_all { Home::ALL.into() } else { String::from_utf8_lossy(name).into() };
    let home = away.map(|away| Home { datacenter, away, is_linearizable });
    Ok(Step::Query(Query::ChangeHome { keyspace, home, is_forced }))
}

/// Parses alternating names and values.
fn pairs(args: &[&[u8]]) -> Result<Vec<(String, String)>, Refusal> {
    let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    let (pairs, rest) = args.as_chunks::<2>();
    if !rest.is_empty() {
        return Err(Refusal::Syntax);
    }
    Ok(pairs.iter().map(|[what, value]| (text(what).to_ascii_lowercase(), text(value))).collect())
}

fn set(consistency: &mut Consistency, what: &str, value: &str) -> Result<(), Refusal> {
    consistency.set(what, value).map_err(|error| match error {
        ConsistencyError::Unknown => Refusal::Syntax,
        error => Refusal::generic(error),
    })
}

fn write_map(pairs: &[(&str, String)], writer: &mut Writer<'_>) {
    writer.map(pairs.len());
    pairs.iter().for_each(|(name, value)| writer.field(name).bulk(value.as_bytes()));
}

fn node(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let args = request.args_after_name();
    let args = args.iter().map(|word| String::from_utf8_lossy(word).into_owned());
    Ok(Step::Query(Query::Members(args.collect())))
}

fn trace(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let key = request.first_arg();
    if key.is_empty() {
        return Err(Refusal::EmptyKey);
    }
    let (keyspace, key) = (request.session.keyspace(), key.to_vec());
    Ok(Step::Query(Query::Trace { keyspace, key }))
}

fn token(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    match request.args_after_name() {
        [] => Ok(Step::Query(Query::Token)),
        [word] if is_keyword(word, "get") => Ok(Step::Query(Query::Token)),
        [word, token] if is_keyword(word, "set") => {
            let token = String::from_utf8_lossy(token).parse().map_err(Refusal::generic)?;
            Ok(Step::Query(Query::AdoptToken(token)))
        }
        [word, token] if is_keyword(word, "synced") => {
            let token = String::from_utf8_lossy(token).parse().map_err(Refusal::generic)?;
            Ok(Step::Query(Query::Synced(token)))
        }
        _ => Err(Refusal::Syntax),
    }
}

fn siblings(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (key, operation) = match request.args_after_name() {
        [key] => (*key, Operation::Siblings),
        [key, name] => (*key, Operation::ElementSiblings { name: name.to_vec() }),
        _ => return Err(Refusal::Syntax),
    };
    request.call(key, operation, ReplyShape::Siblings)
}

fn resolve(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (key, context, value) = match request.args_after_name() {
        [key, context] => (*key, context, None),
        [key, context, value] => (*key, context, Some(value.to_vec())),
        _ => return Err(Refusal::Syntax),
    };
    let context = String::from_utf8_lossy(context).parse().map_err(Refusal::generic)?;
    let lifetime = Lifetime::Forever;
    let resolve = StringOperation::Resolve { value, lifetime, context };
    request.call(key, Operation::String(resolve), ReplyShape::Resolved)
}
