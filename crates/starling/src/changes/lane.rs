//! Blocking jobs of the feed's port. Each kind has a lane of a few threads, so that no number of
//! requests makes more, and a slow bucket delays no login.

use std::sync::Arc;

use http::Problem;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

/// Runs so many jobs at a time, in the order of their arrival.
pub(super) struct Lane(Arc<Semaphore>);

impl Lane {
    pub(super) fn new(threads_count: usize) -> Self {
        Self(Arc::new(Semaphore::new(threads_count)))
    }

    /// Runs a job in its turn. One that has begun keeps its place even if nobody waits for it.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let place = Arc::clone(&self.0).acquire_owned().await.expect("it is never closed");
        let done = spawn_blocking(move || {
            let _place = place;
            job()
        });
        done.await.unwrap_or_else(|error| Err(Problem::not_ready(&error.to_string())))
    }
}
