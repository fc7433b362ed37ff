//! Operations that the messages to several nodes share.

use std::ops::Deref;
use std::sync::Arc;

use cells::OwnedOp;
use smallvec::SmallVec;

/// A list of operations, nearly always one; cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ops(Arc<SmallVec<[OwnedOp; 1]>>);

impl Deref for Ops {
    type Target = [OwnedOp];

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl From<Vec<OwnedOp>> for Ops {
    fn from(ops: Vec<OwnedOp>) -> Self {
        Self(Arc::new(ops.into()))
    }
}

impl FromIterator<OwnedOp> for Ops {
    fn from_iter<I: IntoIterator<Item = OwnedOp>>(ops: I) -> Self {
        Self(Arc::new(ops.into_iter().collect()))
    }
}
