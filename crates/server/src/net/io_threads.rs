//! IO threads: they read, write and encrypt for clients, beside the thread that executes.
//!
//! A connection on such a thread has a *pipe*: one small buffer for each direction, which the
//! executing thread uses as it would use the kernel's. A task on the IO thread, the *pump*, moves
//! bytes between the pipe and the socket.
//!
//! Invariants: the pump reads only into an empty pipe, so a client that the host does not read from
//! is held up as it would be without the thread. No system call is made while a pipe is locked.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::mem::take;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, Waker, ready};

use host::platform::{Stream, Task};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use super::socket::{Review, Socket};

/// The most bytes that one read takes, and that wait in a pipe to be sent.
const INPUT_SIZE_MAX: usize = 64 * 1024;
const OUTPUT_SIZE_MAX: usize = 128 * 1024;

/// Pipes are outside the clients' budget. Once those of a thread hold this much, because clients
/// do not read, each takes only a little, which is enough to make progress.
const PIPED_SIZE_MAX: usize = 8 << 20;
const SCARCE_SIZE: usize = 4 * 1024;

/// The IO threads of a node. They run until the process ends.
#[derive(Debug)]
pub(crate) struct IoThreads {
    threads: Vec<Arc<IoThread>>,
}

#[derive(Debug)]
struct IoThread {
    runtime: Handle,
    /// The pumps that have work. Waking each from another thread would take a system call.
    due: Mutex<Vec<Waker>>,
    bell: Notify,
    /// The bytes in all its pipes.
    piped_size: AtomicUsize,
}

/// What the two threads of a connection share.
#[derive(Debug)]
struct Shared {
    socket: Mutex<Socket>,
    pipe: Mutex<Pipe>,
    thread: Arc<IoThread>,
}

#[derive(Debug, Default)]
struct Pipe {
    input: Vec<u8>,
    /// The client has closed its half, behind `input`.
    has_ended: bool,
    output: Vec<u8>,
    /// The bytes of `output`, and those that the pump has taken and not yet sent.
    unsent_size: usize,
    /// Nothing follows `output`.
    is_finished: bool,
    is_established: bool,
    is_dropped: bool,
    failure: Option<(ErrorKind, String)>,
    reader: Option<Waker>,
    writer: Option<Waker>,
    pump: Option<Waker>,
}

/// The executing thread's end of a connection.
#[derive(Debug)]
struct PipedStream {
    shared: Arc<Shared>,
    address: IpAddr,
    names_user: bool,
    /// The pump starts at the first use, so a rejected client costs no handshake.
    is_started: Cell<bool>,
}

/// The socket of a connection, for as long as that is open.
#[derive(Clone, Debug)]
pub(super) struct PipedSocket(Weak<Shared>);

/// The IO thread's end.
struct Pump {
    shared: Arc<Shared>,
    /// What was taken from the pipe, and how much of it has been written.
    output: Vec<u8>,
    written_size: usize,
    is_shut_down: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no thread panics while it moves bytes")
}

impl IoThreads {
    pub(crate) fn start(count: usize) -> io::Result<Self> {
        let start = |number| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
            let (handle, (due, bell, piped_size)) = (runtime.handle().clone(), Default::default());
            let thread = Arc::new(IoThread { runtime: handle, due, bell, piped_size });
            let own = Arc::clone(&thread);
            let builder = std::thread::Builder::new().name(format!("io-{number}"));
            builder.spawn(move || runtime.block_on(own.wake_pumps())).map(|_| thread)
        };
        Ok(Self { threads: (1..=count).map(start).collect::<io::Result<_>>()? })
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.threads.is_empty()
    }

    /// Moves a connection to the thread that has fewest. `open` adds TLS.
    pub(super) fn adopt(
        &self,
        tcp: TcpStream,
        (address, names_user): (IpAddr, bool),
        open: impl FnOnce(TcpStream) -> io::Result<Socket>,
    ) -> io::Result<(Box<dyn Stream>, PipedSocket)> {
        let thread = self.threads.iter().min_by_key(|thread| Arc::strong_count(thread));
        let thread = Arc::clone(thread.expect("there are threads"));
        let (tcp, entered) = (tcp.into_std()?, thread.runtime.enter());
        let socket = Mutex::new(open(TcpStream::from_std(tcp)?)?);
        drop(entered);
        let shared = Arc::new(Shared { socket, pipe: Mutex::default(), thread });
        let socket = PipedSocket(Arc::downgrade(&shared));
        Ok((
            Box::new(PipedStream { shared, address, names_user, is_started: false.into() }),
            socket,
        ))
    }
}

impl PipedSocket {
    pub(super) fn is_open(&self) -> bool {
        self.0.strong_count() > 0
    }

