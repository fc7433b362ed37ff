//! The keys of a keyspace, page by page, and a summary of one key.

use api::{Call, Level, Operation, Position};
use cells::Keyspace;
use serde_json::json;

use super::data;
use crate::parameter::{self, KEY, KEYSPACE, Location, Parameter, READ_LEVEL, optional, parse};
use crate::problem::{
    BAD_PARAMETER, BUSY, NO_OWNER, NO_SUCH_KEY, NO_SUCH_KEYSPACE, NOT_ENOUGH_REPLICAS, NOT_READY,
    Problem, TOO_STALE, UNANSWERED,
};
use crate::request::Method;
use crate::route::{ResponseSpec, Route, RoutedRequest, document};
use crate::{Query, Step};

/// The most keys per page.
const LIMIT_MAX: u32 = 10_000;
const LIMIT: u32 = 1_000;
/// The most elements in a summary.
const SHOWN_MAX: u16 = 100;

const CURSOR: Parameter = Parameter {
    name: "cursor",
    location: Location::Query,
    about: "The cursor: `next` of the previous page; omit it for the first page",
    schema: || json!({ "type": "string", "pattern": "^[0-9a-f]{1,4}-[0-9a-f]{1,12}$" }),
};

const PAGE_LIMIT: Parameter = Parameter {
    name: "limit",
    location: Location::Query,
    about: "How many keys are scanned; approximate, as keys at one position stay together",
    schema: || json!({ "type": "integer", "minimum": 1, "maximum": LIMIT_MAX, "default": LIMIT }),
};

pub(super) const MATCH: Parameter = Parameter {
    name: "match",
    location: Location::Query,
    about: "A pattern as for SCAN; of the scanned keys only those that match are returned",
    schema: || json!({ "type": "string", "example": "cart:*" }),
};

const ELEMENTS: Parameter = Parameter {
    name: "elements",
    location: Location::Query,
    about: "How many elements of the content are shown",
    schema: || json!({ "type": "integer", "minimum": 0, "maximum": SHOWN_MAX, "default": 0 }),
};

const GET_KEYS: Route = Route {
    method: Method::Get,
    path: "/v1/keyspaces/{keyspace}/keys",
    id: "getKeys",
    tag: "Data",
    is_public: false,
    summary: "Scan the keys of a keyspace, in an arbitrary but stable order",
    parameters: &[KEYSPACE, CURSOR, PAGE_LIMIT, MATCH, READ_LEVEL],
    body: None,
    answers: &[ResponseSpec { status: 200, about: "A page of keys", media: &[document("Keys")] }],
    problems: &[
        BAD_PARAMETER,
        NO_SUCH_KEYSPACE,
        BUSY,
        NOT_ENOUGH_REPLICAS,
        NO_OWNER,
        NOT_READY,
        TOO_STALE,
        UNANSWERED,
    ],
    run: scan,
};

pub(crate) const ROUTES: &[Route] = &[
    GET_KEYS,
    Route {
        path: "/v1/keyspaces/{keyspace}/keys/{key}/summary",
        id: "getSummary",
        summary: "Read the type, the length, the expiry and the first elements of any key",
        parameters: &[KEYSPACE, KEY, ELEMENTS, READ_LEVEL],
        answers: &[ResponseSpec { status: 200, about: "The key", media: &[document("Summary")] }],
        problems: &[
            NO_SUCH_KEY,
            BAD_PARAMETER,
            NO_SUCH_KEYSPACE,
            BUSY,
            NOT_ENOUGH_REPLICAS,
            NO_OWNER,
            TOO_STALE,
            UNANSWERED,
        ],
        run: summary,
        ..GET_KEYS
    },
];

/// A request for a page of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyScan {
    /// The keyspace to scan.
    pub keyspace: Keyspace,
    /// The read level for each shard.
    pub level: Level,
    /// The shard and the position to begin at.
    pub from: (u16, Position),
    /// How many keys to scan.
    pub limit: u32,
    /// The glob pattern that returned keys match.
    pub pattern: Option<Vec<u8>>,
}

/// A request for the summary of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySummary {
    /// Reads the key's type, on which the further calls depend.
    pub call: Box<Call>,
    /// How many elements to show.
    pub elements_count: u16,
}

fn scan(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let keyspace = parameter::keyspace(routed)?;
    let level = parameter::read_level(routed, routed.default_consistency.of(keyspace))?;
    let from = optional(routed, &CURSOR, "invalid cursor", parse_cursor)?;
    let from = from.unwrap_or((0, Position::START));
    let limit = optional(routed, &PAGE_LIMIT, "expected a number from 1 to 10000", |raw| {
        parse(raw).filter(|number| (1..=LIMIT_MAX).contains(number))
    })?;
    let limit = limit.unwrap_or(LIMIT);
    let pattern = routed.request.query(MATCH.name).map(<[u8]>::to_vec);
    Ok(Step::Query(Query::Keys(KeyScan { keyspace, level, from, limit, pattern })))
}

fn summary(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let elements_count = optional(routed, &ELEMENTS, "expected a number from 0 to 100", |raw| {
        parse(raw).filter(|count| *count <= SHOWN_MAX)
    })?;
    let elements_count = elements_count.unwrap_or(0);
    let call = Box::new(data::call(routed, Operation::Type)?);
    Ok(Step::Query(Query::Summary(KeySummary { call, elements_count })))
}

/// Encodes a scan position as a cursor.
#[must_use]
pub fn cursor((shard, position): (u16, Position)) -> String {
    format!("{shard:x}-{:x}", position.number())
}

/// Reads what [`cursor`] wrote.
fn parse_cursor(raw: &[u8]) -> Option<(u16, Position)> {
    let (shard, position) = std::str::from_utf8(raw).ok()?.split_once('-')?;
    let number = u64::from_str_radix(position, 16).ok()?;
    Some((u16::from_str_radix(shard, 16).ok()?, Position::new(number)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_round_trip_and_invalid_ones_are_rejected() {
        for place_of in [(0, 0), (16_383, 1), (9, (1 << 48) - 1)] {
            let at = (place_of.0, Position::new(place_of.1).unwrap());
            assert_eq!(parse_cursor(cursor(at).as_bytes()), Some(at));
        }
        for invalid in ["", "-", "0", "1-", "g-0", "10000-0", "0-1000000000000", "0-0-0"] {
            assert_eq!(parse_cursor(invalid.as_bytes()), None, "{invalid}");
        }
    }
}
