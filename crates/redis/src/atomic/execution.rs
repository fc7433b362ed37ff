//! Executes a command that was forwarded as a unit.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use api::{ANSWER_SIZE_MAX, Batch, Call, CallError, Check, Consistency, Operation, Outcome};
use resp::Writer;

use super::command::RunningCommand;
use super::format::Parcel;
use super::running::RunningScript;
use crate::assembly::write_failure;
use crate::command::Flag;
use crate::families::transactions::bound_reply;
use crate::hub::Classes;
use crate::hub::{BusyScript, ClientHub};
use crate::keyspec::Keys;
use crate::session::{ClientId, Session};
use crate::users::Guard;
use crate::{ClusterView, Now, Origin, begin, table};

const NOT_FINISHED: &str = "ERR not finished: the time limit was reached; what was written stays";

/// What a command needs of the node that carries it out.
pub trait World {
    /// Makes a call at once.
    fn call(&mut self, call: Call) -> Outcome;

    /// Whether others should have a turn before it goes on: true once for each slice of time.
    fn is_late(&mut self) -> bool;

    /// Writes a line into the node's log: 0 for debugging to 3 for warnings.
    fn log(&mut self, level: u8, text: &[u8]);
}

/// A command, a transaction or a script on its way to its reply.
#[derive(Debug)]
pub struct Execution {
    session: Session,
    origin: Option<Origin>,
    event_classes: Classes,
    libraries: Vec<Vec<u8>>,
    checks: Vec<Check>,
    ahead: VecDeque<Vec<Vec<u8>>>,
    script: Option<RunningScript>,
    paused: Option<Box<RunningCommand>>,
    /// Where the reply to the current command begins.
    reply_start: usize,
    is_timed_out: bool,
    /// The words of the last one that was begun.
    command: Vec<Vec<u8>>,
    reply: Vec<u8>,
}

impl Execution {
    /// Reads what another surface has sent; nothing when another release did.
    #[must_use]
    pub fn read(
        bytes: &[u8],
        (hub, guard): (&Rc<ClientHub>, &Rc<Guard>),
        now: Now,
    ) -> Option<Self> {
        let parcel = Parcel::decode(bytes).ok()?;
        let shared = (Rc::clone(hub), Rc::clone(guard));
        let nobody = (ClientId(0), String::new(), String::new());
        let mut session = Session::within(shared, nobody, now.instant);
        session.choose_anew(hub.next_choice());
        session.is_atomic = true;
        session.read_keys = parcel.tracks_reads.then(BTreeSet::new);
        session.only_shard = parcel.only_shard;
        session.set_user(parcel.user);
        session.database = parcel.database;
        session.protocol = parcel.protocol;
        let [read, write] = parcel.levels;
        session.consistency = Some(Consistency { read, write, ..Consistency::default() });

        let mut reply = Vec::new();
        if parcel.is_transaction {
            Writer::new(&mut reply, session.protocol).array(parcel.commands.len());
        }
        let ahead = parcel.commands.into();
        Some(Self {
            session,
            origin: parcel.origin,
            event_classes: parcel.event_classes.map_or(hub.classes.get(), Classes),
            libraries: parcel.libraries,
            checks: parcel.checks,
            ahead,
            script: None,
            paused: None,
            reply_start: 0,
            is_timed_out: false,
            command: Vec::new(),
            reply,
        })
    }

    /// Returns which keyspace events its client's node wants published.
    #[must_use]
    pub const fn event_classes(&self) -> Classes {
        self.event_classes
    }

    /// Goes on; returns the reply at the end, and nothing when others should have a turn.
    pub fn go_on(
        &mut self,
        now: Now,
        view: &ClusterView,
        world: &mut dyn World,
    ) -> Option<Vec<u8>> {
        self.session.hub.scripts.borrow_mut().take_libraries(&std::mem::take(&mut self.libraries));
        if let Some(refused) = self.check(world) {
            return Some(refused);
        }
        loop {
            if let Some(script) = &mut self.script {
                let reply = script.go_on(&mut self.session, (now, view), world)?;
                self.reply.extend_from_slice(&reply);
                self.script = None;
                self.track_declared_keys();
            } else if let Some(command) = self.paused.take() {
                let mut writer = Writer::new(&mut self.reply, self.session.protocol);
                self.paused = command.resume(world, &mut writer);
            } else if let Some(words) = self.ahead.pop_front() {
                self.start_command(words, (now, view), world);
            } else {
                return Some(std::mem::take(&mut self.reply));
            }
            bound_reply(&mut self.reply, self.reply_start, self.reply_start);
            if self.paused.is_some() || !self.ahead.is_empty() && world.is_late() {
                return None;
            }
        }
    }

