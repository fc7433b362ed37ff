//! The archiver: follows one owner of each shard, and copies a checkpoint when that is not enough.
//!
//! ```text
//! head -> pass over the log up to it -> units            again and again
//! pin  -> (pass up to the checkpoint) -> base, in pages  daily, or when no log leads on
//! ```
//!
//! It holds a clock for each shard, and takes from a log the operations which that lacks. It stores
//! none before it has seen that the log has them all ([`pass`]). That one rule covers restarts,
//! failovers, lost history, snapshot sync and moving shards.
//!
//! Each node has one request open at a time, which the driver must answer or time out.

pub(crate) mod bases;
mod choice;
mod following;
mod pass;
mod source;
mod writer;

use std::fmt;

use causality::{Instant, Millis, NodeId};
use sorted::VecMap;
use wire::archive::{Cluster, Report, Request, Response};

use crate::catalog::Catalog;
use crate::catalog::losses::Losses;
use crate::error::Error;
use crate::keeper::Findings;
use crate::names::log_name;
use crate::objects::Archive;
use crate::records::{BaseState, Record};
use crate::retention::oldest_needed;
use choice::ShardState;
use source::{Asked, Source, Task};
use writer::Writer;

/// The pause before a node that has said `Later` is asked again.
const LATER_MS: u64 = 5;
/// How often a node that is not followed is asked for its head.
const SPARE_POLL_MS: u64 = 1_000;

/// The settings of an archiver.
#[derive(Clone, Debug)]
pub struct Options {
    /// The datacenter whose primaries are followed while it has any.
    pub datacenter: String,
    /// It runs for good: nodes keep history while it is away, and watch the age of its archive.
    pub is_continuous: bool,
    /// Where it serves the feed of changes.
    pub changes_url: Option<String>,
    /// How often the nodes that are followed are asked.
    pub poll_ms: u64,
    /// How often an object of the log is written.
    pub interval_ms: u64,
    /// An object is written when it has this many bytes.
    pub object_size: usize,
    /// A backlog of more bytes is read twice, instead of being held until it is proven complete.
    pub buffer_size: usize,
    /// The age at which a shard gets a new base.
    pub base_interval_ms: u64,
    /// The most bytes of a base that are read from a node in a second.
    pub base_rate: u64,
    /// For how long moments stay restorable; `None` for ever.
    pub keep_ms: Option<u64>,
    /// After how long without a primary another owner is followed.
    pub primary_wait_ms: u64,
    /// After how long writes that the primary lacks are taken for lost.
    pub lost_after_ms: u64,
}

/// What an operator should know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A node is now followed for so many shards.
    Following(NodeId, usize),
    /// A node has failed, and why.
    Failed(NodeId, String),
    /// A base of so many shards is being copied, and why.
    BaseBegun(u64, usize, &'static str),
    /// A base is complete, or abandoned.
    BaseEnded(u64, BaseState),
    /// Moments are doubtful from now on.
    Doubtful(&'static str),
    /// They no longer are.
    Whole,
    /// The archive lacks these objects now, or none any more.
    Lost(Losses),
    /// A copy of the label has been written again.
    Mended(&'static str),
}

/// An archiver at work.
#[derive(Debug)]
pub struct Archiver {
    options: Options,
    feed_lag_ms: u64,
    writer: Writer,
    sources: VecMap<NodeId, Source>,
    shards: Vec<ShardState>,
    notices: Vec<Notice>,
    now: Instant,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            datacenter: String::new(),
            is_continuous: true,
            changes_url: None,
            poll_ms: 200,
            interval_ms: 1_000,
            object_size: 8 << 20,
            buffer_size: 32 << 20,
            base_interval_ms: 86_400_000,
            base_rate: 50 << 20,
            keep_ms: None,
            primary_wait_ms: 5_000,
            lost_after_ms: 60_000,
        }
    }
}

impl Archiver {
    /// Goes on where an archive ends, with the members that it knows and those of `cluster`.
    #[must_use]
    pub fn new(archive: Archive, catalog: Catalog, options: Options, cluster: &Cluster) -> Self {
        let (known, bases) = (catalog.cluster.clone(), catalog.bases.clone());
        let mut archiver = Self {
            shards: catalog.shards.iter().map(|_| ShardState::default()).collect(),
            writer: Writer::new(archive, catalog),
            options,
            feed_lag_ms: 0,
            sources: VecMap::new(),
            notices: Vec::new(),
            now: Instant(0),
        };
        archiver.meet(&known);
        archiver.meet(cluster);
        for base in bases.iter().filter(|base| base.state == BaseState::Copying) {
            archiver.end_base(base.id, BaseState::Abandoned, VecMap::new());
        }
        let losses = archiver.catalog().losses.clone();
        if !losses.is_empty() {
            archiver.note_losses(losses);
        }
        archiver
    }

