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

    /// Rejects an argument that Redis parses only after finding the key. `probe` must fail for a
    /// wrong type and return `Nothing` for a missing key, in which case the reply is `absent`, or
    /// null.
    pub(crate) fn refuse_if_present(
        &self,
        probe: Operation,
        refusal: Refusal,
        absent: Option<Refusal>,
    ) -> Result<Step, Refusal> {
        let then = Then::write(move |outcomes, writer| match (outcomes, absent) {
            ([Outcome::Nothing], None) => {
                writer.null();
                Ok(())
            }
            ([Outcome::Nothing], Some(absent)) => Err(absent),
            _ => Err(refusal),
        });
        self.call(self.first_arg(), probe, then)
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
        if self.view.has_one_primary { self.session.telling() } else { Telling::Plain }
    }

    pub(crate) fn caller(&self) -> Caller {
        // A library may repeat a whole pipeline after `LOADING`, of which other shards ran a part.
        Caller {
            command: self.command,
            protocol: self.session.protocol(),
            is_silent: false,
            permissions: self.permissions.clone(),
            keyspace: self.session.keyspace(),
            consistency: self.session.consistency(),
            reads_near: self.session.reads_near && !self.session.is_caching(),
            on_doubt: self.session.on_doubt,
            telling: self.telling(),
            session: self.session.session_id(),
            charge: None,
        }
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