    fn start_command(
        &mut self,
        words: Vec<Vec<u8>>,
        (now, view): (Now, &ClusterView),
        world: &mut dyn World,
    ) {
        let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        self.reply_start = self.reply.len();
        let mut writer = Writer::new(&mut self.reply, self.session.protocol);
        if self.is_timed_out {
            return writer.error(NOT_FINISHED);
        }
        // Writes still run, so that the size of its replies does not leave a transaction half done.
        let is_read = || table::find(&args).is_ok_and(|one| one.flags.contains(&Flag::Readonly));
        if self.reply_start > ANSWER_SIZE_MAX && is_read() {
            return write_failure(&CallError::TooLarge { what: "the answer".into() }, &mut writer);
        }
        let step = begin(&mut self.session, &args, now, view, &mut writer);
        self.paused = RunningCommand::start(step, world, &mut writer);
        if let Some(begun) = self.session.begun.take() {
            self.script = begun.start(&mut self.session, &args, world, &mut writer);
            self.command = words;
        }
    }

    /// Looks whether watched keys are as they were; returns the reply when they are not.
    fn check(&mut self, world: &mut dyn World) -> Option<Vec<u8>> {
        for check in std::mem::take(&mut self.checks) {
            let key = check.key.clone();
            let batch = Batch { checks: vec![check], parts: Vec::new(), idempotency_key: None };
            let Consistency { read, write, staleness, order, .. } = self.session.consistency();
            let operation = Operation::Batch(batch);
            let keyspace = self.session.keyspace();
            let call =
                Call { keyspace, key, read, write, session: None, staleness, order, operation };
            let outcome = world.call(call);
            let mut reply = Vec::new();
            let mut writer = Writer::new(&mut reply, self.session.protocol);
            match outcome {
                Outcome::Nothing => writer.null_array(),
                Outcome::Failed(error) => write_failure(&error, &mut writer),
                _ => continue,
            }
            return Some(reply);
        }
        None
    }

    /// Clients cache the reply of a script under the keys that they have declared.
    fn track_declared_keys(&mut self) {
        if let Some(read) = self.session.read_keys.as_mut().filter(|read| !read.is_empty()) {
            let args: Vec<&[u8]> = self.command.iter().map(Vec::as_slice).collect();
            read.extend(Keys::counted(2, &[]).of(&args).map(<[u8]>::to_vec));
        }
    }

    /// Its client, if that caches, and the keys that were read for it since this was asked last.
    pub fn take_reads(&mut self) -> Option<(Origin, BTreeSet<Vec<u8>>)> {
        Some((
            self.origin?,
            self.session.read_keys.as_mut().map(std::mem::take).unwrap_or_default(),
        ))
    }

    /// Says whether its client caches.
    #[must_use]
    pub const fn is_caching(&self) -> bool {
        self.origin.is_some()
    }

    /// The script that runs, if there is one.
    #[must_use]
    pub const fn script(&self) -> Option<&RunningScript> {
        self.script.as_ref()
    }

    /// Describes the script to the clients that it blocks.
    #[must_use]
    pub fn busy_script(&self) -> BusyScript {
        let (name, is_function) = match &self.script {
            Some(script) => (script.name.clone().into_bytes(), script.is_function()),
            None => (Vec::new(), false),
        };
        BusyScript { name, command: self.command.join(&b' '), is_function }
    }

    /// Has the script end with an error, once this goes on.
    pub fn kill(&mut self, why: &'static str) {
        if let Some(script) = &mut self.script {
            script.kill(why);
        }
    }

    /// Fails the current command and all later ones, once this is resumed.
    pub fn time_out(&mut self) {
        self.is_timed_out = true;
        self.kill("Script ended at its time limit; what it wrote stays.");
        if self.paused.take().is_some() {
            self.reply.truncate(self.reply_start);
            Writer::new(&mut self.reply, self.session.protocol).error(NOT_FINISHED);
        }
    }
}
