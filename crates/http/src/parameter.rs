//! Route parameters: their definitions and their parsers.

use std::str::FromStr;

use api::{Consistency, Level, Lifetime, SealedContext, Staleness};
use causality::Millis;
use cells::Keyspace;
use serde_json::{Value, json};

use crate::problem::{BAD_CONTEXT, BAD_PARAMETER, NO_PRECONDITIONS, NO_SUCH_KEYSPACE, Problem};
use crate::route::RoutedRequest;
use crate::{Method, Session};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Path,
    Query,
    Header,
}

/// A parameter of a route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parameter {
    pub(crate) name: &'static str,
    pub(crate) location: Location,
    pub(crate) about: &'static str,
    pub(crate) schema: fn() -> Value,
}

/// The longest TTL: about thirty thousand years.
const LIFETIME_MS_MAX: u64 = 1_000_000_000_000_000;

pub(crate) const KEYSPACE: Parameter = Parameter {
    name: "keyspace",
    location: Location::Path,
    about: "The keyspace: db0 to db15",
    schema: || json!({ "type": "string", "pattern": "^db([0-9]|1[0-5])$", "example": "db0" }),
};

pub(crate) const KEY: Parameter = Parameter {
    name: "key",
    location: Location::Path,
    about: "The key: any bytes, percent-encoded",
    schema: || json!({ "type": "string", "minLength": 1, "example": "greeting" }),
};

pub(crate) const READ_LEVEL: Parameter = Parameter {
    name: "level",
    location: Location::Query,
    about: "The consistency level of the read; defaults to the keyspace's level",
    schema: || json!({ "enum": level_names(|level| level != Level::Any) }),
};

pub(crate) const WRITE_LEVEL: Parameter = Parameter {
    name: "level",
    location: Location::Query,
    about: "The consistency level: how many replicas must apply the write before the response; \
            defaults to the keyspace's level",
    schema: || json!({ "enum": level_names(|_| true) }),
};

pub(crate) const TTL: Parameter = Parameter {
    name: "ttl",
    location: Location::Query,
    about: "The key's time to live, such as 90s, 1500ms, 15m, 12h or 30d; by default none",
    schema: || json!({ "type": "string", "pattern": "^[0-9]{1,15}(ms|s|m|h|d)$" }),
};

pub(crate) const MAX_STALENESS: Parameter = Parameter {
    name: "max_staleness_ms",
    location: Location::Query,
    about: "The maximum staleness of the response in milliseconds, by the nodes' clocks",
    schema: || json!({ "type": "integer", "minimum": 1, "maximum": STALENESS_MS_MAX }),
};

pub(crate) const SESSION: Parameter = Parameter {
    name: "Starling-Session",
    location: Location::Header,
    about: "The session token from the last response, or `new`; each response returns the next",
    schema: || json!({ "type": "string", "pattern": "^(new|([0-9a-fA-F]{2})+)$" }),
};

pub(crate) const CONTEXT: Parameter = Parameter {
    name: "Starling-Context",
    location: Location::Header,
    about: "The context of the document that was read: exactly its versions are superseded, and \
         later writes are kept",
    schema: || json!({ "type": "string", "pattern": "^([0-9a-fA-F]{2})+$" }),
};

pub(crate) const IDEMPOTENCY_KEY: Parameter = Parameter {
    name: "Idempotency-Key",
    location: Location::Header,
    about: "Identifies the request: a retry within an hour gets the same response and has \
            no effect",
    schema: || json!({ "type": "string", "minLength": 1, "maxLength": IDEMPOTENCY_KEY_SIZE_MAX }),
};

const IDEMPOTENCY_KEY_SIZE_MAX: usize = 255;

/// Reads the `Idempotency-Key` of a POST. Other methods are idempotent without one.
pub(crate) fn idempotency_key(routed: &RoutedRequest<'_>) -> Result<Option<Vec<u8>>, Problem> {
    let raw = routed.request.headers.iter().find(|(name, _)| name == "idempotency-key");
    let Some((_, raw)) = raw.filter(|_| routed.request.method == Method::Post) else {
        return Ok(None);
    };
    if !(1..=IDEMPOTENCY_KEY_SIZE_MAX).contains(&raw.len()) {
        return Err(invalid_value(&IDEMPOTENCY_KEY, raw, "expected 1 to 255 bytes"));
    }
    Ok(Some(raw.clone()))
}

