//! The request that a command handler receives.

use std::rc::Rc;

use api::{Operation, Outcome};
use resp::Writer;

use crate::clock::Now;
use crate::cluster_view::ClusterView;
use crate::command::Command;
use crate::continuation::{Caller, Next, Operations, Then};
use crate::hub::outage::Telling;
use crate::permissions::Permissions;
use crate::refusal::Refusal;
use crate::row::OnKey;
use crate::session::Session;
use crate::step::Step;
use crate::table::Table;

/// One command with its arguments, session and reply writer.
pub(crate) struct Request<'t, 'w> {
    pub(crate) session: &'t mut Session,
    pub(crate) command: &'static Command,
    /// The name, then the arguments.
    pub(crate) args: &'t [&'t [u8]],
    pub(crate) now: Now,
    pub(crate) view: &'t ClusterView,
    pub(crate) table: &'static Table,
    pub(crate) writer: &'t mut Writer<'w>,
    /// The user's permissions; `None` if unrestricted.
    pub(crate) permissions: Option<Rc<Permissions>>,
}

/// A command on one key. Its handler sees no session, and so has no effect.
pub(crate) struct KeyRequest<'t, 'r> {
    pub(crate) command: &'static Command,
    /// The name, the key, then the other arguments.
    pub(crate) args: &'r [&'t [u8]],
    pub(crate) now: Now,
}

impl<'t, 'r> KeyRequest<'t, 'r> {
    /// The `N` arguments after the key that the command's arity guarantees, and any further ones.
    #[inline]
    pub(crate) fn split_args<const N: usize>(&self) -> ([&'t [u8]; N], &'r [&'t [u8]]) {
        let (fixed, more) = self.args[2..].split_first_chunk().expect("the arity is checked");
        (*fixed, more)
    }

    /// The arguments after the key, of a command that takes exactly `N`.
    #[inline]
    pub(crate) fn fixed_args<const N: usize>(&self) -> [&'t [u8]; N] {
        self.args[2..].try_into().expect("the arity is checked")
    }
}

/// One operation on a command's first key, and how its outcome becomes the reply.
#[derive(Debug)]
pub(crate) struct Plan<'t> {
    pub(crate) operation: Operation<&'t [u8]>,
    /// It starts no further round.
    pub(crate) then: Then,
}

/// What a handler on one key returns.
pub(crate) type Planned<'t> = Result<Plan<'t>, Refusal>;

/// Replies to an operation in a common shape, or with a closure.
#[inline]
#[expect(clippy::unnecessary_wraps, reason = "it is the last expression of every such handler")]
pub(crate) fn plan(operation: Operation<&[u8]>, then: impl Into<Then>) -> Planned<'_> {
    Ok(Plan { operation, then: then.into() })
}

/// Rejects an argument that Redis parses only after finding the key. It follows an operation that
/// fails for a wrong type and returns `Nothing` for a missing key, in which case the reply is
/// `absent`, or null.
pub(crate) fn refuse_if_present(refusal: Refusal, absent: Option<Refusal>) -> Then {
    Then::write(move |outcomes, writer| match (outcomes, absent) {
        ([Outcome::Nothing], None) => {
            writer.null();
            Ok(())
        }
        ([Outcome::Nothing], Some(absent)) => Err(absent),
        _ => Err(refusal),
    })
}

impl<'t> Request<'t, '_> {
    /// Whether commands may use any keys together. Each shard of a linearizable keyspace has an
    /// order of its own.
    pub(crate) fn has_one_order(&self) -> bool {
        let linearizable = self.session.hub.default_consistency.linearizable.get();
        self.view.has_one_primary && !linearizable.contains(self.session.keyspace())
    }

    /// Runs one operation, and replies in a common shape or continues.
    pub(crate) fn call(
        &self,
        key: &[u8],
        operation: Operation,
        then: impl Into<Then>,
    ) -> Result<Step, Refusal> {
        let caller = self.caller();
        let calls = vec![caller.call(key.to_vec(), operation)?];
        caller.begin(calls, then.into())
    }

    /// Runs a handler on one key.
    #[inline]
    pub(crate) fn plan(&self, handler: OnKey) -> Planned<'t> {
        handler(&KeyRequest { command: self.command, args: self.args, now: self.now })
    }

    /// Returns the names after a subcommand. Their number is limited to bound the reply.
    pub(crate) fn command_names(&self) -> Result<&'t [&'t [u8]], Refusal> {
        const COUNT_MAX: usize = 1024;
        let names = Some(self.args_after_name()).filter(|names| names.len() <= COUNT_MAX);
        names.ok_or(Refusal::text("ERR at most 1024 names can be given"))
    }

    /// Runs several operations, and replies in a common shape or continues.
    pub(crate) fn run_round(
        &self,
        operations: Operations,
        then: impl Into<Then>,
    ) -> Result<Step, Refusal> {
        self.start(Next::Run(operations, then.into()))
    }

    /// Starts the command's first round.
    pub(crate) fn start(&self, next: Next) -> Result<Step, Refusal> {
        self.caller().start(next)
    }

    /// How the client is told of an outage.
    pub(crate) fn telling(&self) -> Telling {
        self.session.telling_in(self.view)
    }

    pub(crate) fn caller(&self) -> Caller {
        self.session.caller(self.command, self.view, self.permissions.clone())
    }

    /// The arguments after the name of the command, and of the subcommand if it is one.
    pub(crate) fn args_after_name(&self) -> &'t [&'t [u8]] {
        &self.args[1 + usize::from(self.command.container.is_some())..]
    }

    /// The `N` arguments that the command's arity guarantees, and any further ones.
    pub(crate) fn split_args<const N: usize>(&self) -> ([&'t [u8]; N], &'t [&'t [u8]]) {
        let split = self.args_after_name().split_first_chunk();
        split.map(|(fixed, more)| (*fixed, more)).expect("the arity is checked")
    }

    /// The arguments of a command that takes exactly `N`.
    pub(crate) fn fixed_args<const N: usize>(&self) -> [&'t [u8]; N] {
        self.args_after_name().try_into().expect("the arity is checked")
    }

    /// The first argument, usually the key.
    pub(crate) fn first_arg(&self) -> &'t [u8] {
        self.args_after_name()[0]
    }

    /// Redis's error for a subcommand with invalid arguments.
    pub(crate) fn subcommand_syntax(&self) -> Refusal {
        Refusal::subcommand_syntax(
            self.command.container.unwrap_or(self.command.name),
            self.args[1],
        )
    }

    /// Answers `OK`.
    pub(crate) fn ok(&mut self) -> Result<Step, Refusal> {
        self.writer.ok();
        Ok(Step::Reply)
    }
}

impl Session {
    /// A library may repeat a whole pipeline after `LOADING`, of which other shards ran a part.
    fn telling_in(&self, view: &ClusterView) -> Telling {
        if view.has_one_primary { self.telling() } else { Telling::Plain }
    }

    /// The settings of a command that starts now.
    pub(crate) fn caller(
        &self,
        command: &'static Command,
        view: &ClusterView,
        permissions: Option<Rc<Permissions>>,
    ) -> Caller {
        Caller {
            command,
            protocol: self.protocol(),
            is_silent: false,
            permissions,
            keyspace: self.keyspace(),
            consistency: self.consistency(),
            reads_near: self.reads_near && !self.is_caching(),
            on_doubt: self.on_doubt,
            telling: self.telling_in(view),
            session: self.session_id(),
            charge: None,
        }
    }
}
