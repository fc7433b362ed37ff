//! Redis's configuration parameters, for `CONFIG GET` and `CONFIG SET`.
//!
//! Each is one line of `settings.txt`: name, kind, default. Values are validated as in Redis and
//! stored in the form that Redis shows. A parameter that has no effect here cannot be changed,
//! unless it only tunes Redis's insides; `docs/redis/server.md` lists both kinds.

use std::sync::LazyLock;

use api::{CacheSettings, EvictionPolicy};
use sorted::VecMap;

use super::events::EventClasses;
use crate::reply::integer;

/// The cap on `maxmemory-samples`.
const SAMPLES_MAX: u8 = 64;

/// The parameters, one per line.
const TEXT: &str = include_str!("../settings.txt");

/// The parameters that have an effect at the node that is asked.
const OF_NODE: [&str; 7] = [
    "acllog-max-len",
    "latency-monitor-threshold",
    "maxclients",
    "replica-serve-stale-data",
    "slowlog-log-slower-than",
    "slowlog-max-len",
    "tracking-table-max-keys",
];

/// How the names begin of those that promise a client nothing, whatever their values.
const TUNING: [&str; 12] = [
    "active",
    "aof-",
    "auto-aof-",
    "dynamic-hz",
    "hll-sparse-",
    "hz",
    "jemalloc-",
    "lazyfree-",
    "list-compress-",
    "maxmemory-eviction-",
    "rdb",
    "sanitize-",
];

/// What takes the place of others, by how their names begin.
const REPLACED: [(&str, &str); 9] = [
    ("append", "the setting `flush`"),
    ("client-", "the setting `client_memory_max`"),
    ("loglevel", "the setting `log_level`"),
    ("maxmemory-clients", "the setting `all_clients_memory_max`"),
    ("min-replicas-", "`starling keyspace --write LEVEL`"),
    ("protected-mode", "the setting `auth`"),
    ("proto-max-", "the setting `request_size_max`"),
    ("save", "`starling backup`"),
    ("tls-", "the settings `tls_*`"),
];

static TABLE: LazyLock<VecMap<&'static str, Setting>> = LazyLock::new(|| {
    let all = TEXT.lines().map(|line| {
        let mut parts = line.splitn(3, ' ');
        let mut part = || parts.next().unwrap_or_default();
        let (name, kind, default) = (part(), part(), part());
        (name, Setting { kind: Kind::parse(kind), default })
    });
    all.collect()
});

#[derive(Debug)]
struct Setting {
    kind: Kind,
    default: &'static str,
}

/// What values a parameter takes.
#[derive(Debug)]
enum Kind {
    Fixed,
    /// The default user's password. It is cluster-wide, so `CONFIG SET` refuses it.
    Password,
    YesNo,
    Text,
    Memory,
    /// Keyspace event classes.
    Events,
    Integer(i64, i64),
    One(Vec<&'static str>),
    /// An alias of another parameter.
    Alias(&'static str),
}

/// Why a parameter could not be set.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SetError {
    /// There is no such parameter.
    Unknown,
    /// The value is invalid; holds Redis's error text.
    Refused(String),
}

/// The values that differ from the defaults.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    changed: VecMap<&'static str, String>,
}

impl Kind {
    fn parse(text: &'static str) -> Self {
        let (kind, rest) = text.split_once(':').unwrap_or((text, ""));
        match kind {
            "fixed" => Self::Fixed,
            "password" => Self::Password,
            "yesno" => Self::YesNo,
            "memory" => Self::Memory,
            "events" => Self::Events,
            "one" => Self::One(rest.split(',').collect()),
            "same" => Self::Alias(rest),
            "int" => {
                let bounds = rest
                    .split_once(':')
                    .and_then(|(least, most)| Some((least.parse().ok()?, most.parse().ok()?)));
                let (least, most) = bounds.expect("the table of settings is checked by a test");
                Self::Integer(least, most)
            }
            _ => Self::Text,
        }
    }

