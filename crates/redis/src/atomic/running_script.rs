//! A running script or function: its commands take the normal path, as its user.

use std::cell::RefMut;
use std::rc::Rc;

use lua::{Callee, Job, Library, Script, Step, Words};
use resp::{Protocol, Writer};
use smallvec::SmallVec;

use super::command::{RunningCommand, admit_effects, run_handler};
use super::crossing::Span;
use super::loading::{Loader, Loading, Sequel};
use super::script_store::{SCRIPTS, ScriptStore};
use super::scripts::{RunOptions, ScriptRef};
use super::world::World;
use crate::client_info::Database;
use crate::clock::Now;
use crate::cluster_view::ClusterView;
use crate::command::{Command, Flag};
use crate::families::table;
use crate::hub::crossings::example;
use crate::monitors;
use crate::permissions::Permissions;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::session::Session;
use crate::slot::shard_of;
use crate::users::{Denial, User};

/// A script checks whether to yield once per this many commands, and after a long reply.
const CALLS_COUNT: u32 = 4;
const LONG_REPLY_SIZE: usize = 1 << 20;

const REPLY_SIZE_USUAL: usize = 128;

/// Commands without the write flag that Redis also forbids in read-only scripts.
const MAY_REPLICATE: [&str; 3] = ["publish", "spublish", "pfcount"];

const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";

/// What a script does when it is resumed.
#[derive(Debug)]
enum Resume {
    Begin(Job),
    Continue,
    /// The script has called a command that has not started yet.
    Command(Words, Protocol),
    /// The script's command has paused; holds the part of its reply written so far.
    Paused(Box<RunningCommand>, Protocol, Vec<u8>),
    End(&'static str),
}

/// A script or function in progress, or the compiling of one.
#[derive(Debug)]
pub struct RunningScript {
    resume: Resume,
    /// What follows the current job, if that only compiles.
    loading: Option<Loading>,
    /// A new text, which is stored when it has run. Storing is a write, and a transaction that has
    /// written holds up all other writes of its node, also the removal of a user.
    unstored: Option<Rc<Script>>,
    /// `None` if it only compiles.
    callee: Option<Callee>,
    is_readonly: bool,
    is_function: bool,
    /// Whether it may be given up at a call that fails, and begin anew.
    pub(super) is_repeatable: bool,
    pub(super) allow_oom: bool,
    has_written: bool,
    calls_count: u32,
    /// The caller's database: a script may select another for itself.
    database: Database,
    /// The shards of its keys so far, while it may use any.
    span: Span,
}

impl RunningScript {
    pub(super) fn new(session: &Session, callee: Option<Callee>, options: RunOptions) -> Self {
        Self {
            resume: Resume::Continue,
            loading: None,
            unstored: None,
            callee,
            is_readonly: options.is_readonly,
            is_function: options.by == ScriptRef::Function,
            is_repeatable: false,
            allow_oom: false,
            has_written: false,
            calls_count: 0,
            database: session.database(),
            span: Span::Empty,
        }
    }

    /// The function's name, or the script's hash.
    pub(super) fn name(&self) -> &str {
        self.callee.as_ref().map_or("", Callee::name)
    }

    /// Sets the job that starts at the next resumption.
    pub(super) fn begin(&mut self, job: Job, loading: Option<Loading>) {
        (self.resume, self.loading) = (Resume::Begin(job), loading);
    }

    /// Notes the keys of the script's own command, or of one that it calls, and counts the script
    /// once a sharded cluster would refuse it. There, one without keys runs where scripts are kept.
    pub(super) fn note_keys(
        &mut self,
        session: &Session,
        (command, args): (&Command, &[&[u8]]),
        now: Now,
        view: &ClusterView,
    ) {
        if session.only_shard.is_some() || self.span == Span::Several {
            return;
        }
        self.span = self.span.with(command.keys_in(args), view.shard_count);
        if self.span == Span::Empty {
            self.span = Span::One(shard_of(SCRIPTS, view.shard_count));
        } else if self.span == Span::Several {
            let shown =
                || format!("{}: {}", self.name(), example(command.name, command.keys_in(args)));
            session.hub.crossings.borrow_mut().count("eval", now.instant, shown);
        }
    }

