//! `CLIENT TRACKING`, `CACHING`, `GETREDIR` and `TRACKINGINFO`.

use std::collections::BTreeSet;

use api::{ChangeKind, KeyChange};

use crate::args::{is_keyword, lowercase, parse_integer, parse_pattern};
use crate::client_info::ClientId;
use crate::command::{Flag, Group};
use crate::hub::tracking::{Mode, Options};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::session::Session;
use crate::session::tracking::Caching;
use crate::step::Step;

/// Tracks the keys of a read command before it runs.
pub(crate) fn track_reads(request: &mut Request<'_, '_>) {
    let session = &mut *request.session;
    let is_tracked =
        session.read_keys.is_some() || session.caching.is_some_and(Caching::tracks_reads);
    // Scripts are tracked by the commands that they call.
    if is_tracked
        && request.command.flags.contains(&Flag::Readonly)
        && request.command.group != Group::Scripting
    {
        let keys = request.command.keys_in(request.args);
        match &mut session.read_keys {
            Some(read) => read.extend(keys.map(<[u8]>::to_vec)),
            None => keys.for_each(|key| session.hub.track(session.id, key)),
        }
    }
}

/// Invalidates the keys that a caching client writes in a keyspace with a home. The reply comes
/// from there, and may be here before the change is.
#[inline]
pub(crate) fn invalidate_own_writes(request: &Request<'_, '_>) {
    let Request { session, command, args, view, .. } = request;
    if session.is_caching()
        && !command.flags.contains(&Flag::Readonly)
        && session.hub.homes.borrow().contains_key(&session.keyspace())
    {
        let keyspace = session.keyspace();
        let origin = Some((view.me, session.id.0));
        let change =
            |key: &[u8]| KeyChange { keyspace, key: key.into(), kind: ChangeKind::Other, origin };
        session.hub.invalidate(view.me, &Vec::from_iter(command.keys_in(args).map(change)));
    }
}

pub(super) fn tracking(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (mut options, prefixes) = parse_options(request)?;
    if is_keyword(request.args[2], "off") {
        request.session.stop_caching();
        return request.ok();
    }
    if !is_keyword(request.args[2], "on") {
        return Err(Refusal::Syntax);
    }
    if !prefixes.is_empty() && options.mode != Mode::Broadcast {
        return Err(Refusal::text("ERR PREFIX option requires BCAST mode to be enabled"));
    }
    if let Some(before) = options_of(request.session) {
        check_switch(before.mode, options.mode)?;
        options.prefixes = before.prefixes;
    }
    add_prefixes(&mut options.prefixes, &prefixes)?;
    if options.mode == Mode::Broadcast && prefixes.is_empty() {
        options.prefixes = BTreeSet::from([Vec::new()]);
    }
    request.session.start_caching(options)?;
    request.ok()
}

fn options_of(session: &Session) -> Option<Options> {
    Some(session.hub.tracking.borrow().trackers.get(&session.id)?.options.clone())
}

fn parse_options<'t>(request: &Request<'t, '_>) -> Result<(Options, Vec<&'t [u8]>), Refusal> {
    let (mut options, mut prefixes) = (Options::default(), Vec::new());
    let mut args = request.args[3..].iter();
    while let Some(word) = args.next() {
        let before = options.mode;
        match lowercase(word).as_slice() {
            b"bcast" => options.mode = Mode::Broadcast,
            b"optin" => options.mode = Mode::OptIn,
            b"optout" => options.mode = Mode::OptOut,
            b"noloop" => options.skips_own_writes = true,
            b"prefix" => prefixes.push(parse_pattern(args.next().ok_or(Refusal::Syntax)?)?),
            b"redirect" => {
                let id =
                    ClientId(parse_integer(args.next().ok_or(Refusal::Syntax)?)?.cast_unsigned());
                if options.redirect.replace(id).is_some() {
                    let text = "ERR A client can only redirect to a single other client";
                    return Err(Refusal::text(text));
                }
                let target = request.session.hub.clients.borrow().get(&id).cloned();
                if target.is_none_or(|target| target.user != request.session.info.user) {
                    let text = "ERR The client ID you want redirect to does not exist";
                    return Err(Refusal::text(text));
                }
            }
            _ => return Err(Refusal::Syntax),
        }
        if before != Mode::Reads && before != options.mode {
            return Err(Refusal::text(match [before, options.mode].contains(&Mode::Broadcast) {
                true => "ERR OPTIN and OPTOUT are not compatible with BCAST",
                false => "ERR You can't use both OPTIN and OPTOUT",
            }));
        }
    }
    Ok((options, prefixes))
}