/// Whether the keyspace of a request is linearizable, so that its strings have entity tags.
pub(crate) fn is_linearizable(routed: &RoutedRequest<'_>) -> bool {
    keyspace(routed).is_ok_and(|it| routed.default_consistency.linearizable.get().contains(it))
}

/// Reads the version that a key must have for a write: 0 if it must not exist.
pub(crate) fn precondition(routed: &RoutedRequest<'_>) -> Result<Option<i64>, Problem> {
    let headers = ["if-match", "if-none-match", "if-unmodified-since"];
    let refusal = |why| Problem::new(NO_PRECONDITIONS, why);
    let version = |tag: &str| tag.trim().strip_circumfix('"', '"')?.parse::<u64>().ok();
    match headers.map(|name| routed.request.header(name)) {
        [None, None, None] => Ok(None),
        _ if !is_linearizable(routed) => Err(refusal("the keyspace is not linearizable")),
        [None, Some(tag), None] if tag.trim() == "*" => Ok(Some(0)),
        [Some(tag), None, None] if let Some(version @ 1..) = version(tag) => {
            Ok(Some(i64::try_from(version).unwrap_or(i64::MAX)))
        }
        _ => Err(refusal("expected `If-Match` with one ETag of this key, or `If-None-Match: *`")),
    }
}

/// Reads the causal context of a write. Without one, it supersedes all visible versions.
pub(crate) fn context(routed: &RoutedRequest<'_>) -> Result<Option<SealedContext>, Problem> {
    let Some(raw) = routed.request.header("starling-context") else { return Ok(None) };
    let context = raw.trim().parse();
    context.map(Some).map_err(|error| Problem::new(BAD_CONTEXT, format!("{error}")))
}

/// The longest staleness that can be asked for: a day.
const STALENESS_MS_MAX: u64 = 86_400_000;

/// Reads the staleness bound of a request.
pub(crate) fn staleness(
    routed: &RoutedRequest<'_>,
    defaults: Consistency,
) -> Result<Option<Staleness>, Problem> {
    let Some(raw) = routed.request.query(MAX_STALENESS.name) else { return Ok(defaults.staleness) };
    let is_number = raw.iter().all(u8::is_ascii_digit);
    match parse(raw).filter(|_| is_number) {
        Some(number) if (1..=STALENESS_MS_MAX).contains(&number) => Ok(Some(Staleness(number))),
        _ => Err(invalid_value(&MAX_STALENESS, raw, "expected milliseconds from 1 to a day")),
    }
}

/// Reads the session that a request is made in.
pub(crate) fn session(routed: &RoutedRequest<'_>) -> Result<Option<Session>, Problem> {
    let Some(raw) = routed.request.header("starling-session") else { return Ok(None) };
    match raw.trim() {
        "new" => Ok(Some(Session::New)),
        "" => Err(invalid_value(&SESSION, b"", "expected a token or `new`")),
        token => {
            let token =
                token.parse().map_err(|error| invalid_value(&SESSION, raw.as_bytes(), error));
            Ok(Some(Session::Known(token?)))
        }
    }
}

fn level_names(is_wanted: fn(Level) -> bool) -> Vec<&'static str> {
    Level::all().filter(|level| is_wanted(*level)).map(Level::name).collect()
}

pub(crate) fn parse<T: FromStr>(raw: &[u8]) -> Option<T> {
    std::str::from_utf8(raw).ok()?.parse().ok()
}

pub(crate) fn invalid_value(
    parameter: &Parameter,
    raw: &[u8],
    takes: impl std::fmt::Display,
) -> Problem {
    let shown: String = String::from_utf8_lossy(raw).chars().take(40).collect();
    Problem::new(BAD_PARAMETER, format!("`{}` is `{shown}`: {takes}", parameter.name))
        .with(|it| it.parameter = Some(parameter.name.into()))
}

