//! Executes a command, a transaction or a script, on the node that has its keys.

use std::collections::BTreeSet;
use std::rc::Rc;

use api::{ANSWER_SIZE_MAX, Call, CallError, Check, Consistency, Level, Outcome, Part};
use codec::{Coded, Reader};
use lua::Sha;
use resp::{Protocol, Writer};

use super::command::{RunningCommand, admit_effects, bound_sparse, run_handler, too_large};
use super::format::{Answer, Context, Form, Header, Item};
use super::running_script::RunningScript;
use super::script_store::ScriptStore;
use super::scripts::Brought;
use super::world::World;
use crate::args::Words;
use crate::client_info::{ClientId, ClientInfo, Database};
use crate::clock::Now;
use crate::cluster_view::ClusterView;
use crate::command::{Command, Flag};
use crate::dispatch::authorize;
use crate::families::{handler, table};
use crate::hub::tracking::Origin;
use crate::hub::{BusyScript, ClientHub};
use crate::keyspec::Keys;
use crate::monitors::note_executed;
use crate::refusal::{Refusal, write_failure};
use crate::reply::bound_reply;
use crate::request::Request;
use crate::row::Handler;
use crate::session::{ScriptLines, Session};
use crate::slot::shard_of;
use crate::users::Guard;
use crate::whole_value::checked_batch;

/// How much of a busy command is shown. It is sent to every node five times a second.
const BUSY_COMMAND_SIZE_MAX: usize = 16 << 10;

const NOT_FINISHED: &str = "ERR not finished: it was killed";
const MALFORMED: &str = "ERR this command was forwarded by an incompatible release";
const PRIMARIES_SPLIT: &str =
    "TRYAGAIN the keys got different primaries while the command was in progress; nothing was run";

/// A command, transaction or script in progress.
#[derive(Debug)]
pub struct Execution {
    session: Session,
    origin: Option<Origin>,
    form: Form,
    wants_answer: bool,
    brought: Brought,
    checks: Vec<Check>,
    items: Vec<u8>,
    /// The offsets in `items` of the current item, and of the next.
    current: usize,
    next: usize,
    script: Option<RunningScript>,
    paused: Option<Box<RunningCommand>>,
    /// The offset in the reply where that of the current item begins.
    reply_start: usize,
    /// Whether all that is left fails.
    is_ended: bool,
    is_killed: bool,
    answer: Answer,
}

impl Execution {
    /// Decodes a request. One that is malformed, or from an incompatible release, only answers so.
    #[must_use]
    pub fn read(bytes: &[u8], (hub, guard): (&Rc<ClientHub>, &Rc<Guard>), now: Now) -> Self {
        let mut reader = Reader::new(bytes);
        let header = Header::read(&mut reader);
        let is_malformed = header.is_err();
        let header = header.unwrap_or_else(|_| Header::plain(Database(0), [Level::One; 2], None));
        let wants_answer = header.wants_answer();
        let info = ClientInfo::new(ClientId(0), header.address, String::new(), now.instant);
        info.role.set(header.role);
        let mut session = Session::with_hub(Rc::clone(hub), Rc::clone(guard), info);
        session.script_lines = header.is_monitored.then(ScriptLines::default);
        session.reseed(hub.next_seed());
        session.is_atomic = true;
        session.read_keys = header.tracks_reads.then(BTreeSet::new);
        session.no_touch = header.no_touch;
        session.only_shard = header.only_shard;
        session.set_user(Some(header.user));
        enter(&mut session, header.context);
        let (read, write) = header.levels;
        session.info.consistency.set(Some(Consistency { read, write, ..Consistency::default() }));

        let mut answer = Answer::default();
        if let Form::Array(count) = header.form {
            Writer::new(&mut answer.reply, session.protocol()).array(count);
        }
        let mut execution = Self {
            session,
            origin: header.origin,
            form: header.form,
            wants_answer,
            brought: header.brought,
            checks: header.checks,
            items: reader.rest().to_vec(),
            current: 0,
            next: 0,
            script: None,
            paused: None,
            reply_start: 0,
            is_ended: false,
            is_killed: false,
            answer,
        };
        if is_malformed {
            execution.refuse().error(MALFORMED);
        }
        execution
    }

