//! Archivers: their requests, the history that is kept for them, and what they say of themselves.

pub(crate) mod state;

use codec::Coded;
use http::documents::backups::{Backups, NodeBackup};
use node::Event;
use serde::Deserialize as _;
use sorted::CompactSort as _;
use tracing::warn;
use wire::archive::{Report, Request};

use super::peer_queries::REPORT_TIMEOUT;
use super::query::PeerQuery;
use crate::shared::{Shared, stamp};
use state::FILE;

/// How often the file is brought up to date.
const SAVE_INTERVAL_MS: u64 = 60_000;
/// How long history is kept for an archiver that runs once, and what an archiver has said holds.
const LEASE_MS: u64 = 30_000;
/// The most characters of an archiver that go into the list of problems.
const LOSSES_SIZE_MAX: usize = 200;
/// Losses outlast reports without any for this long: those may be of a second archive.
const LOSSES_HELD_MS: u64 = 3_000;

/// Whether the bytes of a request end the backups.
pub(crate) fn is_stop(bytes: &[u8]) -> bool {
    Request::from_argument(bytes) == Ok(Request::Stop)
}

impl Shared {
    /// Answers the bytes of a request; an error is the text of an error reply.
    pub(crate) fn answer_archiver(&self, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let request = Request::from_argument(bytes).map_err(|error| {
            format!("ERR not a valid archiver request for this release: {error}")
        })?;
        let (backups, now) = (&self.backups, self.platform.now());
        match &request {
            Request::Head { report, .. } => {
                backups.asked_at.set(Some(now));
                report.iter().for_each(|report| self.note_report(report));
            }
            Request::Stop => {
                self.directory.write(FILE, "").map_err(|error| format!("ERR {error}"))?;
                backups.restorable.set(None);
                backups.saved.set(None);
                backups.asked_at.set(None);
                backups.losses.take();
            }
            _ => {}
        }
        self.limit_history();
        let mut node = self.node.borrow_mut();
        stamp(&mut node, now);
        let response = node.answer_archiver(now, &request);
        // A new mark must be written, and a new pin needs a checkpoint.
        if matches!(request, Request::Head { .. } | Request::Pin(_)) {
            self.inbox.push(Event::Woken);
        }
        Ok(response.to_bytes())
    }

    /// Has the store keep history as long as an archiver may come for it.
    pub(crate) fn limit_history(&self) {
        let (backups, now) = (&self.backups, self.platform.now());
        let is_wanted = backups.restorable.get().is_some()
            || backups.asked_at.get().is_some_and(|at| now.since(at) < LEASE_MS);
        let size = if is_wanted { self.config.log_history_size } else { 0 };
        self.node.borrow_mut().store_mut().keep_history(size);
    }

    /// How old the newest date that can be restored is; `None` if no archiver is expected.
    pub(crate) fn backup_age_ms(&self) -> Option<u64> {
        Some(self.now().date.minus(self.backups.restorable.get()?.0).0)
    }

    /// What the archive has lost. A node that the archiver no longer reaches leaves it to others.
    pub(crate) fn backup_losses(&self) -> Option<String> {
        let (at, losses) = self.backups.losses.borrow().clone()?;
        (self.platform.now().since(at) < LEASE_MS).then_some(losses)
    }

    /// Where an archiver serves the feed of changes.
    pub(crate) fn changes_url(&self) -> Option<String> {
        let (at, url) = self.backups.changes_url.borrow().clone()?;
        (self.platform.now().since(at) < LEASE_MS).then_some(url)
    }

    /// How far the feed is behind, if an archiver serves one.
    pub(crate) fn feed_lag_ms(&self) -> Option<u64> {
        self.changes_url().map(|_| self.backups.feed_lag_ms.get())
    }

    /// What the nodes that answer know of archivers. An archiver asks only some of them.
    pub(crate) async fn describe_backups(&self) -> Backups {
        let answers = self.ask_peers(&PeerQuery::Backup, REPORT_TIMEOUT).await;
        let told = answers.values().filter_map(|answer| NodeBackup::deserialize(answer).ok());
        let mut nodes: Vec<NodeBackup> = told.chain([self.backup_here()]).collect();
        nodes.compact_sort_by_key(|one| one.node);
        Backups { nodes }
    }

    pub(crate) fn backup_here(&self) -> NodeBackup {
        NodeBackup {
            node: self.config.node.me.0,
            age_ms: self.backup_age_ms(),
            is_archive_empty: self.backups.is_archive_empty.get(),
            asked_ms_ago: self.backups.asked_at.get().map(|at| self.platform.now().since(at)),
            history_bytes: self.usage().history_bytes,
            history_bytes_max: self.config.log_history_size,
            changes_url: self.changes_url(),
        }
    }

    fn note_report(&self, Report { restorable, changes_url, feed_lag_ms, losses }: &Report) {
        let backups = &self.backups;
        let date = restorable.or(backups.restorable.get()).unwrap_or_else(|| self.now().date);
        backups.restorable.set(Some(date));
        backups.is_archive_empty.set(restorable.is_none());
        let now = self.platform.now();
        if let Some(text) = losses {
            let printable = text.chars().filter(|it| !it.is_control());
            backups.losses.replace(Some((now, printable.take(LOSSES_SIZE_MAX).collect())));
        }
        backups.losses.borrow_mut().take_if(|(at, _)| now.since(*at) >= LOSSES_HELD_MS);
        // It goes into a header.
        if let Some(url) =
            changes_url.clone().filter(|it| it.bytes().all(|it| it.is_ascii_graphic()))
        {
            backups.changes_url.replace(Some((now, url)));
            backups.feed_lag_ms.set(*feed_lag_ms);
        }
        if backups.saved.get().is_none_or(|saved| saved.0.abs_diff(date.0) >= SAVE_INTERVAL_MS) {
            backups.saved.set(Some(date));
            if let Err(error) = self.directory.write(FILE, &format!("{}\n", date.0)) {
                warn!(event = "file_not_written", file = FILE, "{error}");
            }
        }
    }
}
