//! Threads for long computations: planning a statement and running its plan. A tokio task that computes without
//! yielding blocks its worker thread and every task queued there. So each such statement runs in a lane: a small tokio
//! runtime that runs nothing else meanwhile. The operating system shares the processors between lanes and gives long
//! computations a lower priority.
//!
//! INVARIANT: a lane is reused only once all tasks of its previous work have ended. Aborting a task does not end it
//! while it computes; until then the lane holds what it was given to keep (a statement's permit to run).

use std::{
    any::Any,
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll},
    time::Duration,
};

use greylag_protocol::Backoff;
use parking_lot::Mutex;
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinHandle,
    time::{Instant, sleep},
};

use super::{
    nice::{self, ThreadNumber},
    processor::LaneThreads,
    shutdown::shut_down_aside,
};

/// Stack size of each thread that parses, plans, runs or drops a statement, since these recurse over its tree. Only
/// address space is reserved; memory is used as deep as a thread has recursed.
pub const QUERY_STACK_BYTES: usize = 256 << 20;
/// Lanes in use at a time; further work waits.
pub const LANES_MAX: usize = 256;
/// Idle lanes kept for reuse, with each number of threads.
const FREE_MAX: usize = 32;
/// Time after which a lane's threads get a lower priority.
const LONG: Duration = Duration::from_secs(1);
/// How often running lanes are checked for that.
const LOOK: Duration = Duration::from_millis(250);
/// Pauses between checks of a lane whose work has ended but whose tasks have not.
const ENDING_LOOK: Backoff = Backoff { min: Duration::from_millis(1), max: Duration::from_millis(100) };

pub(super) type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

#[derive(Debug)]
pub(super) struct Lanes {
    /// Runs the tasks that wait for a free lane.
    waiting: Handle,
    room: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// By the number of their threads.
    free: BTreeMap<usize, Vec<Lane>>,
    used: BTreeMap<u64, Used>,
    number: u64,
    closed: bool,
}

#[derive(Debug)]
struct Used {
    since: Instant,
    threads: LaneThreads,
    /// Raising a thread's priority again needs privileges, so a lowered lane is not reused.
    lowered: bool,
}

impl Lanes {
    /// Tasks that wait for a free lane run on `waiting`.
    pub(super) fn new(waiting: Handle) -> Arc<Self> {
        let room = Arc::new(Semaphore::new(LANES_MAX));
        let lanes = Arc::new(Self { waiting, room, state: Mutex::default() });
        lanes.waiting.spawn(lower_long(Arc::downgrade(&lanes)));
        lanes
    }

    /// Runs `work` on a lane with this many threads, and drops `kept` once the work and all tasks that it spawned have
    /// really ended.
    pub(super) fn run(
        self: &Arc<Self>,
        threads: usize,
        work: Work,
        kept: Box<dyn Any + Send>,
    ) -> tokio::task::AbortHandle {
        if let Ok(permit) = self.room.clone().try_acquire_owned() {
            return self.start(threads, work, kept, permit).abort_handle();
        }
        let lanes = self.clone();
        let waiting = self.waiting.spawn(async move {
            let Ok(permit) = lanes.room.clone().acquire_owned().await else { return };
            let mut running = Aborting(lanes.start(threads, work, kept, permit));
            // The task itself has already reported a panic.
            let _ = (&mut running.0).await;
        });
        waiting.abort_handle()
    }

    fn start(
        self: &Arc<Self>,
        threads: usize,
        work: Work,
        kept: Box<dyn Any + Send>,
        permit: OwnedSemaphorePermit,
    ) -> JoinHandle<()> {
        let free = self.state.lock().free.get_mut(&threads).and_then(Vec::pop);
        let Some(lane) = free.or_else(|| Lane::new(threads)) else {
            tracing::error!("the system cannot start more threads; the statement runs on shared threads");
            return self.waiting.spawn(async move {
                let _kept = (kept, permit);
                work.await;
            });
        };
        let runtime = lane.runtime.handle.clone();
        let mut state = self.state.lock();
        state.number += 1;
        let number = state.number;
        state.used.insert(number, Used { since: Instant::now(), threads: lane.threads.clone(), lowered: false });
        drop(state);
        let lease = Lease { lanes: self.clone(), number, lane, _kept: (kept, permit) };
        runtime.spawn(Leased { work: Some(work), lease: Some(lease) })
    }

