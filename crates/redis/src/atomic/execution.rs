//! Executes a command that was forwarded as a unit.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use api::{ANSWER_SIZE_MAX, Call, CallError, Check, Consistency, Outcome};
use codec::Coded;
use lua::Sha;
use resp::{Protocol, Writer};

use super::command::RunningCommand;
use super::format::{ForwardedCommand, MonitoredReply};
use super::key_shards;
use super::running_script::RunningScript;
use super::script_store::ScriptStore;
use super::scripts::ForwardedLibrary;
use super::world::World;
use crate::client_info::{ClientId, ClientInfo};
use crate::clock::Now;
use crate::cluster_view::ClusterView;
use crate::command::Flag;
use crate::dispatch::begin;
use crate::families::table;
use crate::hub::tracking::Origin;
use crate::hub::{BusyScript, ClientHub};
use crate::keyspec::Keys;
use crate::refusal::write_failure;
use crate::reply::bound_reply;
use crate::session::{ScriptLines, Session};
use crate::slot::shard_of;
use crate::users::Guard;
use crate::whole_value::checked_batch;

const NOT_FINISHED: &str = "ERR not finished: the time limit was reached; what was written stays";
const PRIMARIES_SPLIT: &str =
    "TRYAGAIN the keys got different primaries while the command was under way; nothing was run";

/// A forwarded command, transaction or script in progress.
#[derive(Debug)]
pub struct Execution {
    session: Session,
    origin: Option<Origin>,
    library: Option<ForwardedLibrary>,
    evaluated: Option<Vec<u8>>,
    checks: Vec<Check>,
    queued: VecDeque<Vec<Vec<u8>>>,
    script: Option<RunningScript>,
    paused: Option<Box<RunningCommand>>,
    /// The offset in `reply` where the current command's reply begins.
    reply_start: usize,
    is_timed_out: bool,
    /// The arguments of the latest script command.
    command: Vec<Vec<u8>>,
    reply: Vec<u8>,
}

impl Execution {
    /// Decodes a forwarded command; `None` if it is malformed or from an incompatible release.
    #[must_use]
    pub fn read(
        bytes: &[u8],
        (hub, guard): (&Rc<ClientHub>, &Rc<Guard>),
        now: Now,
    ) -> Option<Self> {
        let forwarded = ForwardedCommand::from_bytes(bytes).ok()?;
        let info = ClientInfo::new(ClientId(0), forwarded.address, String::new(), now.instant);
        let mut session = Session::with_hub(Rc::clone(hub), Rc::clone(guard), info);
        session.script_lines = forwarded.is_monitored.then(ScriptLines::default);
        session.reseed(hub.next_seed());
        session.is_atomic = true;
        session.read_keys = forwarded.tracks_reads.then(BTreeSet::new);
        session.only_shard = forwarded.only_shard;
        session.set_user(Some(forwarded.user));
        session.set_database(forwarded.database);
        session.set_protocol(if forwarded.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 });
        let (read, write) = forwarded.levels;
        session.consistency = Some(Consistency { read, write, ..Consistency::default() });

