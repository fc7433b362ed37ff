//! `HSCAN`, `SSCAN`, `ZSCAN`: collections page by page.
//!
//! Elements are returned in cell order, which is the same on every owner, so one that exists
//! throughout the scan is returned despite concurrent writes. A cursor identifies the last element
//! of a page. A node that has not cached the cursor searches for the element, and restarts the scan
//! if it was deleted.

use std::rc::Rc;

use api::{Operation, Outcome, Paged};
use resp::{DoubleText, Writer};

use crate::Step;
use crate::command::{Command, READ, row};
use crate::continuation::{Next, Then};
use crate::families::keyspace::{ScanOptions, parse_cursor};
use crate::glob;
use crate::hub::{ClientHub, cursor_of};
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
use crate::request::Request;

/// The minimum page size: small collections are returned whole, as in Redis.
const PAGE_COUNT_MIN: u64 = 128;
/// The maximum page size, also used when searching for a cursor's element.
const PAGE_COUNT_MAX: u64 = 8192;

pub(super) const fn scan_row(name: &'static str, summary: &'static str) -> Command {
    row(name, -3, "2.8.0", summary)
        .flags(READ)
        .key(&["RO", "access"])
        .tips(&["nondeterministic_output"])
}

/// A scan of one collection.
struct Scan {
    key: Vec<u8>,
    of: Paged,
    pattern: Option<Vec<u8>>,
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
    let count = u64::try_from(options.count).unwrap_or(u64::MAX);
    let scan = Scan {
        key: key.to_vec(),
        of,
        pattern: options.pattern.map(<[u8]>::to_vec),
        limit: count.clamp(PAGE_COUNT_MIN, PAGE_COUNT_MAX),
        hub: Rc::clone(&request.session.hub),
    };
    let remembered = scan.hub.cursors.borrow().find(key, cursor);
    request.start(match (cursor, remembered) {
        (0, _) => scan.page(None),
        (_, Some(name)) => scan.page(Some(name)),
        (cursor, None) => scan.look_for(cursor, None),
    })
}

impl Scan {
    fn ask(&self, after: Option<Vec<u8>>, limit: u64) -> Vec<(Vec<u8>, Operation)> {
        vec![(self.key.clone(), Operation::Page { of: self.of, after, limit })]
    }

    /// Replies with the page after an element.
    fn page(self, after: Option<Vec<u8>>) -> Next {
        let operations = self.ask(after, self.limit);
        let then = Then::write(move |outcomes, writer| {
            let [page] = outcomes else { return Err(unexpected_outcome()) };
            let (count, last) = extent(page).ok_or_else(unexpected_outcome)?;
            let goes_on = last.filter(|_| count as u64 >= self.limit);
            let cursor =
                goes_on.map_or(0, |name| self.hub.cursors.borrow_mut().issue(&self.key, name));
            writer.array(2);
            writer.bulk(cursor.to_string().as_bytes());
            self.write(page, writer);
            Ok(())
        });
        Next::Run(operations, then)
    }

    /// Searches for the element of a cursor that is not cached.
    fn look_for(self, cursor: u64, after: Option<Vec<u8>>) -> Next {
        let operations = self.ask(after, PAGE_COUNT_MAX);
        let then = Then::next(move |outcomes, _| {
            let [page] = outcomes else { return Err(unexpected_outcome()) };
            let found = names(page).find(|name| cursor_of(&self.key, name) == cursor);
            let found = found.map(<[u8]>::to_vec);
            let (count, last) = extent(page).ok_or_else(unexpected_outcome)?;
            let last = last.map(<[u8]>::to_vec);
            Ok(match (found, last) {
                (Some(name), _) => self.page(Some(name)),
                (None, Some(last)) if count as u64 >= PAGE_COUNT_MAX => {
                    self.look_for(cursor, Some(last))
                }
                _ => self.page(None),
            })
        });
        Next::Run(operations, then)
    }

    fn fits(&self, name: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| glob::matches_exactly(pattern, name))
    }

    fn write(&self, page: &Outcome, writer: &mut Writer<'_>) {
        let count = names(page).filter(|name| self.fits(name)).count();
        match page {
            Outcome::Pairs(pairs) => {
                writer.array(2 * count);
                for (field, value) in pairs.iter().filter(|(field, _)| self.fits(field)) {
                    writer.bulk(field);
                    writer.bulk(value);
                }
            }
            Outcome::Scored(scored) => {
                writer.array(2 * count);
                for (member, score) in scored.iter().filter(|(member, _)| self.fits(member)) {
                    writer.bulk(member);
                    writer.bulk(DoubleText::new(score.get()).as_bytes());
                }
            }
            _ => {
                writer.array(count);
                names(page).filter(|name| self.fits(name)).for_each(|name| writer.bulk(name));
            }
        }
    }
}

/// Returns the names of a page's elements.
fn names(page: &Outcome) -> Box<dyn Iterator<Item = &[u8]> + '_> {
    match page {
        Outcome::Values(values) => Box::new(values.iter().map(Vec::as_slice)),
        Outcome::Pairs(pairs) => Box::new(pairs.iter().map(|(field, _)| field.as_slice())),
        Outcome::Scored(scored) => Box::new(scored.iter().map(|(member, _)| member.as_slice())),
        _ => Box::new(std::iter::empty()),
    }
}

/// Returns a page's size and last element; `None` for another kind of outcome.
fn extent(page: &Outcome) -> Option<(usize, Option<&[u8]>)> {
    match page {
        Outcome::Values(_) | Outcome::Pairs(_) | Outcome::Scored(_) => {
            Some((names(page).count(), names(page).last()))
        }
        _ => None,
    }
}