    /// Validates and normalizes a value.
    fn validate(&self, value: &str) -> Result<String, String> {
        match self {
            Self::Fixed | Self::Alias(_) => Err("can't set immutable config".to_owned()),
            Self::Password => {
                Err("users belong to the cluster: use ACL SETUSER default".to_owned())
            }
            Self::Text => Ok(value.to_owned()),
            Self::YesNo => {
                let lower = value.to_ascii_lowercase();
                let is_one = ["yes", "no"].contains(&lower.as_str());
                is_one.then_some(lower).ok_or("argument must be 'yes' or 'no'".to_owned())
            }
            Self::Memory => {
                let bytes = parse_memory(value).ok_or("argument must be a memory value")?;
                Ok(bytes.to_string())
            }
            Self::Events => {
                let text = "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.";
                EventClasses::parse(value).map(EventClasses::show).ok_or(text.to_owned())
            }
            Self::Integer(least, most) => {
                let number: i64 =
                    value.parse().map_err(|_| "argument couldn't be parsed into an integer")?;
                if (*least..=*most).contains(&number) {
                    return Ok(number.to_string());
                }
                Err(format!("argument must be between {least} and {most} inclusive"))
            }
            Self::One(words) => {
                let lower = value.to_ascii_lowercase();
                let known = words.iter().find(|word| **word == lower);
                let refusal =
                    || format!("argument(s) must be one of the following: {}", words.join(", "));
                known.map(|word| (*word).to_owned()).ok_or_else(refusal)
            }
        }
    }
}

impl Settings {
    /// Returns the names of all parameters, in order.
    pub(crate) fn names() -> impl Iterator<Item = &'static str> {
        TABLE.keys().copied()
    }

    /// Validates a value; returns the canonical name and the normalized value.
    pub(crate) fn check(name: &str, value: &str) -> Result<(&'static str, String), SetError> {
        let (name, setting) = resolve(name).ok_or(SetError::Unknown)?;
        Ok((name, setting.kind.validate(value).map_err(SetError::Refused)?))
    }

    /// Refuses to change a parameter, by its own name, that would not mean what it does in Redis.
    pub(crate) fn check_effect(name: &str) -> Result<(), String> {
        if is_cluster_parameter(name) || OF_NODE.contains(&name) || is_tuning_parameter(name) {
            return Ok(());
        }
        let other = REPLACED.iter().find(|(start, _)| name.starts_with(start));
        let hint = other.map(|(_, other)| format!(": use {other}")).unwrap_or_default();
        Err(format!("it would have no effect in Starling{hint}"))
    }

    /// Stores the result of [`Settings::check`].
    pub(crate) fn keep(&mut self, (name, value): (&'static str, String)) {
        self.changed.insert(name, value);
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let (name, setting) = resolve(name)?;
        Some(self.changed.get(name).map_or(setting.default, String::as_str))
    }

    pub(super) fn cache(&self) -> CacheSettings {
        let number = |name| self.number(name).unsigned_abs();
        let small = |name| u32::try_from(number(name)).unwrap_or(u32::MAX);
        let policy = self.get("maxmemory-policy").and_then(|policy| policy.split_once('-'));
        CacheSettings {
            bytes_max: Some(number("maxmemory")).filter(|bytes| *bytes > 0),
            policy: policy.map(|(_, order)| match order {
                "lru" => EvictionPolicy::Lru,
                "lfu" => EvictionPolicy::Lfu {
                    log_factor: small("lfu-log-factor"),
                    decay_minutes: small("lfu-decay-time"),
                },
                "ttl" => EvictionPolicy::Ttl,
                _ => EvictionPolicy::Random,
            }),
            is_volatile: policy.is_some_and(|(keys, _)| keys == "volatile"),
            samples_count: number("maxmemory-samples")
                .try_into()
                .unwrap_or(u8::MAX)
                .min(SAMPLES_MAX),
        }
    }

    /// Returns a numeric parameter, saturating. Panics for any other name.
    pub(crate) fn number(&self, name: &'static str) -> i64 {
        let value = self.get(name).and_then(|value| value.parse::<i128>().ok());
        integer(value.expect("the parameter is in the table, and a number"))
    }
}

/// Returns whether `CONFIG SET` knows a name.
#[must_use]
pub fn is_parameter(name: &str) -> bool {
    !matches!(Settings::check(name, ""), Err(SetError::Unknown))
}