    /// See [`Socket::pass`].
    pub(super) fn pass(&self, review: Review) -> bool {
        let Some(shared) = self.0.upgrade() else { return true };
        lock(&shared.socket).pass(review)
    }
}

impl IoThread {
    /// How much a pipe may hold now, of what it may hold at most.
    fn room(&self, size_max: usize) -> usize {
        let is_scarce = self.piped_size.load(Ordering::Relaxed) >= PIPED_SIZE_MAX;
        if is_scarce { SCARCE_SIZE } else { size_max }
    }

    fn hold(&self, size: usize) {
        self.piped_size.fetch_add(size, Ordering::Relaxed);
    }

    fn release(&self, size: usize) {
        let before = self.piped_size.fetch_sub(size, Ordering::Relaxed);
        assert!(before >= size, "bytes are counted before the other thread sees them");
    }

    async fn wake_pumps(&self) {
        loop {
            self.bell.notified().await;
            let due = take(&mut *lock(&self.due));
            due.into_iter().for_each(Waker::wake);
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let pipe = lock(&self.pipe);
        self.thread.release(pipe.input.capacity() + pipe.unsent_size);
    }
}

impl Pipe {
    fn check(&self) -> io::Result<()> {
        self.failure.clone().map_or(Ok(()), |(kind, text)| Err(io::Error::new(kind, text)))
    }
}

impl PipedStream {
    fn pipe(&self) -> MutexGuard<'_, Pipe> {
        if !self.is_started.replace(true) {
            let shared = Arc::clone(&self.shared);
            let pump = Pump { shared, output: Vec::new(), written_size: 0, is_shut_down: false };
            self.shared.thread.runtime.spawn(pump.run());
        }
        lock(&self.shared.pipe)
    }

    fn wake_pump(&self, mut pipe: MutexGuard<'_, Pipe>) {
        let Some(pump) = pipe.pump.take() else { return };
        drop(pipe);
        let mut due = lock(&self.shared.thread.due);
        due.push(pump);
        let is_first = due.len() == 1;
        drop(due);
        if is_first {
            self.shared.thread.bell.notify_one();
        }
    }

    /// Ready once `is_ready` holds, or the connection has failed.
    fn poll(
        &self,
        context: &Context<'_>,
        is_ready: fn(&Pipe) -> bool,
        waker: fn(&mut Pipe) -> &mut Option<Waker>,
    ) -> Poll<io::Result<()>> {
        let mut pipe = self.pipe();
        if is_ready(&pipe) {
            return Poll::Ready(Ok(()));
        }
        pipe.check()?;
        *waker(&mut pipe) = Some(context.waker().clone());
        Poll::Pending
    }
}

impl Stream for PipedStream {
    fn address(&self) -> IpAddr {
        self.address
    }

    fn ends(&self) -> io::Result<(String, String)> {
        lock(&self.shared.socket).ends()
    }

    fn reject(&self, bytes: &[u8]) {
        lock(&self.shared.socket).reject(bytes);
    }

    fn handshake(&self) -> Option<Task<'_, io::Result<()>>> {
        let established = |context: &mut Context<'_>| {
            self.poll(context, |pipe| pipe.is_established, |pipe| &mut pipe.reader)
        };
        lock(&self.shared.socket).is_handshaking().then(|| Box::pin(poll_fn(established)) as _)
    }

    fn certified_user(&self) -> Option<String> {
        self.names_user.then(|| lock(&self.shared.socket).certified_name()).flatten()
    }

    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(context, |pipe| !pipe.input.is_empty() || pipe.has_ended, |pipe| &mut pipe.reader)
    }

    fn poll_writable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(context, |pipe| pipe.unsent_size == 0, |pipe| &mut pipe.writer)
    }

    fn try_read_buf(&self, input: &mut Vec<u8>) -> io::Result<usize> {
        let mut pipe = self.pipe();
        if pipe.input.is_empty() {
            let nothing = pipe.check().and(Err(ErrorKind::WouldBlock.into()));
            return if pipe.has_ended { Ok(0) } else { nothing };
        }
        // The host has paid for the capacity, and for no more.
        let count = pipe.input.len().min((input.capacity() - input.len()).max(1));
        input.extend(pipe.input.drain(..count));
        if pipe.input.is_empty() {
            self.shared.thread.release(take(&mut pipe.input).capacity());
            self.wake_pump(pipe);
        }
        Ok(count)
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut pipe = self.pipe();
        pipe.check()?;
        let room = self.shared.thread.room(OUTPUT_SIZE_MAX).saturating_sub(pipe.unsent_size);
        let count = bytes.len().min(room);
        if count == 0 {
            return if bytes.is_empty() { Ok(0) } else { Err(ErrorKind::WouldBlock.into()) };
        }
        pipe.output.extend_from_slice(&bytes[..count]);
        pipe.unsent_size += count;
        self.shared.thread.hold(count);
        self.wake_pump(pipe);
        Ok(count)
    }

    /// The pump needs no help.
    fn has_unsent(&self) -> bool {
        false
    }

    fn flush(&self) -> io::Result<()> {
        self.pipe().check()
    }

    fn cork(&self) {
        lock(&self.shared.socket).cork();
    }

    fn finish(&self) -> bool {
        let mut pipe = self.pipe();
        let is_sent = pipe.unsent_size == 0;
        pipe.is_finished = true;
        self.wake_pump(pipe);
        is_sent
    }

    fn is_abandoned(&self) -> bool {
        lock(&self.shared.socket).is_abandoned()
    }

    fn shut_down(&self) -> io::Result<()> {
        self.finish();
        Ok(())
    }
}

