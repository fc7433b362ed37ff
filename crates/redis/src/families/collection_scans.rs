//! `HSCAN`, `SSCAN`, `ZSCAN`: collections page by page.
//!
//! Elements are returned in cell order, which is the same on every owner, so one that exists
//! throughout the scan is returned despite concurrent writes. A cursor identifies the last element
//! of a page. A node that has not cached the cursor searches for the element, and restarts the scan
//! if it was deleted.

use std::rc::Rc;

use api::{Operation, Outcome, Paged};
use resp::DoubleText;

use crate::continuation::{Next, Then};
use crate::families::keyspace::{ONLY_HASHES, ScanOptions, parse_cursor};
use crate::families::matching::{Filter, MATCHING_WORK};
use crate::hub::{ClientHub, cursors_of};
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
use crate::request::Request;
use crate::row::{READ, Row, row};
use crate::step::Step;

/// The minimum page size: small collections are returned whole, as in Redis.
const PAGE_COUNT_MIN: u64 = 128;
/// The maximum page size, also used when searching for a cursor's element.
const PAGE_COUNT_MAX: u64 = 8192;

pub(super) const fn scan_row(name: &'static str, summary: &'static str) -> Row {
    row(name, -3, "2.8.0", summary)
        .flags(READ)
        .key(&["RO", "access"])
        .tips(&["nondeterministic_output"])
}

/// A scan of one collection.
struct Scan {
    key: Vec<u8>,
    of: Paged,
    has_values: bool,
    filter: Filter,
    limit: u64,
    hub: Rc<ClientHub>,
}

pub(super) fn scan(request: &Request<'_, '_>, of: Paged) -> Result<Step, Refusal> {
    let ([key, cursor], args) = request.split_args();
    let cursor = parse_cursor(cursor)?;
    let options = ScanOptions::parse(args)?;
    if options.kind.is_some() {
        return Err(Refusal::Syntax);
    }
    if options.omits_values && of != Paged::Map {
        return Err(ONLY_HASHES);
    }
    let count = u64::try_from(options.count).unwrap_or(u64::MAX);
    let scan = Scan {
        key: key.to_vec(),
        of,
        has_values: of != Paged::Set && !options.omits_values,
        filter: Filter::new(request, options.pattern)?,
        limit: count.clamp(PAGE_COUNT_MIN, PAGE_COUNT_MAX),
        hub: Rc::clone(&request.session.hub),
    };
    let remembered = scan.hub.cursors.borrow().find(key, cursor);
    request.start(match (cursor, remembered) {
        (0, _) => scan.page(None),
        (_, Some(name)) => scan.page(Some(name)),
        (cursor, None) => scan.find_cursor(cursor, None),
    })
}

impl Scan {
    /// Replies with the page after an element.
    fn page(self, after: Option<Vec<u8>>) -> Next {
        let (key, read) =
            (self.key.clone(), Operation::Page { of: self.of, after, limit: self.limit });
        let then = Then::write(move |outcomes, writer| {
            let names = names(outcomes)?;
            let (mut matching, mut last) = (Vec::new(), None);
            // A page that is too much work for one turn is cut short: the client asks for the rest.
            let share = self.hub.work.share(MATCHING_WORK);
            for (index, name) in names.iter().enumerate() {
                matching.extend(self.filter.fits(name).then_some((index, name)));
                if self.hub.work.has_used(share) || index as u64 + 1 == self.limit {
                    last = Some(name);
                    break;
                }
            }
            let cursor =
                last.map_or(0, |name| self.hub.cursors.borrow_mut().issue(&self.key, name));
            // Redis returns a small sorted set in the order of its scores, and clients rely on it.
            if let [Outcome::Scored(all)] = outcomes {
                matching.sort_by_key(|(index, _)| all[*index].1);
            }
            writer.array(2);
            writer.bulk(cursor.to_string().as_bytes());
            writer.array(matching.len() * if self.has_values { 2 } else { 1 });
            for (index, name) in matching {
                writer.bulk(name);
                match outcomes {
                    [Outcome::Pairs(pairs)] if self.has_values => writer.bulk(&pairs[index].1),
                    [Outcome::Scored(all)] => {
                        writer.bulk(DoubleText::new(all[index].1.get()).as_bytes());
                    }
                    _ => {}
                }
            }
            Ok(())
        });
        Next::one(key, read, then)
    }

    /// Searches for the element of a cursor that is not cached.
    fn find_cursor(self, cursor: u64, after: Option<Vec<u8>>) -> Next {
        let (key, read) =
            (self.key.clone(), Operation::Page { of: self.of, after, limit: PAGE_COUNT_MAX });
        let then = Then::next(move |outcomes, _| {
            let names = names(outcomes)?;
            let cursor_of = cursors_of(&self.key);
            let found = names.iter().find(|name| cursor_of(name) == cursor);
            Ok(match (found, names.last()) {
                (None, Some(last)) if names.len() as u64 >= PAGE_COUNT_MAX => {
                    self.find_cursor(cursor, Some(last.to_vec()))
                }
                _ => self.page(found.map(|name| name.to_vec())),
            })
        });
        Next::one(key, read, then)
    }
}

/// Returns the names of a page's elements.
fn names(outcomes: &[Outcome]) -> Result<Vec<&[u8]>, Refusal> {
    Ok(match outcomes {
        [Outcome::Values(values)] => values.iter().map(Vec::as_slice).collect(),
        [Outcome::Pairs(pairs)] => pairs.iter().map(|(field, _)| field.as_slice()).collect(),
        [Outcome::Scored(scored)] => scored.iter().map(|(member, _)| member.as_slice()).collect(),
        _ => return Err(unexpected_outcome()),
    })
}