/// Returns a parameter's own name, and the value as Redis shows it.
///
/// # Errors
/// The parameter is unknown or cannot be set, or the value is invalid. The message matches Redis.
pub fn check_parameter(name: &str, value: &str) -> Result<(&'static str, String), String> {
    let checked = Settings::check(name, value).map_err(|error| match error {
        SetError::Unknown => "unknown parameter".to_owned(),
        SetError::Refused(why) => why,
    })?;
    Settings::check_effect(checked.0)?;
    Ok(checked)
}

/// Returns whether a parameter, by its own name, only tunes Redis's insides: it is kept and shown,
/// and has no effect.
#[must_use]
pub fn is_tuning_parameter(name: &str) -> bool {
    TUNING.iter().any(|start| name.starts_with(start))
}

/// Returns whether a parameter, by its own name, holds for the whole cluster: those that decide
/// what becomes of keys and idle clients, at whichever node that happens.
#[must_use]
pub fn is_cluster_parameter(name: &str) -> bool {
    name.contains("-max-listpack-")
        || matches!(
            name,
            "notify-keyspace-events"
                | "maxmemory"
                | "maxmemory-policy"
                | "maxmemory-samples"
                | "lfu-log-factor"
                | "lfu-decay-time"
                | "busy-reply-threshold"
                | "timeout"
                | "redis-mode"
                | "sentinel-names"
                | "set-max-intset-entries"
                | "stream-node-max-entries"
        )
}

/// Finds a parameter by any of its names, ignoring case.
fn resolve(name: &str) -> Option<(&'static str, &'static Setting)> {
    let lower = name.to_ascii_lowercase();
    let (name, setting) = TABLE.get_key_value(lower.as_str())?;
    match setting.kind {
        Kind::Alias(other) => TABLE.get_key_value(other).map(|(name, setting)| (*name, setting)),
        _ => Some((name, setting)),
    }
}

/// Parses a number of bytes with its unit.
#[must_use]
pub fn parse_memory(text: &str) -> Option<u64> {
    let lower = text.to_ascii_lowercase();
    let at = lower.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(lower.len());
    let (digits, unit) = lower.split_at(at);
    let factor = match unit {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_consistent() {
        assert!(TABLE.len() > 150);
        for (name, setting) in TABLE.iter() {
            match &setting.kind {
                Kind::Alias(other) => assert!(TABLE.contains_key(other), "{name}"),
                Kind::Fixed | Kind::Password => {}
                kind => {
                    assert_eq!(
                        kind.validate(setting.default),
                        Ok(setting.default.to_owned()),
                        "{name}"
                    );
                }
            }
        }
    }

    #[test]
    fn values_are_checked_and_shown_as_redis_does() {
        let check = |name: &str, value: &str| Settings::check(name, value);
        assert_eq!(check("maxmemory", "10Kb"), Ok(("maxmemory", "10240".to_owned())));
        let alias = check("HASH-max-ziplist-entries", "7");
        assert_eq!(alias, Ok(("hash-max-listpack-entries", "7".to_owned())));
        assert_eq!(check("activedefrag", "YES"), Ok(("activedefrag", "yes".to_owned())));
        assert_eq!(check("nope", "1"), Err(SetError::Unknown));
        for (name, odd) in [
            ("databases", "3"),
            ("timeout", "-1"),
            ("timeout", "x"),
            ("maxmemory", "1zb"),
            ("maxmemory", ""),
            ("loglevel", "loud"),
            ("appendonly", "maybe"),
        ] {
            assert!(matches!(check(name, odd), Err(SetError::Refused(_))), "{name} {odd}");
        }
    }

    #[test]
    fn aliases_share_a_value() {
        let mut settings = Settings::default();
        assert_eq!(settings.get("zset-max-ziplist-entries"), Some("128"));
        let checked = Settings::check("zset-max-ziplist-entries", "5");
        settings.keep(checked.expect("a number"));
        assert_eq!(settings.get("zset-max-listpack-entries"), Some("5"));
        assert_eq!(settings.number("zset-max-listpack-entries"), 5);
    }
}
