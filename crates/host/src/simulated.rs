//! A platform in virtual time, for the simulator and for tests. Time moves only when it is told to,
//! tasks run only in [`SimPlatform::run`], and all choices come from a seed.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use causality::Millis;
use fastrand::Rng;
use node::Micros;
use redis::ProcessUsage;

use crate::platform::{Platform, Task};
use crate::signal::Signal;

/// The tasks that were woken. A waker must be fit for other threads, although there are none.
type Woken = Arc<Mutex<BTreeSet<u64>>>;

/// The sleeping tasks, by when they wake.
type Timers = Rc<RefCell<BTreeMap<(Micros, u64), Waker>>>;

/// Draws how long a job on another thread takes.
type JobTime = Box<dyn Fn(&mut Rng) -> Duration>;

/// The tasks and clocks of one simulated process.
pub struct SimPlatform {
    steady: Rc<Cell<Micros>>,
    wall: Cell<Millis>,
    rng: RefCell<Rng>,
    job_time: JobTime,
    tasks: RefCell<BTreeMap<u64, (Task<'static>, Waker)>>,
    woken: Woken,
    timers: Timers,
    /// The last number of a task or a timer.
    last: Cell<u64>,
    /// The wrong rule that the host follows.
    #[cfg(feature = "mutation")]
    pub mutation: Cell<Option<crate::Mutation>>,
}

struct TaskWaker(u64, Woken);

/// Removes a timer when its sleep is dropped.
struct Alarm(Timers, (Micros, u64));

impl SimPlatform {
    /// A platform whose jobs on other threads, flushes among them, take up to `job_ms_max`.
    #[must_use]
    pub fn new(seed: u64, job_ms_max: u64) -> Rc<Self> {
        Self::with_job_time(
            seed,
            Box::new(move |rng| Duration::from_millis(rng.u64(..=job_ms_max))),
        )
    }

    /// A platform that asks a function how long each job takes.
    #[must_use]
    pub fn with_job_time(seed: u64, job_time: JobTime) -> Rc<Self> {
        Rc::new(Self {
            steady: Rc::new(Cell::new(Micros(1 << 50))),
            wall: Cell::default(),
            rng: RefCell::new(Rng::with_seed(seed)),
            job_time,
            tasks: RefCell::default(),
            woken: Woken::default(),
            timers: Timers::default(),
            last: Cell::new(0),
            #[cfg(feature = "mutation")]
            mutation: Cell::new(None),
        })
    }

    /// Sets the clocks, and wakes the tasks whose sleep is over.
    pub fn set_time(&self, steady: Micros, wall: Millis) {
        self.steady.set(steady);
        self.wall.set(wall);
        let mut timers = self.timers.borrow_mut();
        while let Some(first) = timers.first_entry().filter(|first| first.key().0 <= steady) {
            first.remove().wake();
        }
    }

    /// When a task must run next.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Micros> {
        let now = (!lock(&self.woken).is_empty()).then(|| self.steady.get());
        now.or_else(|| self.timers.borrow().keys().next().map(|(end, _)| *end))
    }

    /// Runs the tasks that can, in a random order, until all wait.
    ///
    /// # Panics
    /// They never do. Time stands still meanwhile, so the simulation would hang.
    pub fn run(&self) {
        const POLLS_COUNT_MAX: usize = 5_000_000;
        for (count, number) in std::iter::from_fn(|| self.next_woken()).enumerate() {
            assert!(count < POLLS_COUNT_MAX, "the tasks of a process spin without progress");
            let Some((mut task, waker)) = self.tasks.borrow_mut().remove(&number) else { continue };
            if task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                self.tasks.borrow_mut().insert(number, (task, waker));
            }
        }
    }

    /// Drops all tasks, as the end of a process does.
    pub fn kill(&self) {
        // A task that is dropped may start another.
        while !self.tasks.take().is_empty() {}
    }

    /// Runs a test's future to its end, and moves time whenever all tasks wait.
    #[cfg(test)]
    pub(crate) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = std::pin::pin!(future);
        let waker = Waker::from(Arc::new(TaskWaker(0, Arc::clone(&self.woken))));
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
            self.set_time(self.next_deadline().expect("no deadlock"), self.wall.get());
            self.run();
        }
    }

    fn next_woken(&self) -> Option<u64> {
        let mut woken = lock(&self.woken);
        let place =
            if woken.len() > 1 { self.rng.borrow_mut().u64(..woken.len() as u64) } else { 0 };
        let number = *woken.iter().nth(usize::try_from(place).ok()?)?;
        woken.take(&number)
    }

    fn next_number(&self) -> u64 {
        self.last.update(|last| last + 1);
        self.last.get()
    }
}

impl Platform for SimPlatform {
    fn steady(&self) -> Micros {
        self.steady.get()
    }

    fn wall(&self) -> Millis {
        self.wall.get()
    }

    fn sleep_until(&self, moment: Micros) -> Task<'static> {
        let alarm = Alarm(Rc::clone(&self.timers), (moment, self.next_number()));
        let steady = Rc::clone(&self.steady);
        Box::pin(poll_fn(move |context| {
            let Alarm(timers, key) = &alarm;
            if steady.get() >= moment {
                return Poll::Ready(());
            }
            timers.borrow_mut().insert(*key, context.waker().clone());
            Poll::Pending
        }))
    }

    fn yield_now(&self) -> Task<'static> {
        // Now and then time passes, or nothing could ever arrive between two turns of a script.
        match self.rng.borrow_mut().u8(..4) {
            0 => self.sleep_until(self.steady() + Duration::from_millis(1)),
            _ => Box::pin(futures_lite::future::yield_now()),
        }
    }

    fn spawn(&self, task: Task<'static>) {
        let number = self.next_number();
        let waker = Waker::from(Arc::new(TaskWaker(number, Arc::clone(&self.woken))));
        waker.wake_by_ref();
        self.tasks.borrow_mut().insert(number, (task, waker));
    }

    fn offload(&self, pause: Duration, job: Box<dyn FnOnce() + Send>) -> Task<'static, Duration> {
        let took = (self.job_time)(&mut self.rng.borrow_mut());
        let (over, done) =
            (self.sleep_until(self.steady() + pause + took), Rc::new(Signal::default()));
        let signal = Rc::clone(&done);
        self.spawn(Box::pin(async move {
            over.await;
            job();
            signal.notify();
        }));
        Box::pin(async move {
            done.notified().await;
            took
        })
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        self.rng.borrow_mut().fill(bytes);
    }

    fn process(&self) -> (u32, Option<ProcessUsage>) {
        (0, None)
    }

    #[cfg(feature = "mutation")]
    fn mutation(&self) -> Option<crate::Mutation> {
        self.mutation.get()
    }
}

impl fmt::Debug for SimPlatform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimPlatform").field("steady", &self.steady.get()).finish_non_exhaustive()
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        lock(&self.1).insert(self.0);
    }
}

impl Drop for Alarm {
    fn drop(&mut self) {
        self.0.borrow_mut().remove(&self.1);
    }
}

fn lock(woken: &Woken) -> std::sync::MutexGuard<'_, BTreeSet<u64>> {
    woken.lock().expect("nothing panics while it holds this lock")
}