impl Drop for PipedStream {
    fn drop(&mut self) {
        let mut pipe = lock(&self.shared.pipe);
        pipe.is_dropped = true;
        self.wake_pump(pipe);
    }
}

impl Pump {
    async fn run(mut self) {
        let Err(error) = poll_fn(|context| self.poll(context)).await else { return };
        let mut pipe = lock(&self.shared.pipe);
        pipe.failure = Some((error.kind(), error.to_string()));
        let waiting = [pipe.reader.take(), pipe.writer.take()];
        drop(pipe);
        waiting.into_iter().flatten().for_each(Waker::wake);
    }

    /// Ready when the host has dropped the stream; what then does not fit the socket is lost.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let shared = Arc::clone(&self.shared);
        let socket = lock(&shared.socket);
        let mut pipe = lock(&shared.pipe);
        pipe.pump = Some(context.waker().clone());
        let (is_dropped, mut is_established) = (pipe.is_dropped, pipe.is_established);
        drop(pipe);
        if !is_established && socket.poll_handshake(context)?.is_ready() {
            is_established = true;
            self.change(|pipe| pipe.is_established = true, |pipe| pipe.reader.take());
        }
        if is_established {
            let _ = self.poll_write(&socket, context)?;
            let _ = self.poll_read(&socket, context)?;
        }
        if is_dropped { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    /// Changes the pipe, and wakes who waits for that.
    fn change(&self, change: impl FnOnce(&mut Pipe), waker: fn(&mut Pipe) -> Option<Waker>) {
        let mut pipe = lock(&self.shared.pipe);
        change(&mut pipe);
        let waker = waker(&mut pipe);
        drop(pipe);
        waker.into_iter().for_each(Waker::wake);
    }

    fn poll_write(&mut self, socket: &Socket, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            while self.written_size < self.output.len() || socket.has_unsent() {
                ready!(socket.tcp.poll_write_ready(context))?;
                match socket.try_write(&self.output[self.written_size..]) {
                    Ok(count) => self.written_size += count,
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    Err(error) => return Poll::Ready(Err(error)),
                }
            }
            let (sent_size, mut is_finished) = (take(&mut self.written_size), false);
            let mut output = Vec::new();
            let exchange = |pipe: &mut Pipe| {
                pipe.unsent_size -= sent_size;
                (output, is_finished) = (take(&mut pipe.output), pipe.is_finished);
            };
            self.change(exchange, |pipe| pipe.writer.take_if(|_| pipe.unsent_size == 0));
            self.shared.thread.release(sent_size);
            self.output = output;
            if self.output.is_empty() {
                let is_due = is_finished && !std::mem::replace(&mut self.is_shut_down, true);
                return Poll::Ready(if is_due { socket.shut_down() } else { Ok(()) });
            }
        }
    }

    fn poll_read(&self, socket: &Socket, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let is_wanted = |pipe: &Pipe| pipe.input.is_empty() && !pipe.has_ended && !pipe.is_dropped;
        while is_wanted(&lock(&self.shared.pipe)) {
            ready!(socket.poll_readable(context))?;
            let mut input = Vec::with_capacity(self.shared.thread.room(INPUT_SIZE_MAX));
            match socket.try_read_buf(&mut input) {
                Ok(count) => {
                    // Most requests are short, and may wait in the pipe for long.
                    let input = input.clone();
                    self.shared.thread.hold(input.capacity());
                    let arrive =
                        |pipe: &mut Pipe| (pipe.input, pipe.has_ended) = (input, count == 0);
                    self.change(arrive, |pipe| pipe.reader.take());
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        Poll::Ready(Ok(()))
    }
}