/// Reads a parameter of the query, if it is there. `takes` says what is wrong if `read` fails.
pub(crate) fn optional<T>(
    routed: &RoutedRequest<'_>,
    parameter: &Parameter,
    takes: &str,
    read: fn(&[u8]) -> Option<T>,
) -> Result<Option<T>, Problem> {
    let raw = routed.request.query(parameter.name);
    raw.map(|raw| read(raw).ok_or_else(|| invalid_value(parameter, raw, takes))).transpose()
}

/// Reads the keyspace, which is the first path parameter.
pub(crate) fn keyspace(routed: &RoutedRequest<'_>) -> Result<Keyspace, Problem> {
    let keyspace = api::parse_keyspace(routed.value(0));
    keyspace.ok_or_else(|| Problem::new(NO_SUCH_KEYSPACE, "the path has no valid keyspace"))
}

/// Reads the level of a read.
pub(crate) fn read_level(
    routed: &RoutedRequest<'_>,
    defaults: Consistency,
) -> Result<Level, Problem> {
    match level(routed, &READ_LEVEL)?.unwrap_or(defaults.read) {
        Level::Any => Err(invalid_value(&READ_LEVEL, b"any", "this level is for writes only")),
        level => Ok(level),
    }
}

/// Reads the level of a write.
pub(crate) fn write_level(
    routed: &RoutedRequest<'_>,
    defaults: Consistency,
) -> Result<Level, Problem> {
    Ok(level(routed, &WRITE_LEVEL)?.unwrap_or(defaults.write))
}

fn level(routed: &RoutedRequest<'_>, which: &Parameter) -> Result<Option<Level>, Problem> {
    let Some(raw) = routed.request.query(which.name) else { return Ok(None) };
    let text = String::from_utf8_lossy(raw);
    text.parse().map(Some).map_err(|error| invalid_value(which, raw, error))
}

pub(crate) const START: Parameter = Parameter {
    name: "start",
    location: Location::Query,
    about: "The first index; negative ones count from the end",
    schema: || json!({ "type": "integer", "format": "int64", "default": 0 }),
};

pub(crate) const STOP: Parameter = Parameter {
    name: "stop",
    location: Location::Query,
    about: "The last index; negative ones count from the end",
    schema: || json!({ "type": "integer", "format": "int64", "default": -1 }),
};

/// Reads the first and the last index.
pub(crate) fn indexes(routed: &RoutedRequest<'_>) -> Result<(i64, i64), Problem> {
    let read = |which: &Parameter, otherwise| {
        let Some(raw) = routed.request.query(which.name) else { return Ok(otherwise) };
        parse(raw).ok_or_else(|| invalid_value(which, raw, "expected a whole number"))
    };
    Ok((read(&START, 0)?, read(&STOP, -1)?))
}

/// Reads a key's time to live.
pub(crate) fn lifetime(routed: &RoutedRequest<'_>) -> Result<Lifetime, Problem> {
    let Some(raw) = routed.request.query(TTL.name) else { return Ok(Lifetime::Forever) };
    let span = parse_span(raw)
        .ok_or_else(|| invalid_value(&TTL, raw, "expected a number and ms, s, m, h or d"))?;
    Ok(Lifetime::Until(Millis(routed.now.0.saturating_add(span))))
}

/// Reads a span like `90s`, in milliseconds.
fn parse_span(raw: &[u8]) -> Option<u64> {
    let digits = raw.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let factor = match &raw[digits..] {
        b"ms" => 1,
        b"s" => 1000,
        b"m" => 60_000,
        b"h" => 3_600_000,
        b"d" => 86_400_000,
        _ => return None,
    };
    let number: u64 = parse(&raw[..digits])?;
    let span = number.checked_mul(factor)?;
    (span > 0 && span <= LIFETIME_MS_MAX).then_some(span)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_a_unit_and_a_limit() {
        for (text, expected) in [("90s", 90_000), ("1ms", 1), ("2h", 7_200_000), ("1d", 86_400_000)]
        {
            assert_eq!(parse_span(text.as_bytes()), Some(expected), "{text}");
        }
        for text in ["", "s", "90", "-1s", "+1s", "0s", "1w", "99999999999999999999s", "1000000d0"]
        {
            assert_eq!(parse_span(text.as_bytes()), None, "{text}");
        }
        assert_eq!(parse_span(b"999999999999999d"), None);
    }
}
