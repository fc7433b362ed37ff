//! Conditions and expiry options of a write.

use causality::Millis;
use codec::coded_enum;

/// How a write changes the expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// Clears the expiry.
    Forever,
    /// Keeps the expiry.
    Keep,
    /// Sets the expiry.
    Until(Millis),
}
coded_enum!(Lifetime { 0 => Forever, 1 => Keep, 2 => Until(at) });

/// The condition under which a write happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetCondition {
    /// Unconditionally.
    Always,
    /// Only if a value exists.
    IfPresent,
    /// Only if no value exists.
    IfAbsent,
}
coded_enum!(SetCondition { 0 => Always, 1 => IfPresent, 2 => IfAbsent });

impl Lifetime {
    /// Returns the expiry after the write, given the one before it.
    #[must_use]
    pub const fn after(self, before: Option<Millis>) -> Option<Millis> {
        match self {
            Self::Forever => None,
            Self::Keep => before,
            Self::Until(at) => Some(at),
        }
    }
}

impl SetCondition {
    /// Returns whether the write happens.
    #[must_use]
    pub const fn holds(self, is_present: bool) -> bool {
        match self {
            Self::Always => true,
            Self::IfPresent => is_present,
            Self::IfAbsent => !is_present,
        }
    }
}
