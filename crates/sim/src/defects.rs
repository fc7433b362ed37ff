//! Expected failures: defects of the product that random seeds find, and that are not mended yet.
//!
//! A checker that finds a violation attributes it to a defect only if it has seen the defect's
//! cause at work, on that very key where there is one. The run then goes on, and its report lists
//! the defect. Whoever mends a defect deletes its variant, and the checkers hold from then on.

use std::fmt;

/// A known defect of the product.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Defect {
    /// Writes cross a busy link between datacenters several times, so its backlog does not drain.
    WritesResent,
}

impl Defect {
    /// Every known defect.
    pub const ALL: [Self; 1] = [Self::WritesResent];
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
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
