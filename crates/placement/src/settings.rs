//! The settings that all nodes must agree on. They are part of the view, and change as members do:
//! a change begins, shards move, and it settles.

use std::fmt;

use codec::{coded_enum, coded_struct};
use thiserror::Error;

use crate::ShardCount;

/// The most copies of a shard in one datacenter.
pub const COPIES_MAX: u8 = 15;

/// Which nodes are primaries in a datacenter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PrimaryMode {
    /// Every node owns every shard, and one is primary of all: any keys can be used together.
    #[default]
    One,
    /// The cluster is sharded: each shard has owners and a primary of its own.
    Spread,
}

/// Which nodes may take part in a write while owners are down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuorumMode {
    /// Only owners count; a write stored by a fallback node counts only at the level `any`.
    #[default]
    Strict,
    /// The next healthy nodes in placement order substitute for owners that are down, and count
    /// towards the level. Reads and writes are then not guaranteed to overlap.
    Sloppy,
}

/// The values of the settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterSettings {
    /// How many shards there are; it never changes.
    pub shard_count: u16,
    /// Copies of each shard in each datacenter of a sharded cluster.
    pub replication: u8,
    /// Whether the cluster is sharded.
    pub primaries: PrimaryMode,
    /// Which nodes count for a write.
    pub quorum: QuorumMode,
}

/// One of the settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// [`ClusterSettings::shard_count`].
    ShardCount,
    /// [`ClusterSettings::replication`].
    Replication,
    /// [`ClusterSettings::primaries`].
    Primaries,
    /// [`ClusterSettings::quorum`].
    Quorum,
}

/// A value that a setting cannot have.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{setting}` is `{value}`, but must be {}", .setting.expected())]
pub struct SettingError {
    /// The setting.
    pub setting: Setting,
    /// The rejected value.
    pub value: String,
}

/// A setting in which a node differs from others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disagreement {
    /// The setting.
    pub setting: Setting,
    /// The node's value.
    pub own: String,
    /// That of the others.
    pub theirs: String,
}

/// The settings of a cluster, with the change that is under way. Of two records, the greater one
/// is kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SettingsRecord {
    /// 0 when the cluster is founded; it grows when a change begins, and when it settles.
    pub revision: u32,
    /// The settings in force.
    pub now: ClusterSettings,
    /// Those that follow once shards have moved; equal to `now` without a change.
    pub next: ClusterSettings,
}

coded_enum!(PrimaryMode { 0 => One, 1 => Spread });
coded_enum!(QuorumMode { 0 => Strict, 1 => Sloppy });
coded_struct!(SettingsRecord { revision, now, next });

impl ClusterSettings {
    /// The defaults.
    pub const DEFAULT: Self = Self {
        shard_count: 64,
        replication: 3,
        primaries: PrimaryMode::One,
        quorum: QuorumMode::Strict,
    };

    /// Sets a value, written as in a configuration file but without quotes.
    ///
    /// # Errors
    /// The value is invalid; nothing was changed.
    pub fn set(&mut self, setting: Setting, value: &str) -> Result<(), SettingError> {
        let invalid = || SettingError { setting, value: value.to_owned() };
        match (setting, value) {
            (Setting::ShardCount, _) => {
                let count = value.parse().ok().and_then(|count| ShardCount::new(count).ok());
                self.shard_count = count.ok_or_else(invalid)?.get();
            }
            (Setting::Replication, _) => {
                let copies = value.parse().ok().filter(|copies| (1..=COPIES_MAX).contains(copies));
                self.replication = copies.ok_or_else(invalid)?;
            }
            (Setting::Primaries, "one") => self.primaries = PrimaryMode::One,
            (Setting::Primaries, "spread") => self.primaries = PrimaryMode::Spread,
            (Setting::Quorum, "strict") => self.quorum = QuorumMode::Strict,
            (Setting::Quorum, "sloppy") => self.quorum = QuorumMode::Sloppy,
            (Setting::Primaries | Setting::Quorum, _) => return Err(invalid()),
        }
        Ok(())
    }

    /// Returns a value, as [`Self::set`] takes it.
    #[must_use]
    pub fn get(&self, setting: Setting) -> String {
        match (setting, self.primaries, self.quorum) {
            (Setting::ShardCount, ..) => self.shard_count.to_string(),
            (Setting::Replication, ..) => self.replication.to_string(),
            (Setting::Primaries, PrimaryMode::One, _) => "one".into(),
            (Setting::Primaries, PrimaryMode::Spread, _) => "spread".into(),
            (Setting::Quorum, _, QuorumMode::Strict) => "strict".into(),
            (Setting::Quorum, _, QuorumMode::Sloppy) => "sloppy".into(),
        }
    }

    /// Returns how many copies of a shard a datacenter keeps, if it has that many members.
    #[must_use]
    pub const fn copies(&self) -> u8 {
        match self.primaries {
            PrimaryMode::One => u8::MAX,
            PrimaryMode::Spread => self.replication,
        }
    }
}

impl Default for ClusterSettings {
    fn default() -> Self {
        Self::DEFAULT
    }
}

impl codec::Coded for ClusterSettings {
    fn put(&self, out: &mut Vec<u8>) {
        ((self.shard_count, u16::from(self.replication)), (self.primaries, self.quorum)).put(out);
    }

