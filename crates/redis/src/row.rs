//! The rows in which the families declare their commands, each with its handler.

use crate::atomic::scripts::ScriptCommand;
use crate::command::{Category, Command, Flag, Group};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::request::{KeyRequest, Planned, Request};
use crate::step::Step;

/// A command as its family declares it.
pub(crate) type Row = Command<Handler>;

/// Turns a command's arguments into calls, or answers it.
pub(crate) type Run = fn(&mut Request<'_, '_>) -> Result<Step, Refusal>;

/// Turns a command's arguments into one operation on its first key, which borrows them.
pub(crate) type OnKey = for<'t> fn(&KeyRequest<'t, '_>) -> Planned<'t>;

/// What runs a command, after the arity check.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Handler {
    Run(Run),
    OnKey(OnKey),
    /// The commands that the transaction has queued.
    Exec,
    /// The interpreter of the node that executes it.
    Script(ScriptCommand),
    /// The same, but the function answers while a script blocks that node.
    ScriptUnlessBusy(ScriptCommand, Run),
}

/// Starts a row. Its group and container are filled in by the table.
pub(crate) const fn row(
    name: &'static str,
    arity: i32,
    since: &'static str,
    summary: &'static str,
) -> Row {
    Row {
        container: None,
        name,
        arity,
        group: Group::Generic,
        flags: &[],
        categories: &[],
        keys: [None; 3],
        tips: &[],
        since,
        summary,
        handler: None,
        subcommands: &[],
    }
}

impl Row {
    pub(crate) const fn run(self, run: Run) -> Self {
        Self { handler: Some(Handler::Run(run)), ..self }
    }

    pub(crate) const fn on_key(self, plan: OnKey) -> Self {
        Self { handler: Some(Handler::OnKey(plan)), ..self }
    }

    pub(crate) const fn exec(self) -> Self {
        Self { handler: Some(Handler::Exec), ..self }
    }

    pub(crate) const fn script(self, command: ScriptCommand) -> Self {
        Self { handler: Some(Handler::Script(command)), ..self }
    }

    pub(crate) const fn script_unless_busy(self, command: ScriptCommand, busy: Run) -> Self {
        Self { handler: Some(Handler::ScriptUnlessBusy(command, busy)), ..self }
    }

    pub(crate) const fn flags(self, flags: &'static [Flag]) -> Self {
        Self { flags, ..self }
    }

    pub(crate) const fn categories(self, categories: &'static [Category]) -> Self {
        Self { categories, ..self }
    }

    pub(crate) const fn tips(self, tips: &'static [&'static str]) -> Self {
        Self { tips, ..self }
    }

    pub(crate) const fn key(self, access: &'static [&'static str]) -> Self {
        self.keys(Keys::one(1, access))
    }

    /// Adds a key specification.
    pub(crate) const fn keys(mut self, keys: Keys) -> Self {
        let mut free = 0;
        while self.keys[free].is_some() {
            free += 1;
        }
        self.keys[free] = Some(keys);
        self
    }

    pub(crate) const fn subcommands(self, subcommands: &'static [Self]) -> Self {
        Self { subcommands, ..self }
    }
}

/// Flags of commands that only read.
pub(crate) const READ: &[Flag] = &[Flag::Readonly];
/// Flags of fast commands that only read.
pub(crate) const READ_FAST: &[Flag] = &[Flag::Readonly, Flag::Fast];
/// Flags of commands that write and may need memory.
pub(crate) const GROW: &[Flag] = &[Flag::Write, Flag::DenyOom];
/// Flags of fast commands that write and may need memory.
pub(crate) const GROW_FAST: &[Flag] = &[Flag::Write, Flag::DenyOom, Flag::Fast];
/// Flags of commands that write and need no memory.
pub(crate) const WRITE: &[Flag] = &[Flag::Write];
/// Flags of fast commands that write and need no memory.
pub(crate) const WRITE_FAST: &[Flag] = &[Flag::Write, Flag::Fast];
/// Flags of commands that touch no data.
pub(crate) const ANYTIME: &[Flag] = &[Flag::Loading, Flag::Stale];
/// Flags of fast commands that touch no data.
pub(crate) const ANYTIME_FAST: &[Flag] = &[Flag::Loading, Flag::Stale, Flag::Fast];
/// Flags of commands that touch no data and that scripts may not call.
pub(crate) const ANYTIME_NO_SCRIPT: &[Flag] = &[Flag::NoScript, Flag::Loading, Flag::Stale];
/// Flags of the commands with which an operator stops a client, also one whose script is busy.
pub(crate) const ADMIN_EVEN_IF_BUSY: &[Flag] =
    &[Flag::Admin, Flag::NoScript, Flag::Loading, Flag::Stale, Flag::AllowBusy];
/// Flags of administrative commands.
pub(crate) const ADMIN: &[Flag] = &[Flag::Admin, Flag::NoScript, Flag::Loading, Flag::Stale];
