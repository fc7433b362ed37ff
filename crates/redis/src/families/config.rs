//! `CONFIG`: Redis's parameters by name. Some hold for the cluster, the others for this node.

use api::{KEYSPACE_COUNT, PortRole};

use crate::args::{is_keyword, parse_name};
use crate::families::command_info::HELP;
use crate::glob;
use crate::hub::{ClientHub, SetError, Settings, is_cluster_parameter};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{ADMIN, Row, row};
use crate::step::{Query, Step};

const fn subcommand(
    name: &'static str,
    arity: i32,
    since: &'static str,
    summary: &'static str,
) -> Row {
    row(name, arity, since, summary).flags(ADMIN)
}

pub(crate) const COMMANDS: &[Row] =
    &[row("config", -2, "2.0.0", "A container for server configuration commands").subcommands(&[
        subcommand("get", -3, "2.0.0", "Get the values of configuration parameters").run(get),
        subcommand("resetstat", 2, "2.0.0", "Reset the stats returned by INFO")
            .run(reset_statistics),
        subcommand(
            "rewrite",
            2,
            "2.8.0",
            "Rewrite the configuration file with the in memory configuration",
        )
        .run(rewrite),
        subcommand("set", -4, "2.0.0", "Set configuration parameters to the given values")
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .run(set),
        HELP,
    ])];

fn get(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let patterns = request.command_names()?;
    patterns.iter().try_for_each(|pattern| parse_name(pattern).map(drop))?;
    let role = request.session.role();
    let shown = |name: &'static str| patterns.iter().find_map(|pattern| show(name, pattern));
    let settings = request.session.hub.settings.borrow();
    let value = |name: &'static str| match name {
        "databases" => KEYSPACE_COUNT.to_string(),
        "port" => request.view.own_port(role).to_string(),
        "cluster-enabled" if role == PortRole::Cluster => "yes".to_owned(),
        name => settings.get(name).unwrap_or_default().to_owned(),
    };
    let found: Vec<_> =
        Settings::names().filter_map(|name| Some((shown(name)?, value(name)))).collect();
    request.writer.map(found.len());
    for (name, value) in found {
        request.writer.bulk(name);
        request.writer.bulk(value.as_bytes());
    }
    Ok(Step::Reply)
}

/// Matches a parameter against a name or pattern. An exact name is returned as the client typed it.
fn show<'a>(name: &'static str, pattern: &'a [u8]) -> Option<&'a [u8]> {
    if !pattern.iter().any(|byte| b"*?[".contains(byte)) {
        return is_keyword(pattern, name).then_some(pattern);
    }
    glob::matches(pattern, name.as_bytes()).then_some(name.as_bytes())
}

/// Sets all parameters, or none if one is invalid.
fn set(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let args = request.args_after_name();
    let (pairs, []) = args.as_chunks::<2>() else {
        return Err(Refusal::Arity);
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let unknown = |name: &[u8]| {
        let before = "ERR Unknown option or number of arguments for CONFIG SET - '";
        Refusal::quoting(before, name, "'")
    };
    let mut checked: Vec<(&'static str, String)> = Vec::new();
    let mut refused = None;
    for [name, value] in pairs {
        let refuse = |why: &str| {
            let before = "ERR CONFIG SET failed (possibly related to argument '";
            Refusal::quoting(before, name, &format!("') - {why}"))
        };
        match Settings::check(&text(name), &text(value)) {
            Err(SetError::Unknown) => return Err(unknown(name)),
            Err(SetError::Refused(why)) => refused = refused.or(Some(refuse(&why))),
            Ok(one) if checked.iter().any(|other| other.0 == one.0) => {
                refused = refused.or(Some(refuse("duplicate parameter")));
            }
            Ok(one) => {
                let why = check_change(&request.session.hub, one.0, &one.1).err();
                refused = refused.or(why.map(|why| refuse(&why)));
                checked.push(one);
            }
        }
    }
    if let Some(refusal) = refused {
        return Err(refusal);
    }
    if checked.iter().any(|(name, _)| is_cluster_parameter(name)) {
        let pairs = checked.into_iter().map(|(name, value)| (name.to_owned(), value));
        return Ok(Step::Query(Query::SetParameters(pairs.collect())));
    }
    request.session.hub.apply_settings(checked);
    request.ok()
}

fn check_change(hub: &ClientHub, name: &str, value: &str) -> Result<(), String> {
    if let Some(limit) = hub.clients_limit.get().filter(|_| name == "maxclients")
        && value.parse().is_ok_and(|count: usize| count > limit)
    {
        return Err(format!("the setting `clients_count_max` allows {limit}"));
    }
    if hub.settings.borrow().get(name) == Some(value) {
        Ok(())
    } else {
        Settings::check_effect(name)
    }
}

fn reset_statistics(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.session.hub.reset_statistics();
    request.ok()
}

/// There is no file in Redis's format; Starling's own configuration is not written by clients.
fn rewrite(_: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    Err(Refusal::text("ERR The server is running without a config file"))
}