    fn free(&self, number: u64, lane: Lane) {
        let mut state = self.state.lock();
        let lowered = state.used.remove(&number).is_none_or(|used| used.lowered);
        if !lowered && !state.closed {
            let free = state.free.entry(lane.workers).or_default();
            if free.len() < FREE_MAX {
                return free.push(lane);
            }
        }
        drop(state);
        drop(lane);
    }

    /// Lanes in use end with their work.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        let free = std::mem::take(&mut state.free);
        drop(state);
        drop(free);
    }

    fn lower(&self, now: Instant) {
        for used in self.state.lock().used.values_mut().filter(|used| !used.lowered && now - used.since >= LONG) {
            used.lowered = true;
            used.threads.list_numbers().iter().for_each(|thread| thread.lower(nice::LONG));
        }
    }
}

async fn lower_long(lanes: Weak<Lanes>) {
    loop {
        sleep(LOOK).await;
        let Some(lanes) = lanes.upgrade() else { return };
        lanes.lower(Instant::now());
    }
}

#[derive(Debug)]
struct Lane {
    runtime: Background,
    workers: usize,
    /// The threads that are running.
    threads: LaneThreads,
}

impl Lane {
    /// `None` if the system cannot start more threads.
    fn new(workers: usize) -> Option<Self> {
        let threads = LaneThreads::default();
        let started = threads.clone();
        let stopped = threads.clone();
        // After a panic, the list of threads is dropped too.
        let building = catch_unwind(AssertUnwindSafe(move || {
            Builder::new_multi_thread()
                .worker_threads(workers)
                .thread_name("greylag-lane")
                .thread_stack_size(QUERY_STACK_BYTES)
                .on_thread_start(move || {
                    ThreadNumber::own().lower(nice::QUERY);
                    started.enter();
                })
                .on_thread_stop(move || stopped.leave())
                .enable_all()
                .build()
        }));
        let runtime = building.ok()?.ok()?;
        let runtime = Background { handle: runtime.handle().clone(), runtime: Some(runtime) };
        Some(Self { runtime, workers, threads })
    }
}

/// A runtime that may be dropped anywhere, even on its own threads.
#[derive(Debug)]
struct Background {
    handle: Handle,
    /// `None` only while being dropped.
    runtime: Option<Runtime>,
}

impl Drop for Background {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            shut_down_aside(runtime);
        }
    }
}

/// A lane while it is in use.
struct Lease {
    lanes: Arc<Lanes>,
    number: u64,
    lane: Lane,
    _kept: (Box<dyn Any + Send>, OwnedSemaphorePermit),
}

impl Lease {
    fn tasks(&self) -> usize {
        self.lane.runtime.handle.metrics().num_alive_tasks()
    }

    /// Called by the work's own task just before it ends.
    fn end(self) {
        if self.tasks() <= 1 {
            return self.free();
        }
        let waiting = self.lanes.waiting.clone();
        waiting.spawn(async move {
            let mut looks = 0;
            while self.tasks() > 0 {
                looks += 1;
                sleep(ENDING_LOOK.delay(looks)).await;
            }
            self.free();
        });
    }

    fn free(self) {
        self.lanes.free(self.number, self.lane);
    }
}

struct Leased {
    work: Option<Work>,
    lease: Option<Lease>,
}

impl Future for Leased {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match &mut self.work {
            Some(work) => work.as_mut().poll(context),
            None => Poll::Ready(()),
        }
    }
}

impl Drop for Leased {
    fn drop(&mut self) {
        // Dropping the work aborts the tasks it owns.
        self.work = None;
        if let Some(lease) = self.lease.take() {
            lease.end();
        }
    }
}

struct Aborting(JoinHandle<()>);

impl Drop for Aborting {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use tokio::{sync::oneshot, time::timeout};

    use super::*;
    use crate::environment::{Cores, QuerySpawner, work::QueryThreads};

    const SOON: Duration = Duration::from_secs(60);

    /// Computes without yielding until `stop` is set.
    struct Spinning {
        stop: Arc<AtomicBool>,
        spins: Arc<AtomicUsize>,
    }

    impl Spinning {
        fn new() -> Self {
            Self { stop: Arc::default(), spins: Arc::default() }
        }

        fn work(&self) -> Work {
            let (stop, spins) = (self.stop.clone(), self.spins.clone());
            Box::pin(async move {
                spins.fetch_add(1, Ordering::SeqCst);
                while !stop.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            })
        }