    /// Confines what was sent for all shards to one, before it starts. If it needs others, all of
    /// it is refused.
    pub fn confine(&mut self, shard: u16, shard_count: u16) {
        self.session.only_shard = Some(shard);
        let is_in_shard = |key: &[u8]| shard_of(key, shard_count) == shard;
        let fits = |item| match item {
            Item::Command(args) => table().find(&args).is_ok_and(|command| {
                let is_lone_script = command.name.starts_with("eval") && self.form == Form::Single;
                (is_lone_script || !command.uses_unnamed_keys(&args))
                    && command.keys_in(&args).all(is_in_shard)
            }),
            Item::Context(_) => true,
            Item::Call(call) => is_in_shard(&call.key),
        };
        let mut reader = Reader::new(&self.items);
        let do_items_fit = std::iter::from_fn(|| Item::read(&mut reader).ok()).all(fits);
        if !do_items_fit || !self.checks.iter().all(|one| is_in_shard(&one.key)) {
            self.refuse().error(PRIMARIES_SPLIT);
        }
    }

    /// Drops all that is left to do, and returns the writer of the reply that says why.
    fn refuse(&mut self) -> Writer<'_> {
        (self.next, self.checks, self.answer) = (self.items.len(), Vec::new(), Answer::default());
        Writer::new(&mut self.answer.reply, self.session.protocol())
    }

    /// Resumes execution. Returns the reply when done, or `None` when it yields.
    pub fn resume(
        &mut self,
        now: Now,
        view: &ClusterView,
        world: &mut dyn World,
    ) -> Option<Vec<u8>> {
        if let Brought::Evaluated(text) = &self.brought {
            // After a failure clients get `NOSCRIPT`, and send the script again.
            let user = self.session.user().unwrap_or_default();
            let _ = ScriptStore::new(world).keep(user, &Sha::of(text), text);
        }
        world.set_exemptions(self.session.exemptions());
        self.check(world);
        while self.advance(now, view, world)? {
            // A script must start before execution yields, or there would be nothing to kill.
            if self.script.is_none() && self.next < self.items.len() && world.should_yield() {
                return None;
            }
        }
        let mut answer = std::mem::take(&mut self.answer);
        answer.lines = self.session.script_lines.take().unwrap_or_default().lines;
        Some(if self.wants_answer { answer.to_bytes() } else { answer.reply })
    }

    /// Goes on with the current item, or starts the next. Returns whether there was one, or `None`
    /// if it has paused.
    fn advance(&mut self, now: Now, view: &ClusterView, world: &mut dyn World) -> Option<bool> {
        if let Some(script) = &mut self.script {
            let reply = script.resume(&mut self.session, now, view, world)?;
            match self.answer.reply.is_empty() {
                true => self.answer.reply = reply,
                false => self.answer.reply.extend_from_slice(&reply),
            }
            self.script = None;
            self.track_declared_keys();
        } else if let Some(command) = self.paused.take() {
            let mut writer = Writer::new(&mut self.answer.reply, self.session.protocol());
            self.paused = command.resume(world, &mut writer);
        } else if self.next < self.items.len() {
            let items = std::mem::take(&mut self.items);
            let mut reader = Reader::new(&items[self.next..]);
            let item = Item::read(&mut reader);
            (self.current, self.next) = (self.next, items.len() - reader.rest().len());
            self.reply_start = self.answer.reply.len();
            let has_reply = item.map(|item| self.start(item, now, view, world));
            self.items = items;
            if has_reply.is_err() {
                self.refuse().error(MALFORMED);
            }
            if has_reply != Ok(true) {
                return Some(true);
            }
        } else {
            return Some(false);
        }
        if self.paused.is_some() {
            return None;
        }
        if self.script.is_none() {
            self.end_item();
        }
        Some(true)
    }

    fn end_item(&mut self) {
        bound_reply(&mut self.answer.reply, self.reply_start, self.reply_start);
        if self.form == Form::Parts {
            self.answer.ends.push(self.answer.reply.len());
        }
    }

    /// Starts an item; returns whether it has a reply.
    fn start(
        &mut self,
        item: Item<'_>,
        now: Now,
        view: &ClusterView,
        world: &mut dyn World,
    ) -> bool {
        match item {
            Item::Context(context) => {
                enter(&mut self.session, context);
                return false;
            }
            Item::Command(args) => {
                if let Err(refusal) = self.start_command(&args, now, view, world) {
                    let name = table().find(&args).map(Command::full_name);
                    let mut writer = Writer::new(&mut self.answer.reply, self.session.protocol());
                    refusal.write(&name.unwrap_or_default(), &mut writer);
                }
            }
            Item::Call(call) => {
                world.begin_command();
                let is_read = !call.operation.is_write();
                let mut outcome = match self.is_over_budget() && is_read {
                    _ if self.is_ended => Outcome::Failed(CallError::HeldUp),
                    true => Outcome::Failed(too_large()),
                    false => world.call(self.call_of(call)),
                };
                bound_sparse(&mut outcome, self.reply_start);
                // Its client is charged for the bytes of the reply, not for what they stand for.
                outcome.fill();
                outcome.put(&mut self.answer.reply);
            }
        }
        true
    }

    fn start_command(
        &mut self,
        args: &[&[u8]],
        now: Now,
        view: &ClusterView,
        world: &mut dyn World,
    ) -> Result<(), Refusal> {
        let table = table();
        let command = table.find(args)?;
        let is_read = command.flags.contains(&Flag::Readonly);
        if self.is_ended {
            return Err(Refusal::text(NOT_FINISHED));
        }
        if self.is_over_budget() && is_read {
            return Err(too_large().into());
        }
        admit_effects(command, world)?;
        let session = &mut self.session;
        session.allow_oom = !command.flags.contains(&Flag::DenyOom);
        world.set_exemptions(session.exemptions());
        session.note(command, now.instant);
        let permissions = authorize(session, command, args, now)?;
        if self.form != Form::Single {
            note_executed(session, false, args, now);
        }
        let writer = &mut Writer::new(&mut self.answer.reply, session.protocol());
        match handler(command, args.len()) {
            Some(Handler::Script(script) | Handler::ScriptUnlessBusy(script, _)) => {
                self.script = script.start(session, (args, &self.brought), world, writer)?;
                if self
                    .script
                    .take_if(|it| !it.is_repeatable && !world.begin_side_effect())
                    .is_some()
                {
                    return Err(CallError::Busy.into());
                }
                if let Some(script) = &mut self.script {
                    script.note_keys(session, (command, args), now, view);
                }
            }
            _ => {
                let request =
                    Request { session, command, args, now, view, table, writer, permissions };
                let step = run_handler(request, self.reply_start, world);
                self.paused = RunningCommand::start(step, self.reply_start, world, writer);
            }
        }
        Ok(())
    }

    /// Whether reads are refused. Writes still run, so that oversized replies do not leave a
    /// transaction half done.
    const fn is_over_budget(&self) -> bool {
        self.reply_start > ANSWER_SIZE_MAX
    }

    fn call_of(&self, Part { keyspace, key, operation }: Part) -> Call {
        let Consistency { read, write, staleness, order, .. } = self.session.consistency();
        Call { keyspace, key, read, write, session: None, staleness, order, operation }
    }

    /// Checks the watched keys; nothing runs if one has changed or cannot be checked.
    fn check(&mut self, world: &mut dyn World) {
        for check in std::mem::take(&mut self.checks) {
            let (keyspace, key) = (check.keyspace, check.key.clone());
            let operation = checked_batch(vec![check], Vec::new());
            world.begin_command();
            match world.call(self.call_of(Part { keyspace, key, operation })) {
                Outcome::Nothing => return self.refuse().null_array(),
                Outcome::Failed(error) => return write_failure(&error, &mut self.refuse()),
                _ => {}
            }
        }
    }

    /// Tracks a script's declared keys, because clients cache its reply under them.
    fn track_declared_keys(&mut self) {
        if let Some(read) = self.session.read_keys.as_mut().filter(|read| !read.is_empty()) {
            let args = words_at(&self.items, self.current);
            read.extend(Keys::counted(2, &[]).of(&args).map(<[u8]>::to_vec));
        }
    }

    /// Takes the keys read since the last call, with their client; `None` if tracking is off.
    pub fn take_reads(&mut self) -> Option<(Origin, BTreeSet<Vec<u8>>)> {
        Some((
            self.origin?,
            self.session.read_keys.as_mut().map(std::mem::take).unwrap_or_default(),
        ))
    }

    /// Takes the messages that were published since the last call. None has been delivered.
    pub fn take_published(&mut self) -> Vec<api::Publication> {
        std::mem::take(&mut self.session.published)
    }

    /// Returns the client, if it has tracking enabled.
    #[must_use]
    pub const fn origin(&self) -> Option<Origin> {
        self.origin
    }

    /// Returns the running script, if any.
    #[must_use]
    pub const fn script(&self) -> Option<&RunningScript> {
        self.script.as_ref()
    }

    /// Describes the running script, for the clients that it blocks.
    #[must_use]
    pub fn busy_script(&self) -> BusyScript {
        let (name, is_function) = match &self.script {
            Some(script) => (script.name().into(), script.is_function()),
            None => (Vec::new(), false),
        };
        let user = self.session.user().unwrap_or_default().to_owned();
        let words = words_at(&self.items, self.current);
        let line = words.iter().flat_map(|word| b" ".iter().chain(*word)).skip(1);
        let command = line.take(BUSY_COMMAND_SIZE_MAX).copied().collect();
        BusyScript { name, user, command, is_function }
    }

    /// Makes the script fail with `why` when it is next resumed.
    pub fn kill(&mut self, why: &'static str) {
        self.is_killed = true;
        if let Some(script) = &mut self.script {
            script.kill(why);
        }
    }

    /// Whether it has been killed or ended.
    #[must_use]
    pub const fn is_killed(&self) -> bool {
        self.is_killed
    }

    /// Ends an execution that has paused, without running anything more: the interpreter must be
    /// free for the next.
    pub fn abandon(&mut self, now: Now, view: &ClusterView, world: &mut dyn World) {
        (self.next, self.paused, self.brought) = (self.items.len(), None, Brought::Nothing);
        self.script.iter_mut().for_each(|script| script.kill("Script abandoned."));
        while self.resume(now, view, world).is_none() {}
    }

    /// Fixes the user's permissions at a pause, so that a change of users cannot leave the
    /// execution half done.
    pub fn keep_user(&mut self) {
        self.session.kept_user = self.session.active_user();
    }

    /// Whether the user has been removed or disabled since [`Self::keep_user`].
    #[must_use]
    pub fn has_lost_user(&self) -> bool {
        let name = self.session.user().unwrap_or_default();
        self.session.kept_user.is_some() && self.session.guard.active(name).is_none()
    }

    /// Makes all that is left fail; a script fails with `why`.
    pub fn end(&mut self, why: &'static str) {
        self.is_ended = true;
        self.kill(why);
        if self.paused.take().is_some() {
            self.answer.reply.truncate(self.reply_start);
            Writer::new(&mut self.answer.reply, self.session.protocol()).error(NOT_FINISHED);
            self.end_item();
        }
    }
}

fn enter(session: &mut Session, (database, is_resp3): Context) {
    session.set_database(database);
    session.set_protocol(if is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 });
}

/// The words of the item at an offset, if it is a command.
fn words_at(items: &[u8], offset: usize) -> Words<'_> {
    match Item::read(&mut Reader::new(&items[offset..])) {
        Ok(Item::Command(words)) => words,
        _ => Words::new(),
    }
}
