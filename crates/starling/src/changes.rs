//! `starling changes`: prints the feed of an archive. [`serve`] has the same for HTTP.

mod access;
mod lane;
mod requests;
pub(crate) mod serve;

use std::io::{self, BufWriter, Write as _};
use std::str::FromStr;
use std::time::Duration;

use anyhow::Context as _;
use archive::{Archive, Change, ChangeReader, Error, Position};
use cells::Keyspace;
use clap::Args;
use http::documents::changes::{self as documents, ChangedValue};
use serde_json::json;

use crate::backup::location::Location;
use crate::backup::scratch::ScratchPlace;
use crate::{Exit, clock};

/// How often a reader at the end looks for more, and after how many looks it checks its position.
const POLL: Duration = Duration::from_millis(200);
const CHECK_EVERY: u32 = 150;

/// Print the change feed of an archive, with old and new values
#[derive(Debug, Args)]
#[command(after_help = "\
The archiver must run with --changes. Each line is JSON; pass its position to --from to resume after
it. Exits with 3 if the archive no longer has that position.

Example:
  starling changes /backups/shop --match 'cart:*' --from now --follow")]
pub(crate) struct Changes {
    #[command(flatten)]
    location: Location,
    /// Where to start: a position, oldest, now, or data (which prints all keys first)
    #[arg(long, value_name = "POSITION", default_value = "oldest")]
    from: Start,
    /// Keep waiting for new changes
    #[arg(long, short)]
    follow: bool,
    /// Only this keyspace, as in db0
    #[arg(long, value_name = "NAME", value_parser = parse_keyspace)]
    keyspace: Option<Keyspace>,
    /// Only keys that match this pattern
    #[arg(long = "match", value_name = "PATTERN")]
    pattern: Option<String>,
    #[command(flatten)]
    scratch: ScratchPlace,
}

/// Where a reader begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    Oldest,
    Now,
    /// With all keys, and then from there.
    Data,
    After(Position),
}

/// Which changes a reader wants.
#[derive(Debug)]
struct Filter {
    keyspace: Option<Keyspace>,
    pattern: Option<Vec<u8>>,
}

impl Changes {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        match self.print(&self.location.open()?) {
            Err(error) if matches!(error.downcast_ref(), Some(Error::Gone(_))) => {
                let advice = if matches!(self.from, Start::After(_)) {
                    "; start again with --from data"
                } else {
                    ""
                };
                crate::output::note(&format!("starling: {}: {error}{advice}", self.location));
                Ok(Exit::NotFound)
            }
            // The reader, such as `head`, has closed the pipe.
            Err(error)
                if error
                    .downcast_ref()
                    .is_some_and(|it: &io::Error| it.kind() == io::ErrorKind::BrokenPipe) =>
            {
                Ok(Exit::Done)
            }
            printed => printed.context(self.location.to_string()).map(|()| Exit::Done),
        }
    }

    fn print(&self, archive: &Archive) -> anyhow::Result<()> {
        let filter = Filter {
            keyspace: self.keyspace,
            pattern: self.pattern.clone().map(String::into_bytes),
        };
        let mut out = BufWriter::new(io::stdout().lock());
        let position = self.from.position(archive, (&filter, &self.scratch), &mut |change| {
            Ok(writeln!(out, "{}", text(&document(None, change)))?)
        })?;
        if self.from == Start::Data {
            writeln!(out, "{}", json!({ "position": position.to_string() }))?;
        }
        let (mut reader, mut looks_count) = (ChangeReader::new(archive.clone(), position)?, 0);
        loop {
            while let Some(changes) = reader.read()? {
                for (position, change) in changes.into_iter().filter(|it| filter.admits(&it.1)) {
                    writeln!(out, "{}", text(&document(Some(position), change)))?;
                }
            }
            out.flush()?;
            if looks_count % CHECK_EVERY == 0 {
                reader.check()?;
            }
            if !self.follow {
                return Ok(());
            }
            looks_count += 1;
            clock::sleep(POLL);
        }
    }
}

impl Start {
    /// Returns the position to read from, after it has handed out all keys if that was asked.
    fn position(
        self,
        archive: &Archive,
        (filter, scratch): (&Filter, &ScratchPlace),
        emit: &mut dyn FnMut(Change) -> anyhow::Result<()>,
    ) -> anyhow::Result<Position> {
        match self {
            Self::Oldest => Ok(Position::oldest(archive)?),
            Self::Now => Ok(Position::newest(archive)?),
            Self::After(position) => Ok(position),
            Self::Data => {
                let (scratch, mut failure) = (scratch.create()?, None);
                let read = archive::read_all_data(
                    archive,
                    filter.keyspace,
                    scratch.empty_store()?,
                    &mut |change| {
                        failure = filter.admits(&change).then(|| emit(change).err()).flatten();
                        failure.as_ref().map_or(Ok(()), |_| Err(Error::Stopped))
                    },
                );
                failure.map_or_else(|| Ok(read?), Err)
            }
        }
    }
}

impl FromStr for Start {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "oldest" => Ok(Self::Oldest),
            "now" => Ok(Self::Now),
            "data" => Ok(Self::Data),
            _ => text
                .parse()
                .map(Self::After)
                .map_err(|()| "expected a position, oldest, now or data"),
        }
    }
}

impl Filter {
    fn admits(&self, change: &Change) -> bool {
        self.keyspace.is_none_or(|keyspace| keyspace == change.keyspace)
            && self.pattern.as_ref().is_none_or(|it| redis::matches_exactly(it, &change.key))
    }
}

pub(crate) fn parse_keyspace(name: &str) -> Result<Keyspace, &'static str> {
    api::parse_keyspace(name.as_bytes()).ok_or("expected db0 to db15")
}

fn document(position: Option<Position>, change: Change) -> documents::Change {
    let value = |mut parts: Vec<Vec<u8>>| match change.kind.as_str() {
        _ if parts.is_empty() => None,
        "stream" => Some(ChangedValue::Fields(parts.into_iter().map(Into::into).collect())),
        _ => parts.pop().map(|only| ChangedValue::One(only.into())),
    };
    documents::Change {
        position: position.map(|position| position.to_string()),
        time: change.date.0,
        node: change.node.map(|node| node.0),
        keyspace: api::keyspace_name(change.keyspace),
        key: api::client_name(&change.key).to_vec().into(),
        change: change.happening.name(),
        element: change.element.map(Into::into),
        old: value(change.old),
        new: value(change.new),
        r#type: change.kind,
        expiry: change.expiry.map(|at| at.0),
        element_expiry: change.element_expiry.map(|at| at.0),
        siblings: change.has_siblings.then_some(true),
        too_large: (change.happening == archive::Happening::SetTooLarge).then_some(true),
    }
}

fn text(document: &documents::Change) -> String {
    serde_json::to_string(document).expect("the keys of documents are text")
}
