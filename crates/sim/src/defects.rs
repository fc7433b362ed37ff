//! Expected failures: defects of the product that random seeds find, and that are not mended yet.
//!
//! A checker that finds a violation attributes it to a defect only if it has seen the defect's
//! cause at work, on that very key where there is one. The run then goes on, and its report lists
//! the defect. Whoever mends a defect deletes its variant, and the checkers hold from then on.

use std::fmt;

/// A known defect of the product.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Defect {
    /// A replica that is out of causal order removes a counter's floor before the entry that the
    /// floor cancels has arrived; or the two sides meet without their logs. The deleted count comes
    /// back, and no node counts it.
    ResetUndone,
    /// A node without memory or disk space deletes an expired key that was renewed elsewhere.
    ReapedForRoom,
    /// A node boots with a wrong date and acts on it. That ends live keys, and its writes from the
    /// future keep causal order suspended.
    WrongDateTrusted,
    /// A key that was overwritten whole during an outage looks new, and is deleted although the
    /// datacenter that is away has renewed it.
    ReapedAfterSave,
    /// `APPEND` cancels a concurrent renewal.
    EditCancelsRenewal,
    /// Writes cross a busy link between datacenters several times, so its backlog does not drain.
    WritesResent,
}

impl Defect {
    /// Every known defect.
    pub const ALL: [Self; 6] = [
        Self::ResetUndone,
        Self::ReapedForRoom,
        Self::WrongDateTrusted,
        Self::ReapedAfterSave,
        Self::EditCancelsRenewal,
        Self::WritesResent,
    ];
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ResetUndone => "a deleted counter came back",
            Self::ReapedForRoom => "a renewed key was deleted for lack of room",
            Self::WrongDateTrusted => "a node acted on a wrong date after a reboot",
            Self::ReapedAfterSave => "a renewed key was deleted after it was saved elsewhere",
            Self::EditCancelsRenewal => "an edit cancelled a concurrent renewal",
            Self::WritesResent => "writes were sent again and again over a busy link",
        })
    }
}

/// A violation that a checker has found.
#[derive(Debug)]
pub(crate) struct Finding {
    pub(crate) text: String,
    /// The defect that explains it, if one does.
    pub(crate) defect: Option<Defect>,
}

impl From<String> for Finding {
    fn from(text: String) -> Self {
        Self { text, defect: None }
    }
}
