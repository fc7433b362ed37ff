//! The classes in which requests are measured, and how a request can end.

use api::Level;

use crate::command::Group;

/// The levels, and none.
const LEVELS_COUNT: usize = Level::All as usize + 2;

/// A family of commands, and the level at which they ran.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestClass {
    /// `None` for HTTP.
    pub(crate) group: Option<Group>,
    pub(crate) level: Option<Level>,
}

/// How a request has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Without an error.
    Done,
    /// With an error that is the client's: a wrong type, a missing permission.
    Failed,
    /// With an error that is the cluster's: too few replicas, no space, no primary.
    Refused,
}

impl RequestClass {
    /// How many classes there are.
    pub const COUNT: usize = (Group::Starling as usize + 2) * LEVELS_COUNT;

    /// The class of requests for data over HTTP.
    #[must_use]
    pub const fn http(level: Level) -> Self {
        Self { group: None, level: Some(level) }
    }

    /// A number below [`Self::COUNT`] that no other class has.
    #[must_use]
    #[inline]
    pub fn index(self) -> usize {
        self.group.map_or(Group::Starling as usize + 1, |group| group as usize) * LEVELS_COUNT
            + self.level.map_or(LEVELS_COUNT - 1, |level| level as usize)
    }

    /// The name of the family.
    #[must_use]
    pub fn family(self) -> &'static str {
        self.group.map_or("http", Group::name)
    }

    /// `None` for commands that touch no data.
    #[must_use]
    pub const fn level(self) -> Option<Level> {
        self.level
    }
}

impl Ending {
    /// Classifies an error reply by its code.
    #[cold]
    pub(crate) fn of_error(reply: &[u8]) -> Self {
        const REFUSALS: [&[u8]; 7] = [
            b"-NOREPLICAS ",
            b"-TRYAGAIN ",
            b"-OOM ",
            b"-BUSY ",
            b"-INDOUBT ",
            b"-MASTERDOWN ",
            b"-LOADING ",
        ];
        if REFUSALS.iter().any(|code| reply.starts_with(code)) {
            Self::Refused
        } else {
            Self::Failed
        }
    }
}
