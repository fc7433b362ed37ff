//! Version negotiation of the peer protocol.
//!
//! Invariant: a release speaks its own version and the one before it, so a cluster is upgraded one
//! node after the other, one version at a time. Two nodes speak the newest version that both know.
//! No release reaches back beyond `ProtocolVersion::OLDEST`.
//! Differences between versions belong in `layout`.

use std::fmt;

use thiserror::Error;

/// The number of one protocol version; the first is 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProtocolVersion(pub u8);

/// The versions that a node speaks, from the oldest to the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProtocolRange {
    oldest: ProtocolVersion,
    newest: ProtocolVersion,
}

/// Two nodes have no version in common; no link was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("this node speaks protocol versions {ours}, the peer speaks {theirs}: {}", self.advice())]
pub struct VersionError {
    /// What this node speaks.
    pub ours: ProtocolRange,
    /// What the peer speaks.
    pub theirs: ProtocolRange,
}

impl ProtocolVersion {
    /// The version of this release.
    pub const CURRENT: Self = Self(3);

    /// The oldest version from which a cluster can be upgraded while it serves.
    const OLDEST: Self = Self(3);

    /// The version of release 0.2, the first whose files later releases read.
    const OF_0_2: Self = Self(2);
}

impl VersionError {
    fn advice(self) -> &'static str {
        let older = self.ours.newest.min(self.theirs.newest);
        if older == ProtocolVersion::OF_0_2 {
            "release 0.2 has no rolling upgrade; stop all nodes, and then start them all with the \
             new release on the same data directories"
        } else if older < ProtocolVersion::OLDEST {
            "the older release cannot be upgraded; move its data to a new cluster with \
             `starling export` of the old build and `starling import` of the new one"
        } else {
            "their releases are too far apart; upgrade one minor release at a time"
        }
    }
}

impl ProtocolRange {
    /// What this release speaks.
    pub const SUPPORTED: Self = Self::of_release(ProtocolVersion::CURRENT);

    /// What release 0.1 speaks, whose requests to join do not say so.
    pub const FIRST: Self = Self::of_release(ProtocolVersion(1));

    /// Returns what a release whose own version is `newest` speaks: that, and the one before it
    /// if a cluster can be upgraded from that.
    #[must_use]
    pub const fn of_release(newest: ProtocolVersion) -> Self {
        assert!(0 < newest.0, "versions start at 1");
        let is_alone = newest.0 <= ProtocolVersion::OLDEST.0;
        let oldest = if is_alone { newest } else { ProtocolVersion(newest.0 - 1) };
        Self { oldest, newest }
    }

    /// Builds a range that a peer stated; `None` when it is empty or names a version 0.
    #[must_use]
    pub fn stated(oldest: ProtocolVersion, newest: ProtocolVersion) -> Option<Self> {
        (ProtocolVersion(1) <= oldest && oldest <= newest).then_some(Self { oldest, newest })
    }

    /// Returns the newest version that both sides speak.
    ///
    /// # Errors
    /// The ranges do not overlap; the error names both.
    pub fn agree(self, theirs: Self) -> Result<ProtocolVersion, VersionError> {
        let version = self.newest.min(theirs.newest);
        if self.contains(version) && theirs.contains(version) {
            Ok(version)
        } else {
            Err(VersionError { ours: self, theirs })
        }
    }

    /// Returns whether a version is in the range.
    #[must_use]
    pub fn contains(self, version: ProtocolVersion) -> bool {
        self.oldest <= version && version <= self.newest
    }

    /// Returns the oldest version.
    #[must_use]
    pub const fn oldest(self) -> ProtocolVersion {
        self.oldest
    }

    /// Returns the newest version.
    #[must_use]
    pub const fn newest(self) -> ProtocolVersion {
        self.newest
    }
}

impl fmt::Display for ProtocolVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for ProtocolRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.oldest, self.newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_or_adjacent_versions_are_compatible() {
        let check = |ours, theirs, expected: Option<u8>| {
            let ours = ProtocolRange::of_release(ProtocolVersion(ours));
            let theirs = ProtocolRange::of_release(ProtocolVersion(theirs));
            assert_eq!(ours.agree(theirs).ok(), expected.map(ProtocolVersion), "{ours}, {theirs}");
            assert_eq!(theirs.agree(ours).ok(), expected.map(ProtocolVersion));
        };
        check(1, 1, Some(1));
        check(1, 2, None);
        check(2, 2, Some(2));
        check(2, 3, None);
        check(3, 4, Some(3));
        check(6, 7, Some(6));
        check(1, 3, None);
        check(5, 7, None);
        check(254, 255, Some(254));
    }

    #[test]
    fn a_refusal_names_both_sides() {
        let ours = ProtocolRange::of_release(ProtocolVersion(5));
        let theirs = ProtocolRange::of_release(ProtocolVersion(7));
        let refusal = ours.agree(theirs).unwrap_err().to_string();
        assert!(refusal.contains("4 to 5"), "{refusal}");
        assert!(refusal.contains("6 to 7"), "{refusal}");
        assert!(refusal.ends_with("upgrade one minor release at a time"), "{refusal}");
    }

    #[test]
    fn a_node_of_release_0_2_is_told_to_stop_all_nodes() {
        let theirs = ProtocolRange::of_release(ProtocolVersion::OF_0_2);
        let refusal = ProtocolRange::SUPPORTED.agree(theirs).unwrap_err().to_string();
        assert!(
            refusal.contains("release 0.2 has no rolling upgrade; stop all nodes"),
            "{refusal}"
        );
    }

    #[test]
    fn stated_ranges_are_checked() {
        let stated = |oldest, newest| {
            ProtocolRange::stated(ProtocolVersion(oldest), ProtocolVersion(newest))
        };
        assert_eq!(stated(6, 7), Some(ProtocolRange::of_release(ProtocolVersion(7))));
        assert_eq!(stated(0, 2), None);
        assert_eq!(stated(3, 2), None);
    }
}
