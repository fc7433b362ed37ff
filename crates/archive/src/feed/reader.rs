//! Reading the feed from a position.

use std::fmt;
use std::str::FromStr;

use super::change::{Change, ChangesPart};
use crate::catalog::Catalog;
use crate::error::Error;
use crate::names::{Object, Series, changes_name};
use crate::objects::Archive;
use crate::series::SeriesReader;

/// The end of the feed is first looked for among so many of the last objects.
const RECENT_COUNT: u64 = 256;

/// A place between two changes. Later ones of an archive sort later, also as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    archive: u64,
    /// The object of the log.
    pub(crate) number: u64,
    /// How many of its changes come before.
    index: u64,
}

/// A reader of the feed. Nothing else knows of it.
#[derive(Debug)]
pub struct ChangeReader {
    archive: Archive,
    parts: SeriesReader,
    position: Position,
    /// The next part of the position's object, and how many changes the parts before it have.
    part: u32,
    passed_count: u64,
}

impl Position {
    /// Returns the position after the last change.
    ///
    /// # Errors
    /// `NoFeed`, or the bucket failed.
    pub fn newest(archive: &Archive) -> Result<Self, Error> {
        Self::before(archive, end_of_feed(archive)?)
    }

    /// Returns the position before the oldest change.
    ///
    /// # Errors
    /// As [`Self::newest`]; or a later object is missing.
    pub fn oldest(archive: &Archive) -> Result<Self, Error> {
        let Some(end) = end_of_feed(archive)? else { return Err(Error::NoFeed) };
        let mut listing = archive.list_series(Series::Changes)?;
        listing.single.retain(|it| it.name == changes_name(it.numbers.start, 0));
        let mut runs = listing.runs();
        runs.retain(|run| run.start <= end);
        let [.., before, last] = &runs[..] else {
            return Self::before(archive, runs.first().map(|run| run.start));
        };
        // A feed leaves objects out only if retention has overtaken it, or the log has lost some.
        match Catalog::load(archive)?.first_playable().is_some_and(|first| first <= before.end) {
            true => Err(Error::Missing(changes_name(before.end, 0))),
            false => Self::before(archive, Some(last.start)),
        }
    }

    /// Returns the object of the log whose changes follow.
    #[must_use]
    pub const fn object(self) -> u64 {
        self.number
    }

    /// Returns whether no change of that object comes before, so that every transaction is whole.
    #[must_use]
    pub const fn is_between_objects(self) -> bool {
        self.index == 0
    }

    fn before(archive: &Archive, number: Option<u64>) -> Result<Self, Error> {
        Ok(Self { archive: archive.id(), number: number.ok_or(Error::NoFeed)?, index: 0 })
    }
}

impl ChangeReader {
    /// Begins to read after a position.
    ///
    /// # Errors
    /// `Gone` if it is not of this archive.
    pub fn new(archive: Archive, position: Position) -> Result<Self, Error> {
        if position.archive != archive.id() {
            return Err(Error::Gone(format!("{position} is a position in another archive")));
        }
        let parts = SeriesReader::new(Series::Changes);
        Ok(Self { archive, parts, position, part: 0, passed_count: 0 })
    }

    /// Returns where it is.
    #[must_use]
    pub const fn position(&self) -> Position {
        self.position
    }

    /// Returns the next changes, each with the position after it; there may be none among them.
    /// `None` if the next object is not there: [`Self::check`] tells whether it will be.
    ///
    /// # Errors
    /// The object cannot be read.
    pub fn read(&mut self) -> Result<Option<Vec<(Position, Change)>>, Error> {
        let name = changes_name(self.position.number, self.part);
        let found = self.parts.find(&self.archive, self.position.number, &name)?;
        let Some(ChangesPart { changes, is_last }) = found else {
            return Ok(None);
        };
        let (from, mut read) = (self.position, Vec::new());
        for change in changes {
            self.passed_count += 1;
            if self.passed_count > from.index {
                self.position.index = self.passed_count;
                read.push((self.position, change));
            }
        }
        self.part += 1;
        if is_last {
            self.position = Position { number: from.number + 1, index: 0, ..from };
            (self.part, self.passed_count) = (0, 0);
        }
        Ok(Some(read))
    }

    /// Checks that the next object is there, or is yet to come.
    ///
    /// # Errors
    /// `Gone` if it has been deleted, or the position lies beyond the feed.
    pub fn check(&self) -> Result<(), Error> {
        let Position { number, .. } = self.position;
        // Retention leaves no feed at all if that has stood still for long enough.
        let (name, end) = (changes_name(number, self.part), end_of_feed(&self.archive)?);
        if end.is_some_and(|end| number > end) {
            return Err(Error::Gone(format!("the feed has not reached {}", self.position)));
        }
        let find =
            || SeriesReader::new(Series::Changes).find::<ChangesPart>(&self.archive, number, &name);
        match Some(number) == end || find()?.is_some() {
            true => Ok(()),
            false => Err(Error::Gone(format!(
                "the changes after {} are gone: {name} is missing",
                self.position
            ))),
        }
    }
}

/// Returns the first object of the log whose changes are not all written.
pub(crate) fn end_of_feed(archive: &Archive) -> Result<Option<u64>, Error> {
    let end = end_of_singles(archive)?;
    Ok(archive.end_of_merged(Series::Changes, end.unwrap_or(0))?.or(end))
}

fn end_of_singles(archive: &Archive) -> Result<Option<u64>, Error> {
    let recent = archive.latest()?.and_then(|it| it.next.checked_sub(RECENT_COUNT));
    for after in recent.map(|it| changes_name(it, 0)).into_iter().chain([String::new()]) {
        let listed = archive.list(Series::Changes.folder(), &after)?;
        for Object { name, numbers, .. } in listed.into_iter().rev() {
            // A stray or damaged object must not stop the feed.
            match SeriesReader::new(Series::Changes).find(archive, numbers.start, &name) {
                Ok(Some(ChangesPart { is_last, .. })) => {
                    return Ok(Some(if is_last { numbers.end } else { numbers.start }));
                }
                Ok(None) | Err(Error::Damaged { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(None)
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:010x}-{:08x}", self.archive, self.number, self.index)
    }
}

impl FromStr for Position {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let parts: Vec<_> =
            text.split('-').map(|part| u64::from_str_radix(part, 16).ok()).collect();
        let [Some(archive), Some(number), Some(index)] = parts[..] else { return Err(()) };
        Some(Self { archive, number, index }).filter(|it| it.to_string() == text).ok_or(())
    }
}
