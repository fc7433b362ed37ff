//! Operations that the messages to several nodes share.

use std::ops::Deref;
use std::sync::Arc;

use cells::{OpList, OpRun, OwnedOp};

/// A list of operations that is cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ops(Arc<OpList>);

impl Deref for Ops {
    type Target = OpList;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl From<OpList> for Ops {
    fn from(ops: OpList) -> Self {
        Self(Arc::new(ops))
    }
}

impl From<Vec<OwnedOp>> for Ops {
    fn from(ops: Vec<OwnedOp>) -> Self {
        Self::from_iter(ops)
    }
}

impl<T: Into<OpRun>> FromIterator<T> for Ops {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        OpList::from_iter(items).into()
    }
}