fn check_switch(before: Mode, after: Mode) -> Result<(), Refusal> {
    let what = match (before, after) {
        (Mode::OptIn, Mode::OptOut) | (Mode::OptOut, Mode::OptIn) => "OPTIN/OPTOUT mode",
        (Mode::Broadcast, _) | (_, Mode::Broadcast) if before != after => "BCAST mode on/off",
        _ => return Ok(()),
    };
    Err(Refusal::owned(format!(
        "ERR You can't switch {what} before disabling tracking for this client, and then \
         re-enabling it with a different mode."
    )))
}

/// Adds prefixes, rejecting any that overlap.
fn add_prefixes(prefixes: &mut BTreeSet<Vec<u8>>, new: &[&[u8]]) -> Result<(), Refusal> {
    for (at, prefix) in new.iter().map(|prefix| prefix.to_vec()).enumerate().rev() {
        let below = prefixes
            .range::<Vec<u8>, _>(..=&prefix)
            .next_back()
            .filter(|one| prefix.starts_with(one));
        let above =
            prefixes.range::<Vec<u8>, _>(&prefix..).next().filter(|one| one.starts_with(&prefix));
        if let Some(other) = below.or(above) {
            let is_new = new[at + 1..].contains(&other.as_slice());
            let which = if is_new { "another provided" } else { "an existing" };
            let (prefix, other) = (prefix.escape_ascii(), other.escape_ascii());
            return Err(Refusal::owned(format!(
                "ERR Prefix '{prefix}' overlaps with {which} prefix '{other}'. Prefixes for a \
                 single client must not overlap."
            )));
        }
        prefixes.insert(prefix);
    }
    Ok(())
}

pub(super) fn caching(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let caching = request.session.caching.as_mut().ok_or(Refusal::text(
        "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or \
         OPTOUT mode enabled",
    ))?;
    let (mode, word, name) = match request.args[2] {
        word if is_keyword(word, "yes") => (Mode::OptIn, "YES", "OPTIN"),
        word if is_keyword(word, "no") => (Mode::OptOut, "NO", "OPTOUT"),
        _ => return Err(Refusal::Syntax),
    };
    if caching.mode != mode {
        return Err(Refusal::owned(format!(
            "ERR CLIENT CACHING {word} is only valid when tracking is enabled in {name} mode."
        )));
    }
    caching.is_overridden = true;
    request.ok()
}

pub(super) fn info(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (session, writer) = (&*request.session, &mut *request.writer);
    let Options { mode, redirect, prefixes, skips_own_writes } =
        options_of(session).unwrap_or_default();
    let is_overridden = session.caching.is_some_and(|caching| caching.is_overridden);
    let is_gone = |client| !session.hub.clients.borrow().contains_key(&client);
    let flags = [
        (if session.is_caching() { "on" } else { "off" }, true),
        ("bcast", mode == Mode::Broadcast),
        ("optin", mode == Mode::OptIn),
        ("optout", mode == Mode::OptOut),
        (if mode == Mode::OptIn { "caching-yes" } else { "caching-no" }, is_overridden),
        ("noloop", skips_own_writes),
        ("broken_redirect", redirect.is_some_and(is_gone)),
    ];
    let flags = flags.iter().filter(|(_, is_set)| *is_set);
    writer.map(3);
    writer.field("flags").set(flags.clone().count());
    flags.for_each(|(name, _)| writer.bulk(name.as_bytes()));
    writer.field("redirect").integer(redirect_of(session));
    writer.field("prefixes").bulks(&prefixes);
    Ok(Step::Reply)
}

pub(super) fn get_redirect(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.writer.integer(redirect_of(request.session));
    Ok(Step::Reply)
}

fn redirect_of(session: &Session) -> i64 {
    options_of(session).map_or(-1, |options| options.redirect.map_or(0, |id| id.0.cast_signed()))
}
