//! The kinds of request, and their weights in a workload.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// One kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Action {
    /// `GET` of a key.
    Get,
    /// `SET` of a key.
    Set,
    /// `SET` of a new key.
    Insert,
    /// A read-modify-write: `GET`, then `SET`, measured as one request.
    Modify,
    /// A range scan of an index, which is a sorted set.
    Scan,
    /// `ZADD` of a new entry to the index that `Scan` reads.
    Index,
    /// `INCR` of a counter.
    Incr,
    /// `HSET` of a field of one of a few hashes.
    Hset,
    /// `SADD` to one of a few sets.
    Sadd,
    /// `ZADD` to one of a few sorted sets.
    Zadd,
    /// `LPUSH` to one of a few lists.
    Lpush,
    /// `BOUNDED.ADD` of more units than a run can take.
    Stock,
    /// `BOUNDED.TAKE` of one unit.
    Take,
}

/// A workload: the kinds of request and their weights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mix {
    parts: Vec<(Action, u32)>,
}

/// An invalid mix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "'{0}' is not a mix; mixes are ycsb-a to ycsb-f, one of get, set, insert, modify, scan, index, \
     incr, hset, sadd, zadd, lpush, stock, take, or several with their shares, as in \
     get:80,set:20"
)]
pub struct MixError(String);

impl Action {
    const ALL: [Self; 13] = [
        Self::Get,
        Self::Set,
        Self::Insert,
        Self::Modify,
        Self::Scan,
        Self::Index,
        Self::Incr,
        Self::Hset,
        Self::Sadd,
        Self::Zadd,
        Self::Lpush,
        Self::Stock,
        Self::Take,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Set => "set",
            Self::Insert => "insert",
            Self::Modify => "modify",
            Self::Scan => "scan",
            Self::Index => "index",
            Self::Incr => "incr",
            Self::Hset => "hset",
            Self::Sadd => "sadd",
            Self::Zadd => "zadd",
            Self::Lpush => "lpush",
            Self::Stock => "stock",
            Self::Take => "take",
        }
    }
}

impl Mix {
    /// Draws a kind of request.
    pub(crate) fn draw(&self, rng: &mut fastrand::Rng) -> Action {
        let all: u32 = self.parts.iter().map(|(_, share)| share).sum();
        let mut at = rng.u32(..all);
        for (action, share) in &self.parts {
            if at < *share {
                return *action;
            }
            at -= share;
        }
        unreachable!("the draw is below the sum of all shares")
    }

    /// The writes that each key needs before the run, so that reads find it.
    pub(crate) fn preload(&self) -> Vec<Action> {
        let has = |wanted| self.parts.iter().any(|(action, _)| *action == wanted);
        let set = (has(Action::Get) || has(Action::Modify)).then_some(Action::Set);
        let index = has(Action::Scan).then_some(Action::Index);
        [set, index, has(Action::Take).then_some(Action::Stock)].into_iter().flatten().collect()
    }
}

impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (action, share)) in self.parts.iter().enumerate() {
            let comma = if at == 0 { "" } else { "," };
            write!(f, "{comma}{}:{share}", action.name())?;
        }
        Ok(())
    }
}

impl FromStr for Mix {
    type Err = MixError;

    fn from_str(text: &str) -> Result<Self, MixError> {
        let parts = match text {
            "ycsb-a" => vec![(Action::Get, 50), (Action::Set, 50)],
            "ycsb-b" => vec![(Action::Get, 95), (Action::Set, 5)],
            "ycsb-c" => vec![(Action::Get, 100)],
            "ycsb-d" => vec![(Action::Get, 95), (Action::Insert, 5)],
            "ycsb-e" => vec![(Action::Scan, 95), (Action::Index, 5)],
            "ycsb-f" => vec![(Action::Get, 50), (Action::Modify, 50)],
            _ => text.split(',').map(|part| parse_part(text, part)).collect::<Result<_, _>>()?,
        };
        if parts.iter().all(|(_, share)| *share == 0) {
            return Err(MixError(text.into()));
        }
        Ok(Self { parts })
    }
}

fn parse_part(text: &str, part: &str) -> Result<(Action, u32), MixError> {
    let (name, share) = part.split_once(':').unwrap_or((part, "1"));
    let action = Action::ALL.into_iter().find(|action| action.name() == name);
    let share = share.parse().ok().filter(|share| *share <= 1_000_000);
    action.zip(share).ok_or_else(|| MixError(text.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mixes_parse_and_display() {
        assert_eq!("get:80,set:20".parse::<Mix>().unwrap().to_string(), "get:80,set:20");
        assert_eq!("incr".parse::<Mix>().unwrap().to_string(), "incr:1");
        assert_eq!("ycsb-b".parse::<Mix>().unwrap().to_string(), "get:95,set:5");
        for wrong in ["", "got", "get:-1", "get:0", "get:1,,set:1", "get:99999999"] {
            let error = wrong.parse::<Mix>().unwrap_err();
            assert!(error.to_string().contains("ycsb-a"), "{wrong}");
        }
    }

    #[test]
    fn operations_follow_their_shares() {
        let mix: Mix = "get:3,set:1".parse().unwrap();
        let mut rng = fastrand::Rng::with_seed(3);
        let gets = (0..10_000).filter(|_| mix.draw(&mut rng) == Action::Get).count();
        assert!((7_300..7_700).contains(&gets), "{gets}");
    }
}
