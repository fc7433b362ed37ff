//! Gossip experiments with thousands of production state machines.

pub(crate) mod deaths;
pub(crate) mod spread;
pub(crate) mod suspicions;
