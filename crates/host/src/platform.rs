//! Everything that a host needs from the world outside. It reaches nothing else, so the same host
//! runs on an operating system and in the simulator. Its log goes to `tracing`, which gives nothing
//! back.
//!
//! A host has one thread. Its tasks wait only for each other and for the futures of these traits.

use core::net::IpAddr;
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use causality::{Incarnation, Instant, Millis, NodeId};
use futures_lite::FutureExt as _;
use node::{MemberStatus, Micros, SavedTime};
use redis::ProcessUsage;
use replica::{ProcessorClock, Stopwatch};
use wire::Message;

use crate::mutation::Mutation;

/// A future of the host's thread.
pub type Task<'a, T = ()> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A client's connection.
pub(crate) type Socket = dyn Stream;

/// Clocks, tasks, threads and randomness.
pub trait Platform: fmt::Debug {
    /// The monotonic clock. It advances during a suspend, and never jumps.
    fn steady(&self) -> Micros;
    /// The wall clock. It can jump, so it is only displayed, and compared between nodes.
    fn wall(&self) -> Millis;
    /// The clock by which a command runs out of time. In virtual time none does.
    fn processor_clock(&self) -> ProcessorClock {
        Stopwatch::NO_CLOCK
    }
    /// Ends when the monotonic clock has reached `moment`.
    fn sleep_until(&self, moment: Micros) -> Task<'static>;
    /// Ends after the sockets were polled and the other tasks have run.
    fn yield_now(&self) -> Task<'static>;
    /// Runs a task until it ends, or the process does.
    fn spawn(&self, task: Task<'static>);
    /// Runs a job on another thread after `pause`, whether or not the result is awaited. The result
    /// is how long the job took.
    fn offload(&self, pause: Duration, job: Box<dyn FnOnce() + Send>) -> Task<'static, Duration>;
    /// Fills `bytes` with randomness that is fit for secrets.
    fn fill_random(&self, bytes: &mut [u8]);
    /// The id of the process, and the processor time that it has used if that is known.
    fn process(&self) -> (u32, Option<ProcessUsage>);
    /// The wrong rule that a test has enabled.
    #[cfg(feature = "mutation")]
    fn mutation(&self) -> Option<Mutation> {
        None
    }
}

/// The small files of the data directory, beside the store.
pub trait Directory {
    /// The text of a file; `None` if it cannot be read.
    fn read(&self, name: &str) -> Option<String>;
    /// Replaces a file at once. Only its owner may read it.
    fn write(&self, name: &str, text: &str) -> io::Result<()>;
    /// The same without waiting for the disk: a power failure may damage the file.
    fn write_unsynced(&self, name: &str, text: &str) -> io::Result<()> {
        self.write(name, text)
    }
    /// Saves the incarnation durably.
    fn save_incarnation(&self, incarnation: Incarnation) -> io::Result<()>;
    /// Durably saves that the node has passed the startup check in an incarnation.
    fn save_checked(&self, incarnation: Incarnation) -> io::Result<()>;
    /// Saves cluster time for the next process. A reboot invalidates it.
    fn save_time(&self, time: SavedTime) -> io::Result<()>;
}

/// The links to other nodes. What they receive goes into the [`Inbox`](crate::Inbox).
pub trait Links {
    /// Sends messages, with one write for each peer. Those without a connection are dropped.
    fn send_all(&self, messages: &mut dyn Iterator<Item = (NodeId, Message)>);
    /// Ends the connection to a peer, and discards what has not reached it. It is dialled again.
    fn reset(&self, peer: NodeId);
    /// Tells the peers nearby that this node lives, but that its messages are late.
    fn report_busy(&self);
    /// Notes that a turn begins. Returns whether the peers have been told since the last one that
    /// this node is busy: the links do so by themselves, during a long turn or a large message.
    fn begin_turn(&self) -> bool;
    /// How much of the present turn the node may have spent working, rather than hanging.
    fn busy_time(&self) -> Duration {
        Duration::MAX
    }
    /// Keeps links to these members from now on.
    fn follow(&self, members: &[MemberStatus]);
    /// Sets the incarnation that later handshakes announce.
    fn set_incarnation(&self, incarnation: Incarnation);
    /// The state of the link to a peer.
    fn state(&self, peer: NodeId) -> LinkState;
    /// Whether a node that is no member yet could prove that it belongs to the cluster.
    fn lets_nodes_join(&self) -> bool;
    /// Why there is no link to a peer, if a secret or a certificate was refused at the last try.
    fn refusal(&self, _peer: NodeId) -> Option<String> {
        None
    }
    /// When this node's certificate expires, if it has one.
    fn certificate_expiry(&self) -> Option<Millis> {
        None
    }
}

/// What the driver knows about one link.
#[derive(Clone, Copy, Debug, Default)]
pub struct LinkState {
    /// It has a connection.
    pub is_up: bool,
    /// An operator has cut it, to simulate a partition.
    pub is_cut: bool,
    /// How many messages were dropped because its queue was full.
    pub dropped_count: u64,
    /// How many bytes were sent, after compression.
    pub sent_size: u64,
}

/// A client's connection. No method blocks: `WouldBlock` is the only error that is not fatal. One
/// task at a time may wait for each direction.
pub trait Stream: fmt::Debug {
    /// The client's IP address.
    fn address(&self) -> IpAddr;
    /// The client's end and this node's, with their ports.
    fn ends(&self) -> io::Result<(String, String)>;
    /// Sends a last word without a handshake, if that does not block.
    fn reject(&self, bytes: &[u8]);
    /// The handshake that must precede reads and writes, if there is one.
    fn handshake(&self) -> Option<Task<'_, io::Result<()>>>;
    /// The user that the client's certificate names.
    fn certified_user(&self) -> Option<String>;
    /// Ready when there may be something to read.
    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>>;
    /// Ready when something may be written.
    fn poll_writable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>>;
    /// Appends the available bytes and returns their count; 0 at end of stream.
    fn try_read_buf(&self, input: &mut Vec<u8>) -> io::Result<usize>;
    /// Writes as many bytes as fit.
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize>;
    /// Whether written bytes are still buffered here, so that [`Self::flush`] must follow.
    fn has_unsent(&self) -> bool;
    /// Sends buffered bytes, as many as fit.
    fn flush(&self) -> io::Result<()>;
    /// Holds output back for a moment, so that it arrives together with the end of the stream.
    fn cork(&self) {}
    /// Says that nothing more will be written. Returns whether the stream can be dropped without
    /// loss; if not, it is to be asked again once it is writable.
    fn finish(&self) -> bool {
        !self.has_unsent()
    }
    /// Whether the other end has hung up. Unread input may remain.
    fn is_abandoned(&self) -> bool;
    /// Shuts down the sending side.
    fn shut_down(&self) -> io::Result<()>;
}

impl dyn Platform {
    #[cfg(feature = "mutation")]
    pub(crate) fn is_mutated(&self, mutation: Mutation) -> bool {
        self.mutation() == Some(mutation)
    }