    /// Resumes the script. Returns the reply when done, or `None` when it yields.
    pub(super) fn resume(
        &mut self,
        session: &mut Session,
        now: Now,
        view: &ClusterView,
        world: &mut dyn World,
    ) -> Option<Vec<u8>> {
        let hub = Rc::clone(&session.hub);
        let interpreter = || RefMut::map(hub.scripts.borrow_mut(), |all| &mut all.interpreter);
        let mut step = match std::mem::replace(&mut self.resume, Resume::Continue) {
            Resume::Begin(job) => interpreter().begin(session.user().unwrap_or_default(), job),
            Resume::Continue => interpreter().proceed(),
            Resume::Command(words, protocol) => Step::Called { words, protocol },
            Resume::Paused(command, protocol, mut reply) => {
                let paused = command.resume(world, &mut Writer::new(&mut reply, protocol));
                let reply = self.reply_unless_paused(paused, protocol, reply)?;
                interpreter().answer(reply)
            }
            Resume::End(why) => interpreter().kill(why),
        };
        loop {
            hub.work.spend(interpreter().take_work());
            step = match step {
                Step::Called { words, protocol } => {
                    self.calls_count = self.calls_count.wrapping_add(1);
                    if self.calls_count.is_multiple_of(CALLS_COUNT) && world.should_yield() {
                        self.resume = Resume::Command(words, protocol);
                        return None;
                    }
                    let mut reply = Vec::with_capacity(REPLY_SIZE_USUAL);
                    let writer = &mut Writer::new(&mut reply, protocol);
                    let (step, is_write) =
                        self.start_command(session, &words, (now, view), world, writer);
                    let paused = RunningCommand::start(step, 0, world, writer);
                    if reply.len() > LONG_REPLY_SIZE {
                        self.calls_count = CALLS_COUNT - 1;
                    }
                    self.has_written |= is_write && !reply.starts_with(b"-");
                    let reply = self.reply_unless_paused(paused, protocol, reply)?;
                    interpreter().answer(reply)
                }
                Step::AclCheck(words) => {
                    let reply = may_run(session, &words);
                    interpreter().answer(reply)
                }
                Step::ReadsClock => interpreter().answer(format!(":{}\r\n", world.micros()).into()),
                Step::Logged { level, text } => {
                    world.log(level, &text);
                    Step::Paused
                }
                Step::Paused if world.should_yield() => return None,
                Step::Paused => interpreter().proceed(),
                Step::Compiled => self.after_compiling(None, session, world)?,
                Step::Registered(library) => self.after_compiling(Some(library), session, world)?,
                Step::Done(reply) => {
                    if let Some(script) = self.unstored.take() {
                        // After a failure clients get `NOSCRIPT`, and send the script again.
                        let user = session.user().unwrap_or_default();
                        let _ = ScriptStore::new(world).keep(user, script.sha(), script.body());
                    }
                    session.set_database(self.database);
                    return Some(reply);
                }
            }
        }
    }

    /// Stores what was compiled or starts the next job; `None` if that must wait for another turn.
    fn after_compiling(
        &mut self,
        library: Option<Library>,
        session: &Session,
        world: &mut dyn World,
    ) -> Option<Step> {
        let loading = self.loading.take().expect("only loading asks for compiling");
        let (scripts, mut reply) = (&mut *session.hub.scripts.borrow_mut(), Vec::new());
        let (user, catalog) = (session.user().unwrap_or_default(), &mut scripts.catalog);
        let writer = &mut Writer::new(&mut reply, session.protocol());
        let loader = Loader { user, catalog, store: ScriptStore::new(world), writer };
        match loading.advance(library, loader) {
            Ok(Sequel::Run(script, run)) => {
                self.unstored = Some(script);
                return Some(scripts.interpreter.begin(user, Job::Run(run)));
            }
            Ok(Sequel::Compile(job, loading)) if world.should_yield() => {
                self.begin(job, Some(loading));
                return None;
            }
            Ok(Sequel::Compile(job, loading)) => {
                self.loading = Some(loading);
                return Some(scripts.interpreter.begin(user, job));
            }
            Ok(Sequel::Answered) => {}
            Err(refusal) => refusal.write("", writer),
        }
        Some(Step::Done(reply))
    }

