//! The request that a command handler receives.

use std::rc::Rc;

use api::{Operation, Outcome};
use resp::Writer;

use crate::clock::Now;
use crate::command::Command;
use crate::continuation::{Asked, Asker, Next, Then};
use crate::refusal::Refusal;
use crate::reply::Assembly;
use crate::users::Rights;
use crate::{ClusterView, Session, Step};

/// One command with its arguments, session and reply writer.
pub(crate) struct Turn<'t, 'w> {
    pub(crate) session: &'t mut Session,
    pub(crate) command: &'static Command,
    /// The name, then the arguments.
    pub(crate) args: &'t [&'t [u8]],
    pub(crate) now: Now,
    pub(crate) view: &'t ClusterView,
    pub(crate) writer: &'t mut Writer<'w>,
    /// The user's permissions; `None` if unrestricted.
    pub(crate) rights: Option<Rc<Rights>>,
}

impl<'t> Turn<'t, '_> {
    /// Checks the arity and calls the handler.
    pub(crate) fn run(&mut self) -> Result<Step, Refusal> {
        let run = self.command.run.filter(|_| self.command.takes(self.args.len()));
        run.ok_or(Refusal::Arity)?(self)
    }

    /// Runs one operation and replies in a common shape.
    pub(crate) fn call(
        &self,
        key: &[u8],
        operation: Operation,
        assembly: Assembly,
    ) -> Result<Step, Refusal> {
        let call = self.asker().call(key.to_vec(), operation)?;
        self.go_on(Next::Call(vec![call], Then::Assemble(assembly)))
    }

    /// Runs one operation and continues with `then`.
    pub(crate) fn call_then(
        &self,
        key: &[u8],
        operation: Operation,
        then: Then,
    ) -> Result<Step, Refusal> {
        self.ask(vec![(key.to_vec(), operation)], then)
    }

    /// Rejects an argument that Redis parses only after finding the key. `probe` must fail for a
    /// wrong type and return `Nothing` for a missing key, in which case the reply is `absent`, or
    /// null.
    pub(crate) fn refuse_if_present(
        &self,
        (key, probe): (&[u8], Operation),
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
        self.call_then(key, probe, then)
    }

    /// Returns the command names after a subcommand. Their number is limited to bound the reply.
    pub(crate) fn command_names(&self) -> Result<&'t [&'t [u8]], Refusal> {
        const COUNT_MAX: usize = 1024;
        let names = self.args.get(2..).filter(|names| names.len() <= COUNT_MAX);
        names.ok_or(Refusal::text("ERR at most 1024 commands can be named"))
    }

    /// Runs several operations and replies in a common shape.
    pub(crate) fn calls<'k>(
        &self,
        asked: impl IntoIterator<Item = (&'k [u8], Operation)>,
        assembly: Assembly,
    ) -> Result<Step, Refusal> {
        let asked = asked.into_iter().map(|(key, operation)| (key.to_vec(), operation));
        self.ask(asked.collect(), Then::Assemble(assembly))
    }

    /// Runs several operations and continues with `then`.
    pub(crate) fn ask(&self, asked: Asked, then: Then) -> Result<Step, Refusal> {
        self.go_on(Next::Ask(asked, then))
    }

    /// Starts the command's first round.
    pub(crate) fn go_on(&self, next: Next) -> Result<Step, Refusal> {
        let (asker, protocol) = (self.asker(), self.session.protocol);
        crate::continuation::go_on(next, asker, self.command, protocol)
    }

    pub(crate) fn asker(&self) -> Asker {
        Asker {
            rights: self.rights.clone(),
            keyspace: self.session.database.keyspace(),
            consistency: self.session.consistency(),
            reads_near: self.session.reads_near && !self.session.is_caching(),
            session: self.session.at_node(),
        }
    }

    /// Returns the one argument, or the one after a subcommand's name.
    pub(crate) fn only(&self) -> Result<&'t [u8], Refusal> {
        match (self.command.container, self.args) {
            (None, [_, only]) | (Some(_), [_, _, only]) => Ok(only),
            _ => Err(Refusal::Arity),
        }
    }

    /// Redis's error for a subcommand with invalid arguments.
    pub(crate) fn subcommand_syntax(&self) -> Refusal {
        let container = self.command.container.unwrap_or(self.command.name).to_ascii_uppercase();
        let before = "ERR unknown subcommand or wrong number of arguments for '";
        Refusal::quoting(before, self.args[1], &format!("'. Try {container} HELP."))
    }

    /// Answers `OK`.
    pub(crate) fn ok(&mut self) -> Result<Step, Refusal> {
        self.writer.ok();
        Ok(Step::Reply)
    }
}
