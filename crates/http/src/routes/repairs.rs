//! The routes that start and monitor repairs.

use serde_json::json;
use sorted::VecSet;

use crate::parameter::{Location, Parameter, invalid_value, parse};
use crate::problem::{
    BAD_PARAMETER, NO_SUCH_REPAIR, NOT_DAMAGED, NOT_OWNED, Problem, REPAIR_UNDER_WAY,
};
use crate::request::Method;
use crate::route::{Media, ResponseSpec, Route, RoutedRequest, document};
use crate::{Query, Step};

const REPAIR: Media = document("Repair");

const ACCEPTED: Media = document("AcceptedLosses");

const SHARDS: Parameter = Parameter {
    name: "shards",
    location: Location::Query,
    about: "Which shards, such as 0-15,20; without it, all that the node owns",
    schema: || json!({ "type": "string", "pattern": "^[0-9,-]+$", "example": "0-15,20" }),
};

const SHARD: Parameter = Parameter {
    name: "shard",
    location: Location::Path,
    about: "The number of the shard",
    schema: || json!({ "type": "integer", "minimum": 0, "maximum": 65535, "example": "7" }),
};

const ID: Parameter = Parameter {
    name: "id",
    location: Location::Path,
    about: "The number of the repair",
    schema: || json!({ "type": "integer", "minimum": 1, "example": "1" }),
};

pub(crate) const ROUTES: &[Route] = &[
    Route {
        method: Method::Post,
        path: "/v1/repairs",
        id: "begin_repair",
        tag: "Operations",
        is_public: false,
        summary: "Reread every row of this node, and compare each shard with every replica",
        parameters: &[SHARDS],
        body: None,
        answers: &[ResponseSpec { status: 202, about: "The repair has started", media: &[REPAIR] }],
        problems: &[BAD_PARAMETER, NOT_OWNED, REPAIR_UNDER_WAY],
        run: begin,
    },
    Route {
        method: Method::Get,
        path: "/v1/repairs",
        id: "repairs",
        tag: "Operations",
        is_public: false,
        summary: "The last repairs of this node, oldest first",
        parameters: &[],
        body: None,
        answers: &[ResponseSpec {
            status: 200,
            about: "The repairs",
            media: &[document("Repairs")],
        }],
        problems: &[],
        run: |_| Ok(Step::Query(Query::Repairs)),
    },
    Route {
        method: Method::Get,
        path: "/v1/repairs/{id}",
        id: "repair",
        tag: "Operations",
        is_public: false,
        summary: "The progress, findings and estimated remaining time of a repair",
        parameters: &[ID],
        body: None,
        answers: &[ResponseSpec { status: 200, about: "The repair", media: &[REPAIR] }],
        problems: &[NO_SUCH_REPAIR],
        run: get,
    },
    Route {
        method: Method::Post,
        path: "/v1/shards/{shard}/accept-losses",
        id: "accept_losses",
        tag: "Operations",
        is_public: false,
        summary: "Accept this node's copy of a damaged shard as it is; lost data stays lost",
        parameters: &[SHARD],
        body: None,
        answers: &[ResponseSpec { status: 200, about: "What is left", media: &[ACCEPTED] }],
        problems: &[BAD_PARAMETER, NOT_OWNED, NOT_DAMAGED],
        run: accept,
    },
];

fn begin(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let raw = routed.request.query(SHARDS.name);
    let shards = raw.map(|raw| {
        let text = std::str::from_utf8(raw).ok();
        let shards = text.and_then(ranges);
        shards.ok_or_else(|| invalid_value(&SHARDS, raw, "expected shards such as 0-15,20"))
    });
    Ok(Step::Query(Query::BeginRepair { shards: shards.transpose()? }))
}

fn accept(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let raw = routed.value(0);
    let shard =
        parse(raw).ok_or_else(|| invalid_value(&SHARD, raw, "expected the number of a shard"))?;
    Ok(Step::Query(Query::AcceptLosses { shard }))
}

/// Parses shard numbers and ranges. Each shard is inserted once, even if ranges overlap.
fn ranges(text: &str) -> Option<VecSet<u16>> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some((first.parse().ok()?, last.parse().ok()?))
    };
    let sorted: VecSet<(u16, u16)> = text.split(',').map(range).collect::<Option<_>>()?;
    let mut shards = VecSet::new();
    for (first, last) in sorted {
        let highest = shards.last().copied();
        shards.extend((first..=last).rev().take_while(|shard| Some(*shard) > highest));
    }
    (!shards.is_empty()).then_some(shards)
}

fn get(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let id = parse(routed.value(0));
    let id = id.ok_or_else(|| Problem::no_such_repair("the path has no valid repair number"))?;
    Ok(Step::Query(Query::Repair { id }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_numbers_and_ranges() {
        assert_eq!(ranges("3"), Some([3].into()));
        assert_eq!(ranges("0-2,7,2-3"), Some([0, 1, 2, 3, 7].into()));
        for invalid in ["", "-", "1-", "3-1", "x", "70000", "1,,2"] {
            assert_eq!(ranges(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn overlapping_ranges_are_expanded_once() {
        assert_eq!(ranges("4-6,1-5,2-3,9-8"), Some((1..=6).collect()));
        // Expanding each of these would take a billion insertions.
        let many: Vec<String> = (0..20_000).map(|first| format!("{first}-65535")).collect();
        assert_eq!(ranges(&many.join(",")).unwrap().len(), 65_536);
    }
}
