//! The signals to stop, and the thread that ends the process when the node's own cannot.
//!
//! Such an exit is a crash, which the store survives: acknowledged writes are in the log.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info};

/// How many seconds after the signal a node must have begun to stop, and must have ended. Service
/// managers are told to wait for a minute.
const BEGIN_SECONDS_MAX: u32 = 10;
const END_SECONDS_MAX: u32 = 55;

/// How far the node's thread has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Starting,
    Serving,
    Stopping,
}

/// Sees to it that a signal ends the process.
#[derive(Clone, Debug)]
pub(super) struct StopWatcher(Arc<Mutex<Stage>>);

impl StopWatcher {
    /// Catches the signals from now on.
    pub(super) fn start() -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let signalled = {
            let _entered = runtime.enter();
            stop_signal()?
        };
        let watcher = Self(Arc::new(Mutex::new(Stage::Starting)));
        let watching = watcher.clone();
        std::thread::Builder::new().name("signals".into()).spawn(move || {
            runtime.block_on(signalled);
            std::process::exit(watching.await_end());
        })?;
        Ok(watcher)
    }

    pub(super) fn enter(&self, stage: Stage) {
        *self.stage() = stage;
    }

    /// Gives the node its time to stop, and returns the exit code of one that has not.
    #[expect(clippy::disallowed_methods, reason = "a thread of its own, which may wait")]
    fn await_end(&self) -> i32 {
        // A start may end anywhere, and joining can take a minute. As process 1 of a container it
        // would otherwise ignore the signal.
        if *self.stage() == Stage::Starting {
            info!(event = "stopped", "stopped during startup");
            return 0;
        }
        // Sleeps are counted, so that a pause of the whole process is only one of them.
        let mut seconds = 0;
        while seconds < self.seconds_max() {
            std::thread::sleep(Duration::from_secs(1));
            seconds += 1;
        }
        error!(
            event = "stop_forced",
            "the node is stuck {seconds} s after the signal to stop, and exits without saving"
        );
        1
    }

    fn seconds_max(&self) -> u32 {
        if *self.stage() == Stage::Stopping { END_SECONDS_MAX } else { BEGIN_SECONDS_MAX }
    }

    fn stage(&self) -> MutexGuard<'_, Stage> {
        self.0.lock().expect("nothing panics while it holds this lock")
    }
}

/// Catches the signals to stop from now on, and returns the wait for one.
pub(super) fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupted.recv() => {}
            _ = terminated.recv() => {}
        }
    })
}
