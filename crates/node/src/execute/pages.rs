//! Reads a collection page by page, in the order of its elements' names.

use api::{Outcome, Paged, Score};
use cells::Family;
use cells::types::key::Kind;
use cells::types::{Elements, list, map, zset};
use replica::Reader;

use super::outcomes::{Evaluated, expect_kind};

/// Returns at most `limit` elements after a name.
pub(super) fn run(
    cells: &mut Reader<'_>,
    of: Paged,
    after: Option<&[u8]>,
    limit: u64,
) -> Evaluated {
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    match of {
        Paged::Set => {
            expect_kind(cells, Kind::Set)?;
            let mut members = Elements { cells, family: Family::SetMember };
            Ok(Outcome::Values(members.page(after, limit)?))
        }
        Paged::Map => {
            expect_kind(cells, Kind::Map)?;
            let mut pairs = Vec::new();
            for field in map::page(cells, after, limit)? {
                pairs.extend(map::get(cells, &field)?.map(|value| (field, value)));
            }
            Ok(Outcome::Pairs(pairs))
        }
        Paged::List => {
            expect_kind(cells, Kind::List)?;
            Ok(Outcome::Pairs(list::page(cells, after, limit)?))
        }
        Paged::Zset => {
            expect_kind(cells, Kind::Zset)?;
            let mut scored = Vec::new();
            for member in zset::page(cells, after, limit)? {
                if let Some(score) = zset::score(cells, &member)?.and_then(Score::new) {
                    scored.push((member, score));
                }
            }
            Ok(Outcome::Scored(scored))
        }
    }
}