    /// Returns the requests that are due, each with its node.
    pub fn requests(&mut self, now: Instant) -> Vec<(NodeId, Request)> {
        self.now = now;
        let losses = &self.writer.catalog.losses;
        let report = self.options.is_continuous.then(|| Report {
            restorable: self.writer.newest(),
            changes_url: self.options.changes_url.clone(),
            feed_lag_ms: self.feed_lag_ms,
            losses: (!losses.is_empty()).then(|| losses.to_string()),
        });
        let has_room = self.writer.pending_size() < 2 * self.options.object_size;
        let ask = |(node, source): (&NodeId, &mut Source)| {
            Some((*node, source.next_request(now, report.as_ref(), has_room)?))
        };
        self.sources.iter_mut().filter_map(ask).collect()
    }

    /// Takes a node's answer, or the reason why there is none.
    pub fn on_response(&mut self, now: Instant, node: NodeId, response: Result<Response, String>) {
        self.now = now;
        let Some(source) = self.sources.get_mut(&node) else { return };
        let Some(asked) = source.asked.take() else { return };
        match (asked, response) {
            (Asked::Head, Ok(Response::Head(head))) => self.on_head(node, *head),
            (Asked::Head, Ok(Response::Later)) => {
                source.forget_head(now.plus(self.options.poll_ms));
            }
            (Asked::Task, Ok(Response::Later)) if source.may_wait(now) => {
                source.not_before = now.plus(LATER_MS);
            }
            (Asked::Task, Ok(response)) => self.advance_task(node, response),
            (Asked::Page, Ok(response)) => self.on_page(node, response),
            (Asked::Unpin, Ok(_)) => {}
            (Asked::Head, Ok(other)) => self.fail(node, format!("unexpected reply: {other:?}")),
            (_, Err(why)) => self.fail(node, why),
        }
    }

    /// Writes what is due. `date` is the machine's own, so that a cluster whose time has jumped
    /// ahead does not age the archive.
    ///
    /// # Errors
    /// After `Overtaken` the archiver is of no more use. After any other, nothing is lost, and the
    /// next call tries again.
    pub fn store(&mut self, now: Instant, date: Millis) -> Result<(), Error> {
        self.now = now;
        if let Some((keep_ms, newest)) = self.options.keep_ms.zip(self.writer.newest()) {
            let Writer { archive, catalog, .. } = &self.writer;
            let oldest = oldest_needed(archive, catalog, newest.min(date).minus(keep_ms));
            oldest.into_iter().for_each(|id| self.writer.push(Record::Pruned(id)));
        }
        self.writer.write(now, &self.options)?;
        self.store_parts()
    }

    /// Takes what a keeper has found in [`Self::stored_catalog`]. Shards that can no longer be
    /// restored from their last base get a new one.
    ///
    /// # Errors
    /// `Overtaken`, as from [`Self::store`].
    pub fn on_findings(&mut self, findings: Findings) -> Result<(), Error> {
        let Findings { mut losses, next, mended } = findings;
        // What the other one has given up would look lost.
        if next > self.catalog().next {
            return Err(Error::Overtaken(log_name(next - 1)));
        }
        self.notices.extend(mended.into_iter().map(Notice::Mended));
        losses.forget_before(self.catalog());
        if losses != self.catalog().losses {
            self.note_losses(losses);
        }
        Ok(())
    }

    /// Ends its bases, and has the next [`Self::store`] write all that it holds.
    pub fn stop(&mut self) {
        for node in self.sources.keys().copied().collect::<Vec<_>>() {
            self.give_up(node);
        }
        self.writer.hurry();
    }

    /// Returns whether a node that answers has yet to end a pin.
    #[must_use]
    pub fn has_pins(&self) -> bool {
        let mut sources = self.sources.values().filter(|source| !source.is_failed);
        sources.any(|it| !it.pins_to_end.is_empty() || it.asked == Some(Asked::Unpin))
    }

    /// Has an object of the log written soon after a date, even if nothing happens.
    pub const fn write_after(&mut self, date: Option<Millis>) {
        self.writer.awaited = date;
    }

    /// Notes how far the feed is behind the log. The nodes raise a problem if that is too far.
    pub const fn note_feed_lag(&mut self, lag_ms: u64) {
        self.feed_lag_ms = lag_ms;
    }