    /// Checks and starts a command that the script calls. Also returns whether it is a write.
    fn start_command(
        &mut self,
        session: &mut Session,
        words: &Words,
        (now, view): (Now, &ClusterView),
        world: &mut dyn World,
        writer: &mut Writer<'_>,
    ) -> (crate::step::Step, bool) {
        let args: &SmallVec<&[u8], 16> = &words.iter().collect();
        let admitted = self.admit(session, args, now, view);
        let admitted = admitted.and_then(|it| admit_effects(it.0, world).map(|()| it));
        let (command, permissions) = match admitted {
            Ok(admitted) => admitted,
            Err(refusal) => {
                refusal.write("", writer);
                return (crate::step::Step::Reply, false);
            }
        };
        self.note_keys(session, (command, args), now, view);
        session.allow_oom =
            self.allow_oom || self.has_written || !command.flags.contains(&Flag::DenyOom);
        world.set_exemptions(session.exemptions());
        monitors::note_executed(session, true, args, now);
        let client_protocol = session.protocol();
        session.set_protocol(writer.protocol());
        session.note(command, now.instant);
        let step = run_handler(
            Request { session, command, args, now, view, table: table(), writer, permissions },
            0,
            world,
        );
        session.set_protocol(client_protocol);
        (step, command.flags.contains(&Flag::Write))
    }

    fn reply_unless_paused(
        &mut self,
        paused: Option<Box<RunningCommand>>,
        protocol: Protocol,
        reply: Vec<u8>,
    ) -> Option<Vec<u8>> {
        let Some(command) = paused else { return Some(reply) };
        self.resume = Resume::Paused(command, protocol, reply);
        None
    }

    fn admit(
        &self,
        session: &Session,
        args: &[&[u8]],
        now: Now,
        view: &ClusterView,
    ) -> Result<(&'static Command, Option<Rc<Permissions>>), Refusal> {
        let command = table().find(args).map_err(|_| {
            // An unknown subcommand of a known container is assumed to be administrative.
            let is_known = table().command(args[0]).is_some();
            Refusal::text(if is_known {
                NOT_ALLOWED
            } else {
                "ERR Unknown Redis command called from script"
            })
        })?;
        let has = |flag| command.flags.contains(&flag);
        if !command.takes(args.len()) || command.handler.is_none() {
            let text = "ERR Wrong number of args calling Redis command from script";
            return Err(Refusal::text(text));
        }
        if has(Flag::NoScript) {
            return Err(Refusal::text(NOT_ALLOWED));
        }
        let user = session.active_user().ok_or_else(|| Denial::Command(command.full_name()));
        let permissions = user.and_then(|user| session.authorize(user, command, args, now));
        let permissions = permissions.map_err(|denial| {
            let what = match denial {
                Denial::Command(_) | Denial::Database(_) => "run this command or subcommand",
                Denial::Key(_) => {
                    "access at least one of the keys mentioned in the command arguments"
                }
                Denial::Channel(_) => "publish to the channel mentioned in the command",
            };
            Refusal::owned(format!("ERR The user executing the script can't {what}"))
        })?;
        let is_write = has(Flag::Write) || MAY_REPLICATE.contains(&command.name);
        if self.is_readonly && is_write {
            let text = "ERR Write commands are not allowed from read-only scripts.";
            return Err(Refusal::text(text));
        }
        if let Some(shard) = session.only_shard
            && let Some(key) =
                command.keys_in(args).find(|key| shard_of(key, view.shard_count) != shard)
        {
            let before = "ERR Script attempted to access a non local key in a cluster node: '";
            return Err(Refusal::quoting(before, key, "'"));
        }
        Ok((command, permissions))
    }

    /// Whether the script has written data, after which `SCRIPT KILL` refuses to stop it.
    #[must_use]
    pub const fn has_written(&self) -> bool {
        self.has_written
    }

    /// Whether this is a library function rather than a script.
    #[must_use]
    pub const fn is_function(&self) -> bool {
        self.is_function
    }

    pub(super) fn kill(&mut self, why: &'static str) {
        self.resume = Resume::End(why);
    }
}

/// Answers `redis.acl_check_cmd`.
fn may_run(session: &Session, words: &Words) -> Vec<u8> {
    let args: Vec<&[u8]> = words.iter().collect();
    let Ok(command) = table().find(&args) else {
        return b"-ERR Invalid command passed to redis.acl_check_cmd()\r\n".to_vec();
    };
    let is_allowed = |user: Rc<User>| user.check(command, &args, session.database().0).is_ok();
    if session.active_user().is_some_and(is_allowed) { b"#t\r\n" } else { b"#f\r\n" }.to_vec()
}