        let mut reply = Vec::new();
        if forwarded.is_transaction {
            Writer::new(&mut reply, session.protocol()).array(forwarded.commands.len());
        }
        let queued = forwarded.commands.into();
        Some(Self {
            session,
            origin: forwarded.origin,
            library: forwarded.library,
            evaluated: forwarded.evaluated,
            checks: forwarded.checks,
            queued,
            script: None,
            paused: None,
            reply_start: 0,
            is_timed_out: false,
            command: Vec::new(),
            reply,
        })
    }

    /// Confines a command that was sent for all shards to one, before it starts. One that needs
    /// others is refused as a whole.
    pub fn confine(&mut self, shard: u16, shard_count: u16) {
        self.session.only_shard = Some(shard);
        let is_in_shard = |key: &[u8]| shard_of(key, shard_count) == shard;
        let fits = |words: &Vec<Vec<u8>>| {
            let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            table().find(&args).is_ok_and(|command| {
                let is_lone_script = command.name.starts_with("eval") && self.queued.len() == 1;
                (is_lone_script || key_shards(command, &args, shard_count).is_some())
                    && command.keys_in(&args).all(is_in_shard)
            })
        };
        if self.queued.iter().all(fits) && self.checks.iter().all(|one| is_in_shard(&one.key)) {
            return;
        }
        self.queued.clear();
        self.checks.clear();
        self.reply.clear();
        Writer::new(&mut self.reply, self.session.protocol()).error(PRIMARIES_SPLIT);
    }

    /// Resumes execution. Returns the reply when done, or `None` when it yields.
    pub fn resume(
        &mut self,
        now: Now,
        view: &ClusterView,
        world: &mut dyn World,
    ) -> Option<Vec<u8>> {
        let reply = self.run(now, view, world)?;
        let Some(ScriptLines { lines, .. }) = self.session.script_lines.take() else {
            return Some(reply);
        };
        let monitored: MonitoredReply = (lines, reply);
        Some(monitored.to_bytes())
    }

    fn run(&mut self, now: Now, view: &ClusterView, world: &mut dyn World) -> Option<Vec<u8>> {
        if let Some(text) = self.evaluated.take() {
            // After a failure clients get `NOSCRIPT`, and send the script again.
            let user = self.session.user().unwrap_or_default();
            let _ = ScriptStore::new(world).keep(user, &Sha::of(&text), &text);
        }
        if let Some(refused) = self.check(world) {
            return Some(refused);
        }
        loop {
            if let Some(script) = &mut self.script {
                let reply = script.resume(&mut self.session, now, view, world)?;
                self.reply.extend_from_slice(&reply);
                self.script = None;
                self.track_declared_keys();
            } else if let Some(command) = self.paused.take() {
                let mut writer = Writer::new(&mut self.reply, self.session.protocol());
                self.paused = command.resume(world, &mut writer);
            } else if let Some(words) = self.queued.pop_front() {
                self.start_command(words, now, view, world);
            } else {
                return Some(std::mem::take(&mut self.reply));
            }
            bound_reply(&mut self.reply, self.reply_start, self.reply_start);
            // A script must start before execution yields, or there would be nothing to kill.
            let is_between_commands = self.script.is_none() && !self.queued.is_empty();
            if self.paused.is_some() || is_between_commands && world.should_yield() {
                return None;
            }
        }
    }

    fn start_command(
        &mut self,
        words: Vec<Vec<u8>>,
        now: Now,
        view: &ClusterView,
        world: &mut dyn World,
    ) {
        let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        self.reply_start = self.reply.len();
        let mut writer = Writer::new(&mut self.reply, self.session.protocol());
        if self.is_timed_out {
            return writer.error(NOT_FINISHED);
        }
        // Writes still run, so that oversized replies do not leave a transaction half done.
        let is_read = || table().find(&args).is_ok_and(|one| one.flags.contains(&Flag::Readonly));
        if self.reply_start > ANSWER_SIZE_MAX && is_read() {
            return write_failure(&CallError::TooLarge { what: "the answer".into() }, &mut writer);
        }
        let step = begin(&mut self.session, &args, now, view, &mut writer);
        self.paused = RunningCommand::start(step, world, &mut writer);
        if let Some(script_command) = self.session.script_command.take() {
            let named = (&args[..], self.library.as_ref());
            let started = script_command.start(&mut self.session, named, world, &mut writer);
            self.script =
                started.inspect_err(|refusal| refusal.write("", &mut writer)).ok().flatten();
            self.command = words;
        }
    }

    /// Checks the watched keys; returns the reply if one has changed or the check failed.
    fn check(&mut self, world: &mut dyn World) -> Option<Vec<u8>> {
        for check in std::mem::take(&mut self.checks) {
            let key = check.key.clone();
            let Consistency { read, write, staleness, order, .. } = self.session.consistency();
            let operation = checked_batch(vec![check], Vec::new());
            let keyspace = self.session.keyspace();
            let call =
                Call { keyspace, key, read, write, session: None, staleness, order, operation };
            let outcome = world.call(call);
            let mut reply = Vec::new();
            let mut writer = Writer::new(&mut reply, self.session.protocol());
            match outcome {
                Outcome::Nothing => writer.null_array(),
                Outcome::Failed(error) => write_failure(&error, &mut writer),
                _ => continue,
            }
            return Some(reply);
        }
        None
    }

    /// Tracks a script's declared keys, because clients cache its reply under them.
    fn track_declared_keys(&mut self) {
        if let Some(read) = self.session.read_keys.as_mut().filter(|read| !read.is_empty()) {
            let args: Vec<&[u8]> = self.command.iter().map(Vec::as_slice).collect();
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
            Some(script) => (script.name.clone().into_bytes(), script.is_function()),
            None => (Vec::new(), false),
        };
        BusyScript { name, command: self.command.join(&b' '), is_function }
    }

    /// Makes the script fail with `why` when it is next resumed.
    pub fn kill(&mut self, why: &'static str) {
        if let Some(script) = &mut self.script {
            script.kill(why);
        }
    }

    /// Fails the current command now, and all later ones when execution resumes.
    pub fn time_out(&mut self) {
        self.is_timed_out = true;
        self.kill("Script ended at its time limit; what it wrote stays.");
        if self.paused.take().is_some() {
            self.reply.truncate(self.reply_start);
            Writer::new(&mut self.reply, self.session.protocol()).error(NOT_FINISHED);
        }
    }
}