    #[cfg(not(feature = "mutation"))]
    pub(crate) const fn is_mutated(&self, _: Mutation) -> bool {
        false
    }

    /// The monotonic clock in milliseconds.
    pub(crate) fn now(&self) -> Instant {
        self.steady().instant()
    }

    /// Converts a past instant to wall time.
    pub(crate) fn date(&self, moment: Instant) -> Millis {
        self.wall().minus(self.now().since(moment))
    }

    pub(crate) fn sleep(&self, span: Duration) -> Task<'static> {
        self.sleep_until(self.steady() + span)
    }

    /// The output of `future`; `None` if `span` passes first.
    pub(crate) async fn timeout<F: Future>(&self, span: Duration, future: F) -> Option<F::Output> {
        self.timeout_at(self.steady() + span, future).await
    }

    pub(crate) async fn timeout_at<F: Future>(&self, end: Micros, future: F) -> Option<F::Output> {
        unless(future, async { self.sleep_until(end).await }).await
    }

    /// Like [`Platform::offload`], for a job with a result.
    pub(crate) fn compute<T: Send + 'static, J: FnOnce() -> T + Send + 'static>(
        &self,
        pause: Duration,
        job: J,
    ) -> impl Future<Output = (T, Duration)> + use<T, J> {
        const SOUND: &str = "a job does not panic";
        let result = Arc::new(Mutex::new(None));
        let written = Arc::clone(&result);
        let done =
            self.offload(pause, Box::new(move || *written.lock().expect(SOUND) = Some(job())));
        async move {
            let took = done.await;
            let result = result.lock().expect(SOUND).take();
            (result.expect(SOUND), took)
        }
    }

    pub(crate) fn random<const SIZE: usize>(&self) -> [u8; SIZE] {
        let mut bytes = [0; SIZE];
        self.fill_random(&mut bytes);
        bytes
    }
}

impl dyn Links {
    pub(crate) fn send(&self, messages: impl IntoIterator<Item = (NodeId, Message)>) {
        self.send_all(&mut messages.into_iter());
    }
}

impl dyn Stream {
    /// Waits until there may be something to read.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        poll_fn(|context| self.poll_readable(context)).await
    }

    /// Writes all bytes, without a timeout.
    pub(crate) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() || self.has_unsent() {
            match self.try_write(bytes) {
                Ok(count) => bytes = &bytes[count..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    poll_fn(|context| self.poll_writable(context)).await?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns when the other end has hung up, but not within the first second: a client may close
    /// its half of the connection and still wait for replies.
    pub(crate) async fn abandoned(&self, platform: &(dyn Platform + 'static)) {
        loop {
            platform.sleep(Duration::from_secs(1)).await;
            if self.is_abandoned() {
                return;
            }
        }
    }
}

/// The output of `future`; `None` if `end` comes first. A tie goes to `future`.
pub(crate) async fn unless<F: Future>(future: F, end: impl Future) -> Option<F::Output> {
    let ended = async {
        end.await;
        None
    };
    async { Some(future.await) }.or(ended).await
}

/// A sleep that is kept from one wait to the next while its end stays the same.
#[derive(Default)]
pub(crate) struct Timer(Option<(Micros, Task<'static>)>);

impl Timer {
    /// Ready once `moment` is reached; never if it is `None`.
    pub(crate) fn poll(
        &mut self,
        platform: &dyn Platform,
        moment: Option<Micros>,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        self.0.take_if(|(end, _)| Some(*end) != moment);
        let Some(moment) = moment else { return Poll::Pending };
        let (_, sleep) = self.0.get_or_insert_with(|| (moment, platform.sleep_until(moment)));
        sleep.as_mut().poll(context).map(|()| self.0 = None)
    }
}
