//! Trials: operations are minted on a copy of a replica's state, whose store is an overlay. They
//! have no effect until they are applied to the replica like those of any other node.

use causality::{Actor, Dot, Dots, HybridTime};
use cells::OwnedOp;
use codec::DecodeError;

use crate::format::{decode_record, encode_record};
use crate::replica::Replica;

impl Replica {
    /// Returns a copy that mints as `actor`, later than `after`. It has no tree and no caches. It
    /// must be used with an overlaid store only, and not after this replica has changed its keys.
    #[must_use]
    pub fn trial(&self, actor: Actor, after: HybridTime) -> Self {
        let mut trial = Self::new(self.shard, actor, self.settings, self.state.clone());
        (trial.totals, trial.condition) = (self.totals.clone(), self.condition);
        trial.time.resume(self.time.last().max(after));
        trial
    }

    /// Trades places with a trial. The watched keys stay in place, since they outlive a trial.
    pub const fn swap_with_trial(&mut self, trial: &mut Self) {
        std::mem::swap(&mut self.watches, &mut trial.watches);
        std::mem::swap(self, trial);
    }
}

/// Encodes an operation without its dot, as in the log.
#[must_use]
pub fn encode_op(op: &OwnedOp) -> Vec<u8> {
    let mut record = Vec::new();
    encode_record(&op.borrow(), &mut record);
    record
}

/// Decodes what [`encode_op`] has made.
///
/// # Errors
/// The record is malformed.
pub fn decode_op(dot: Dot, record: &[u8]) -> Result<OwnedOp, DecodeError> {
    Ok(OwnedOp::from(&decode_record(dot, record, &mut Dots::new())?))
}
