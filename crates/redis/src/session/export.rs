//! What a connection keeps for `SYNC`.

use std::fmt;
use std::rc::Rc;

use rdb::Dialect;
use resp::Writer;

use crate::clock::Now;
use crate::continuation::Caller;
use crate::step::Step;

/// What `REPLCONF` has asked for.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ExportOptions {
    /// The client reads up to a mark, so that the size need not be known before.
    pub(crate) takes_mark: bool,
    /// The client wants no stream of writes after the dump.
    pub(crate) is_dump_only: bool,
    pub(crate) dialect: Dialect,
    pub(crate) drops_field_expiry: bool,
}

type Start = dyn Fn(Caller, Now, &mut Writer<'_>) -> Step;

/// Starts the next step of the dump that the connection is being sent.
#[derive(Clone)]
pub(crate) struct ExportSteps(pub(crate) Rc<Start>);

impl fmt::Debug for ExportSteps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExportSteps").finish_non_exhaustive()
    }
}
