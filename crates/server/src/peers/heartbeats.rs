//! The connections on which heartbeats leave, so that they do not wait behind data, and the thread
//! that speaks for the node while a turn keeps it from speaking.
//!
//! That thread only looks at the node's thread; [`Watch`] decides whether it is busy.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use causality::NodeId;
use host::{Activity, BUSY_INTERVAL, Watch};
use sorted::VecMap;
use tokio::sync::Notify;
use wire::Message;

use super::handshake::Framed;

/// Heartbeats are dropped while this many bytes wait for a peer that does not read.
const UNSENT_SIZE_MAX: usize = 64 * 1024;

/// The outgoing connections for heartbeats.
#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    lines: Mutex<VecMap<NodeId, Line>>,
    /// Whether a turn has begun, and whether a large message has made progress, in this interval.
    has_turned: AtomicBool,
    has_sent_large: AtomicBool,
    /// How often the peers have been told since the last turn began that this node is busy.
    reports_count: AtomicU32,
}

#[derive(Debug)]
struct Line {
    framed: Framed,
    unsent: Vec<u8>,
    broken: Arc<Notify>,
}

/// Closes a line when it is dropped, unless a newer one has taken its place.
struct InUse<'a> {
    heartbeats: &'a Heartbeats,
    peer: NodeId,
    broken: Arc<Notify>,
}

impl Heartbeats {
    /// Starts the thread that watches the calling one, until the heartbeats are dropped.
    pub(super) fn watch_this_thread(self: &Arc<Self>) -> io::Result<()> {
        let (heartbeats, thread) = (Arc::downgrade(self), Path::new("/proc/thread-self"));
        let thread = thread.canonicalize().unwrap_or_else(|_| thread.into());
        let builder = std::thread::Builder::new().name("heartbeats".into());
        builder.spawn(move || watch(&heartbeats, &thread)).map(drop)
    }

    /// Sends a peer's heartbeats over a connection, until that fails.
    pub(super) async fn serve(&self, peer: NodeId, framed: Framed) {
        let in_use = InUse { heartbeats: self, peer, broken: Arc::default() };
        let broken = Arc::clone(&in_use.broken);
        self.lines().insert(peer, Line { framed, unsent: Vec::new(), broken });
        in_use.broken.notified().await;
    }

    /// Ends the connection for a peer's heartbeats.
    pub(super) fn close(&self, peer: NodeId) {
        self.lines().remove(&peer).inspect(|line| line.broken.notify_one());
    }

    /// Sends a heartbeat; false if the peer has no connection for it.
    pub(super) fn send(&self, peer: NodeId, message: &Message) -> bool {
        self.lines().get_mut(&peer).is_some_and(|line| line.send(message))
    }

    pub(super) fn report_busy(&self) {
        self.reports_count.fetch_add(1, Relaxed);
        self.lines().values_mut().for_each(|line| _ = line.send(&Message::Busy));
    }

    pub(super) fn note_large_progress(&self) {
        self.has_sent_large.store(true, Relaxed);
    }

    /// Returns whether the peers have been told since the last turn that this node is busy.
    pub(super) fn begin_turn(&self) -> bool {
        self.has_turned.store(true, Relaxed);
        self.reports_count.swap(0, Relaxed) > 0
    }

    /// A report counts for two intervals: on a busy machine the watching thread wakes late.
    pub(super) fn busy_time(&self) -> Duration {
        2 * BUSY_INTERVAL * self.reports_count.load(Relaxed)
    }

    fn lines(&self) -> MutexGuard<'_, VecMap<NodeId, Line>> {
        self.lines.lock().expect("nothing panics while it writes to a socket")
    }
}

impl Line {
    fn send(&mut self, message: &Message) -> bool {
        let Framed { socket, encoder, .. } = &mut self.framed;
        if self.unsent.len() < UNSENT_SIZE_MAX {
            encoder.message(message, &mut self.unsent).expect("heartbeats are far below the limit");
        }
        match socket.try_write(&self.unsent) {
            Ok(count) => drop(self.unsent.drain(..count)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(_) => {
                self.broken.notify_one();
                return false;
            }
        }
        true
    }
}

impl Drop for InUse<'_> {
    fn drop(&mut self) {
        let mut lines = self.heartbeats.lines();
        if lines.get(&self.peer).is_some_and(|line| Arc::ptr_eq(&line.broken, &self.broken)) {
            lines.remove(&self.peer);
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "a thread of its own, which may wait")]
fn watch(heartbeats: &Weak<Heartbeats>, thread: &Path) {
    let stat = thread.join("stat");
    let io = thread.join("io");
    let mut watch = Watch::default();
    loop {
        std::thread::sleep(BUSY_INTERVAL);
        let Some(heartbeats) = heartbeats.upgrade() else { return };
        let has_turned = heartbeats.has_turned.swap(false, Relaxed);
        let activity = Activity {
            has_turned,
            is_computing: !has_turned && is_computing(&stat),
            has_sent_large: heartbeats.has_sent_large.swap(false, Relaxed),
            written_size: written_size(&io).unwrap_or(0),
        };
        if watch.is_busy(activity) {
            heartbeats.report_busy();
        }
    }
}

/// The bytes that a thread has handed to the operating system.
fn written_size(io: &Path) -> Option<u64> {
    let counts = std::fs::read_to_string(io).ok()?;
    counts.lines().find_map(|line| line.strip_prefix("wchar: "))?.parse().ok()
}

/// Whether a thread runs or waits for a processor. Without `/proc` it is taken to.
fn is_computing(stat: &Path) -> bool {
    let Ok(stat) = std::fs::read_to_string(stat) else { return true };
    // The state follows the thread's name, which may contain anything.
    stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('R'))
}
