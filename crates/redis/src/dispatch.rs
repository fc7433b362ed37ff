//! Starts a command: table lookup, permission checks, queueing in a transaction, and the handler.

use std::rc::Rc;

use resp::Writer;

use crate::args::is_keyword;
use crate::command::{Command, Flag, Group};
use crate::families::{monitoring, pubsub, tracking, transactions};
use crate::refusal::{BUSY_FUNCTION, BUSY_SCRIPT, Refusal};
use crate::request::Request;
use crate::session::ReplyMode;
use crate::users::Permissions;
use crate::{ClusterView, Now, Session, Step, atomic, table};

/// Starts a command: writes its reply, or returns the step that it needs.
///
/// `args` holds the name and the arguments from [`resp::Parser`]. For [`Step::Reply`] and
/// [`Step::Close`] the reply is written immediately; a pipelining driver must send it after the
/// replies of earlier commands.
pub fn begin(
    session: &mut Session,
    args: &[&[u8]],
    now: Now,
    view: &ClusterView,
    writer: &mut Writer<'_>,
) -> Step {
    writer.set_protocol(session.protocol());
    if args.is_empty() {
        // The parser skips empty commands, and clients expect no reply to them.
        return Step::Reply;
    }
    if session.reply_mode == ReplyMode::On {
        return look_up(session, args, now, view, writer);
    }
    if session.reply_mode == ReplyMode::SkipNext {
        session.reply_mode = ReplyMode::Skip;
    }
    // With replies turned off, they go to a buffer that is discarded.
    let mut unread = Vec::new();
    let mut nowhere = Writer::new(&mut unread, session.protocol());
    let mut step = look_up(session, args, now, view, &mut nowhere);
    // `CLIENT REPLY ON` is itself answered. Subscription confirmations are pushes, which are always
    // sent.
    if session.reply_mode == ReplyMode::On || is_subscribing(args) {
        writer.raw(&unread);
    }
    if session.reply_mode == ReplyMode::Skip {
        session.reply_mode = ReplyMode::On;
    }
    step.silence();
    step
}

/// Looks up a command and dispatches it.
fn look_up(
    session: &mut Session,
    args: &[&[u8]],
    now: Now,
    view: &ClusterView,
    writer: &mut Writer<'_>,
) -> Step {
    match table::find(args) {
        Ok(found) => {
            session.note(found, now.instant);
            run_or_queue(session, found, (args, now), view, writer)
        }
        // Probably a cross-protocol attack from a web page: do not run the request body.
        Err(_) if is_http(args) => Step::Close,
        Err(refusal) => {
            session.note_unknown_command();
            refusal.write("", writer);
            Step::Reply
        }
    }
}

/// Checks permissions, then runs or queues a command. A denied command is not sent to monitors.
fn run_or_queue(
    session: &mut Session,
    found: &'static Command,
    (args, now): (&[&[u8]], Now),
    view: &ClusterView,
    writer: &mut Writer<'_>,
) -> Step {
    let is_held_up = !session.is_atomic && !found.flags.contains(&Flag::AllowBusy);
    if is_held_up && let Some((script, _)) = session.hub.busy(now.instant) {
        session.transaction.mark_failed();
        writer.error(if script.is_function { BUSY_FUNCTION } else { BUSY_SCRIPT });
        return Step::Reply;
    }
    let permissions = match authorize(session, found, args, now) {
        Ok(permissions) => permissions,
        Err(refusal) => {
            session.transaction.mark_failed();
            return refusal.answer(found, writer);
        }
    };
    if !session.is_atomic {
        monitoring::feed_monitors(session, args, now);
    }
    let mut request = Request { session, command: found, args, now, view, writer, permissions };
    let is_queued = request.session.transaction.is_open() && !transactions::is_immediate(found);
    let step = match pubsub::check(&request) {
        Err(refusal) => Err(refusal),
        Ok(()) if is_queued => transactions::queue(&mut request),
        Ok(()) => {
            tracking::track_reads(&mut request);
            request.run().map(|step| atomic::forward_if_needed(step, &request))
        }
    };
    request.session.end_caching_override();
    match step {
        Ok(step) => step,
        Err(Refusal::Arity) if session.transaction.is_open() && found.name == "exec" => {
            session.transaction.end();
            let text = "EXECABORT Transaction discarded because of: wrong number of arguments for \
                        'exec' command";
            Refusal::text(text).answer(found, writer)
        }
        Err(refusal) => {
            if is_queued {
                session.transaction.mark_failed();
            }
            refusal.answer(found, writer)
        }
    }
}

/// Checks the user's permissions for a command. For a restricted user, returns the permissions
/// against which its calls must be checked too.
fn authorize(
    session: &Session,
    command: &'static Command,
    args: &[&[u8]],
    now: Now,
) -> Result<Option<Rc<Permissions>>, Refusal> {
    let user = session.user().and_then(|name| session.guard.active(name));
    let Some(user) = user else {
        let is_free = command.is_allowed_without_auth() || is_node_admission(command, args);
        return if is_free {
            Ok(None)
        } else {
            Err(Refusal::text("NOAUTH Authentication required."))
        };
    };
    if user.is_unrestricted() {
        return Ok(None);
    }
    let permissions = Permissions::new(session, user, now);
    match permissions.user.check(command, args, session.database().0) {
        Ok(()) => Ok(Some(Rc::new(permissions))),
        Err(denial) => Err(permissions.refuse(&denial)),
    }
}

/// Whether this is `STARLING NODE ADMIT`, which authenticates with the cluster secret.
fn is_node_admission(command: &Command, args: &[&[u8]]) -> bool {
    command.container == Some("starling")
        && command.name == "node"
        && args.get(2).is_some_and(|word| is_keyword(word, "admit"))
}

/// Whether a command subscribes or unsubscribes.
fn is_subscribing(args: &[&[u8]]) -> bool {
    let found = table::find(args).ok().filter(|found| found.group == Group::PubSub);
    found.is_some_and(|found| !found.is_publishing())
}

/// Whether the command is really a line of an HTTP request.
fn is_http(args: &[&[u8]]) -> bool {
    args.first().is_some_and(|name| is_keyword(name, "post") || is_keyword(name, "host:"))
}