    /// The numbers are checked, so that a placement can be computed from whatever decodes.
    fn read(reader: &mut codec::Reader<'_>) -> Result<Self, codec::DecodeError> {
        let ((shard_count, copies), (primaries, quorum)) = <((u16, u16), _)>::read(reader)?;
        let replication = u8::try_from(copies).ok().filter(|it| (1..=COPIES_MAX).contains(it));
        match (replication, ShardCount::new(u32::from(shard_count))) {
            (Some(replication), Ok(_)) => Ok(Self { shard_count, replication, primaries, quorum }),
            _ => Err(codec::DecodeError::Inconsistent("settings")),
        }
    }
}

impl Setting {
    /// Every setting. `replication` comes before `primaries`, whose default follows from it.
    pub const ALL: [Self; 4] = [Self::ShardCount, Self::Replication, Self::Primaries, Self::Quorum];

    /// Finds a setting by its key, ignoring case.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|setting| setting.name().eq_ignore_ascii_case(name))
    }

    /// Returns its key in a configuration file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ShardCount => "shard_count",
            Self::Replication => "replication",
            Self::Primaries => "primaries",
            Self::Quorum => "quorum",
        }
    }

    /// Describes the values that it can have.
    #[must_use]
    pub const fn expected(self) -> &'static str {
        match self {
            Self::ShardCount => "a power of two from 1 to 16384",
            Self::Replication => "from 1 to 15",
            Self::Primaries => "\"one\" or \"spread\"",
            Self::Quorum => "\"strict\" or \"sloppy\"",
        }
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for Disagreement {
    /// Ends where the others are to be named.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` is `{}` at this node, but `{}`", self.setting, self.own, self.theirs)
    }
}

impl SettingsRecord {
    /// The record of a new cluster.
    #[must_use]
    pub const fn founding(settings: ClusterSettings) -> Self {
        Self { revision: 0, now: settings, next: settings }
    }

    /// Returns the record once a change has begun.
    #[must_use]
    pub const fn changing_to(self, next: ClusterSettings) -> Self {
        Self { revision: self.revision.saturating_add(1), now: self.now, next }
    }

    /// Returns the record once the change under way, if any, is complete.
    #[must_use]
    pub fn settled(self) -> Self {
        let revision = self.revision.saturating_add(u32::from(self.is_changing()));
        Self { revision, now: self.next, next: self.next }
    }

    /// Whether a change is under way.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        self.now != self.next
    }

    /// Returns the first of some settings in which `own` has neither the value in force nor the
    /// next one.
    #[must_use]
    pub fn disagreement(&self, own: &ClusterSettings, among: &[Setting]) -> Option<Disagreement> {
        among.iter().find_map(|&setting| {
            let (own, theirs) = (own.get(setting), self.next.get(setting));
            let differs = own != theirs && own != self.now.get(setting);
            differs.then_some(Disagreement { setting, own, theirs })
        })
    }

    /// Returns how another record differs if neither can have come from the other: the two were
    /// founded from different files, and must not be merged.
    #[must_use]
    pub fn conflict_with(&self, theirs: &Self) -> Option<Disagreement> {
        let are_founding = self.revision == 0 && theirs.revision == 0;
        let among: &[Setting] = if are_founding { &Setting::ALL } else { &[Setting::ShardCount] };
        theirs.disagreement(&self.now, among)
    }
}

#[cfg(test)]
mod tests {
    use codec::Coded;

    use super::*;

    const SHARDED: ClusterSettings =
        ClusterSettings { primaries: PrimaryMode::Spread, ..ClusterSettings::DEFAULT };

    #[test]
    fn values_round_trip_and_invalid_ones_are_refused() {
        let mut settings = ClusterSettings::DEFAULT;
        for (setting, value) in Setting::ALL.into_iter().zip(["8", "15", "spread", "sloppy"]) {
            for invalid in ["", "0", "17", "off"] {
                assert!(settings.set(setting, invalid).is_err(), "{setting} {invalid}");
            }
            settings.set(setting, value).unwrap();
            assert_eq!(settings.get(setting), value);
        }
        assert_eq!(settings.to_bytes(), [8, 15, 1, 1]);
        assert_eq!(ClusterSettings::from_bytes(&[8, 15, 1, 1]), Ok(settings));
        for invalid in [[7, 3, 0, 0], [8, 0, 0, 0], [8, 16, 0, 0], [8, 3, 2, 0]] {
            assert!(ClusterSettings::from_bytes(&invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn each_step_of_a_change_takes_precedence_and_both_values_agree_meanwhile() {
        let founded = SettingsRecord::founding(SHARDED);
        let begun = founded.changing_to(ClusterSettings::DEFAULT);
        let settled = begun.settled();
        assert!(founded < begun && begun < settled && settled == settled.settled());
        for own in [SHARDED, ClusterSettings::DEFAULT] {
            assert_eq!(begun.disagreement(&own, &Setting::ALL), None);
        }
        let found = settled.disagreement(&SHARDED, &Setting::ALL).unwrap();
        assert_eq!(found.to_string(), "`primaries` is `spread` at this node, but `one`");
        assert_eq!(founded.conflict_with(&settled), None);
        assert_eq!(founded.conflict_with(&SettingsRecord::default()), Some(found));
    }
}