        async fn spins(&self, count: usize) {
            until(|| self.spins.load(Ordering::SeqCst) == count).await;
        }
    }

    impl Drop for Spinning {
        fn drop(&mut self) {
            self.stop.store(true, Ordering::Relaxed);
        }
    }

    async fn until(condition: impl Fn() -> bool) {
        let waiting = async {
            while !condition() {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(SOON, waiting).await.unwrap();
    }

    fn free(threads: &QueryThreads) -> usize {
        threads.lanes.state.lock().free.values().map(Vec::len).sum()
    }

    async fn answered(threads: &QueryThreads) {
        let (send, receive) = oneshot::channel();
        let work = async move { send.send(std::thread::current().name().map(str::to_owned)).unwrap() };
        threads.compute(Cores::All, Box::pin(work), Box::new(()));
        assert_eq!(timeout(SOON, receive).await.unwrap().unwrap().as_deref(), Some("greylag-lane"));
    }

    #[tokio::test]
    async fn work_that_never_waits_holds_nobody_up() {
        let (threads, spinning) = (QueryThreads::start().unwrap(), Spinning::new());
        let many = 2 * std::thread::available_parallelism().unwrap().get() + 1;
        for _ in 0..many {
            threads.compute(Cores::All, spinning.work(), Box::new(()));
        }
        spinning.spins(many).await;
        answered(&threads).await;
        let (send, receive) = oneshot::channel();
        threads.spawn(Box::pin(async move { send.send(()).unwrap() }));
        timeout(SOON, receive).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_lane_and_what_it_keeps_are_free_once_the_work_stands_still_and_not_when_it_is_aborted() {
        let (threads, spinning, kept) = (QueryThreads::start().unwrap(), Spinning::new(), Arc::new(()));
        // One computes itself; the other spawns a task that computes and is aborted when the work is dropped.
        let inner = spinning.work();
        let outer = async move {
            let mut tasks = tokio::task::JoinSet::new();
            tasks.spawn(inner);
            std::future::pending::<()>().await;
        };
        let running =
            [spinning.work(), Box::pin(outer)].map(|work| threads.compute(Cores::All, work, Box::new(kept.clone())));
        spinning.spins(2).await;
        running.iter().for_each(|running| running.abort());
        answered(&threads).await;
        assert_eq!(Arc::strong_count(&kept), 3);
        spinning.stop.store(true, Ordering::Relaxed);
        until(|| Arc::strong_count(&kept) == 1).await;
        until(|| threads.lanes.state.lock().used.is_empty()).await;
        assert_eq!(free(&threads), 3);
        answered(&threads).await;
        until(|| free(&threads) == 3).await;
    }

    #[tokio::test]
    async fn work_over_the_most_lanes_waits_for_one() {
        let threads = QueryThreads::start().unwrap();
        let all = threads.lanes.room.clone().acquire_many_owned(LANES_MAX as u32).await.unwrap();
        let (send, receive) = oneshot::channel();
        let kept = Arc::new(());
        threads.compute(Cores::All, Box::pin(async move { send.send(()).unwrap() }), Box::new(()));
        let unwanted = threads.compute(Cores::All, Box::pin(std::future::pending()), Box::new(kept.clone()));
        unwanted.abort();
        until(|| Arc::strong_count(&kept) == 1).await;
        drop(all);
        timeout(SOON, receive).await.unwrap().unwrap();
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn who_computes_for_long_goes_last_and_leaves_no_slow_thread_behind() {
        let (threads, spinning) = (QueryThreads::start().unwrap(), Spinning::new());
        threads.compute(Cores::All, spinning.work(), Box::new(()));
        spinning.spins(1).await;
        let numbers = threads.lanes.state.lock().used.values().next().unwrap().threads.clone();
        let priorities = || -> Vec<i32> {
            // SAFETY: the arguments are plain numbers.
            let of = |thread: &ThreadNumber| unsafe { libc::getpriority(libc::PRIO_PROCESS as _, thread.raw()) };
            numbers.list_numbers().iter().map(of).collect()
        };
        assert!(!priorities().is_empty());
        until(|| priorities().iter().all(|nice| *nice >= nice::LONG)).await;
        spinning.stop.store(true, Ordering::Relaxed);
        until(|| threads.lanes.state.lock().used.is_empty()).await;
        assert_eq!(free(&threads), 0);
    }
}
