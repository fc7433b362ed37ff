//! The four formats of expiry times: seconds or milliseconds, relative or absolute.

use api::Lifetime;
use causality::Millis;

use crate::args::{keyword, parse_integer};
use crate::clock::Now;
use crate::refusal::Refusal;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Seconds,
    Millis,
}

/// What a time argument is relative to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Basis {
    Now,
    /// The Unix epoch.
    Epoch,
}

/// The format of a time in an argument or reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeFormat {
    pub(crate) unit: Unit,
    pub(crate) basis: Basis,
}

impl TimeFormat {
    /// `EX`, `EXPIRE`, `TTL`.
    pub(crate) const SECONDS: Self = Self { unit: Unit::Seconds, basis: Basis::Now };
    /// `PX`, `PEXPIRE`, `PTTL`.
    pub(crate) const MILLIS: Self = Self { unit: Unit::Millis, basis: Basis::Now };
    /// `EXAT`, `EXPIREAT`, `EXPIRETIME`.
    pub(crate) const UNIX_SECONDS: Self = Self { unit: Unit::Seconds, basis: Basis::Epoch };
    /// `PXAT`, `PEXPIREAT`, `PEXPIRETIME`.
    pub(crate) const UNIX_MILLIS: Self = Self { unit: Unit::Millis, basis: Basis::Epoch };

    /// Returns the format that an option such as `EX` names.
    pub(crate) fn named(word: &[u8]) -> Option<Self> {
        let forms = [
            ("ex", Self::SECONDS),
            ("px", Self::MILLIS),
            ("exat", Self::UNIX_SECONDS),
            ("pxat", Self::UNIX_MILLIS),
        ];
        keyword(word, &forms)
    }

    /// Returns the origin in cluster time.
    const fn base(self, now: Now) -> i64 {
        match self.basis {
            Basis::Now => now.time.0.cast_signed(),
            Basis::Epoch => now.time.0.cast_signed() - now.date.0.cast_signed(),
        }
    }

    /// Converts an argument to cluster time. Times before the epoch become 0.
    pub(crate) fn to_cluster_time(self, amount: i64, now: Now) -> Result<Millis, Refusal> {
        let millis = match self.unit {
            Unit::Seconds => amount.checked_mul(1000),
            Unit::Millis => Some(amount),
        };
        let moment = millis.and_then(|millis| millis.checked_add(self.base(now)));
        let moment = moment.ok_or(Refusal::InvalidExpire)?;
        Ok(Millis(u64::try_from(moment).unwrap_or(0)))
    }

    /// Converts an argument to an expiry. A time that has come becomes 0, so that it has also come
    /// for a primary whose clock is behind this node's.
    pub(crate) fn to_expiry(self, amount: i64, now: Now) -> Result<Millis, Refusal> {
        self.to_cluster_time(amount, now).map(|at| if at > now.time { at } else { Millis(0) })
    }

    /// Parses an expiry that must be positive, as in `SET`.
    pub(crate) fn parse_lifetime(self, amount: &[u8], now: Now) -> Result<Lifetime, Refusal> {
        match parse_integer(amount)? {
            ..=0 => Err(Refusal::InvalidExpire),
            amount => self.to_expiry(amount, now).map(Lifetime::Until),
        }
    }

    /// Converts cluster time for a reply. Seconds are rounded, and negative results become 0.
    pub(crate) fn to_reply(self, moment: Millis, now: Now) -> i64 {
        let moment = i64::try_from(moment.0).unwrap_or(i64::MAX);
        let millis = moment.saturating_sub(self.base(now)).max(0);
        match self.unit {
            Unit::Seconds => millis.saturating_add(500) / 1000,
            Unit::Millis => millis,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: Millis = Millis(1_700_000_000_000);
    const NOW: Now = Now::at(TIME);

    #[test]
    fn expiry_times_and_arguments_round_trip() {
        for form in [
            TimeFormat::SECONDS,
            TimeFormat::MILLIS,
            TimeFormat::UNIX_SECONDS,
            TimeFormat::UNIX_MILLIS,
        ] {
            for amount in [1, 7, 2_000_000_000] {
                let moment = form.to_cluster_time(amount, NOW).unwrap();
                let reply = form.to_reply(moment, NOW);
                assert_eq!(reply, amount, "{form:?}");
            }
        }
        assert_eq!(TimeFormat::SECONDS.to_cluster_time(3, NOW), Ok(TIME.plus(3000)));
        assert_eq!(TimeFormat::SECONDS.to_reply(TIME.plus(1499), NOW), 1);
        assert_eq!(TimeFormat::SECONDS.to_reply(TIME.plus(1500), NOW), 2);
        assert_eq!(TimeFormat::MILLIS.to_reply(TIME.minus(1), NOW), 0);
    }

    #[test]
    fn an_expiry_that_has_come_is_past_on_every_clock() {
        assert_eq!(TimeFormat::SECONDS.to_expiry(0, NOW), Ok(Millis(0)));
        assert_eq!(TimeFormat::MILLIS.to_expiry(-1, NOW), Ok(Millis(0)));
        assert_eq!(TimeFormat::UNIX_SECONDS.to_expiry(1_700_000_000, NOW), Ok(Millis(0)));
        assert_eq!(TimeFormat::MILLIS.to_expiry(1, NOW), Ok(TIME.plus(1)));
    }

    #[test]
    fn a_date_means_the_same_moment_after_most_clocks_were_set() {
        let ahead_ms = 3_600_000;
        let now = Now { date: TIME.plus(ahead_ms), ..NOW };
        let in_ten_seconds = TIME.plus(ahead_ms + 10_000);
        let amount = i64::try_from(in_ten_seconds.0).unwrap();
        let moment = TimeFormat::UNIX_MILLIS.to_cluster_time(amount, now).unwrap();
        assert_eq!(moment, TIME.plus(10_000));
        assert_eq!(TimeFormat::UNIX_MILLIS.to_reply(moment, now), amount);
        assert_eq!(TimeFormat::SECONDS.to_reply(moment, now), 10);
    }

    #[test]
    fn out_of_range_times_are_rejected() {
        let refused = Err(Refusal::InvalidExpire);
        assert_eq!(TimeFormat::SECONDS.to_cluster_time(i64::MAX / 1000 + 1, NOW), refused);
        assert_eq!(TimeFormat::SECONDS.to_cluster_time(i64::MIN / 1000 - 1, NOW), refused);
        assert_eq!(TimeFormat::MILLIS.to_cluster_time(i64::MAX, NOW), refused);
        assert_eq!(TimeFormat::UNIX_MILLIS.parse_lifetime(b"0", NOW), Err(Refusal::InvalidExpire));
        assert_eq!(
            TimeFormat::UNIX_MILLIS.to_cluster_time(i64::MAX, NOW),
            Ok(Millis(i64::MAX as u64))
        );
        assert_eq!(TimeFormat::UNIX_SECONDS.to_cluster_time(-1, NOW), Ok(Millis(0)));
    }
}