    /// Returns the notices since the last call.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }

    /// Returns a stored catalog, if objects have been given up since the last call.
    pub const fn take_sweep(&mut self) -> Option<Catalog> {
        self.writer.sweep.take()
    }

    /// Returns when it next has something to do, apart from answers.
    #[must_use]
    pub fn next_deadline(&self) -> Instant {
        let due = self.sources.values().filter_map(Source::next_deadline);
        due.fold(self.writer.next_deadline(&self.options), Instant::min).max(self.now.plus(1))
    }

    /// Returns a node's address for clients.
    #[must_use]
    pub fn address(&self, node: NodeId) -> &str {
        self.sources.get(&node).map_or("", |source| &source.address)
    }

    /// Returns what the archive holds, with what is not stored yet.
    #[must_use]
    pub const fn catalog(&self) -> &Catalog {
        &self.writer.catalog
    }

    /// Returns a catalog that needs no object which is not stored yet.
    #[must_use]
    pub fn stored_catalog(&self) -> Catalog {
        Catalog { next: self.stored_count(), ..self.catalog().clone() }
    }

    /// Returns the newest moment that is stored and whole.
    #[must_use]
    pub const fn newest(&self) -> Option<Millis> {
        self.writer.newest()
    }

    /// Returns how many objects of the log are stored.
    #[must_use]
    pub fn stored_count(&self) -> u64 {
        self.writer.stored_count()
    }

    /// Returns the bytes that have been read of the bases that are being copied, if any is.
    #[must_use]
    pub fn copied_size(&self) -> Option<u64> {
        let copies = self.sources.values().filter_map(|source| source.copy.as_ref());
        copies.map(|copy| copy.size).reduce(|one, other| one + other)
    }

    fn note_losses(&mut self, losses: Losses) {
        self.notices.push(Notice::Lost(losses.clone()));
        self.writer.push(Record::Lost(losses));
    }

    /// Adds the members of a view.
    fn meet(&mut self, cluster: &Cluster) {
        for (node, (_, address)) in cluster.members.iter().filter(|(_, it)| !it.1.is_empty()) {
            self.sources.entry(*node).or_default().address.clone_from(address);
        }
    }

    fn advance_task(&mut self, node: NodeId, response: Response) {
        let Some(task) = self.sources.get_mut(&node).and_then(|it| it.task.take()) else { return };
        match (task, response) {
            (Task::Passing(pass), response) => self.on_log(node, pass, response),
            (Task::Pinning(pinning), response) => self.on_pinning(node, pinning, response),
        }
    }

    /// Stops relying on a node until it answers again.
    fn fail(&mut self, node: NodeId, why: String) {
        self.give_up(node);
        let is_member = self.writer.catalog.cluster.members.contains_key(&node);
        let has_other = self.sources.values().any(|source| source.seen.is_some());
        let Some(source) = self.sources.get_mut(&node) else { return };
        source.forget_head(self.now.plus(SPARE_POLL_MS.min(2 * self.options.poll_ms)));
        if !std::mem::replace(&mut source.is_failed, true) {
            self.notices.push(Notice::Failed(node, why));
        }
        if !is_member && has_other && !self.writer.catalog.cluster.members.is_empty() {
            self.sources.remove(&node);
            self.writer.catalog.bookmarks.remove(&node);
        }
    }

    /// Ends all that is under way with a node.
    fn give_up(&mut self, node: NodeId) {
        let Some(source) = self.sources.get_mut(&node) else { return };
        source.pins_to_end.extend(source.task.take().and_then(|task| task.pin()));
        self.abandon_copy(node);
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Following(node, count) => {
                write!(f, "following node {} for {count} shards", node.0)
            }
            Self::Failed(node, why) => write!(f, "cannot read from node {}: {why}", node.0),
            Self::BaseBegun(id, count, why) => {
                write!(f, "starting base backup {id} of {count} shards: {why}")
            }
            Self::BaseEnded(id, BaseState::Complete(_)) => {
                write!(f, "base backup {id} is complete")
            }
            Self::BaseEnded(id, _) => write!(f, "base backup {id} was abandoned"),
            Self::Doubtful(why) => write!(f, "restore points are doubtful from now on: {why}"),
            Self::Whole => write!(f, "restore points are consistent again"),
            Self::Lost(losses) => write!(f, "{losses}"),
            Self::Mended(name) => write!(f, "the object {name} was lost and has been rewritten"),
        }
    }
}
