//! Processor time of the threads that run statements, as the operating system counts it. Time in which a thread waits
//! or is not scheduled does not count.

use std::{cell::RefCell, sync::Arc, time::Duration};

use parking_lot::Mutex;

use super::nice::ThreadNumber;

thread_local! {
    /// The threads of the lane that this thread belongs to.
    static OWN_LANE: RefCell<Option<LaneThreads>> = const { RefCell::new(None) };
}

/// The threads of one lane. Clones refer to the same threads.
#[derive(Debug, Clone, Default)]
pub(super) struct LaneThreads(Arc<Mutex<Members>>);

#[derive(Debug, Default)]
struct Members {
    running: Vec<(ThreadNumber, libc::clockid_t)>,
    /// The processor time of the threads that have ended.
    ended: Duration,
}

impl LaneThreads {
    /// Adds the calling thread.
    pub(super) fn enter(&self) {
        let Some(clock) = find_own_clock() else { return };
        self.0.lock().running.push((ThreadNumber::own(), clock));
        OWN_LANE.set(Some(self.clone()));
    }

    /// Removes the calling thread, whose clock cannot be read once it has ended.
    pub(super) fn leave(&self) {
        let mut members = self.0.lock();
        members.running.retain(|(number, _)| *number != ThreadNumber::own());
        members.ended += measure_thread();
    }

    pub(super) fn list_numbers(&self) -> Vec<ThreadNumber> {
        self.0.lock().running.iter().map(|(number, _)| *number).collect()
    }

    fn read(&self) -> Duration {
        let members = self.0.lock();
        let running: Duration = members.running.iter().map(|(_, clock)| read_clock(*clock)).sum();
        members.ended + running
    }
}

/// Measures the processor time of all threads of a lane. A lane runs one statement at a time, so this is the
/// statement's time, with that of the tasks that it has spawned. Any thread may read it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LaneClock {
    threads: LaneThreads,
    start: Duration,
}

impl LaneClock {
    /// Starts a clock for the lane of the calling thread. Returns `None` on threads that statements share, in
    /// simulations, and on other systems than Linux.
    pub fn start() -> Option<Self> {
        let threads = OWN_LANE.with_borrow(Clone::clone)?;
        let start = threads.read();
        Some(Self { threads, start })
    }

    /// Returns the processor time since the start.
    pub fn read(&self) -> Duration {
        self.threads.read().saturating_sub(self.start)
    }
}

/// Returns the processor time of the calling thread.
pub(super) fn measure_thread() -> Duration {
    read_clock(libc::CLOCK_THREAD_CPUTIME_ID)
}

/// A clock that cannot be read counts as zero.
fn read_clock(clock: libc::clockid_t) -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for the write, and an unknown clock only returns an error.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    Duration::from_secs(time.tv_sec.unsigned_abs()) + Duration::from_nanos(time.tv_nsec.unsigned_abs())
}

/// Returns a clock of the calling thread that other threads can read too.
#[cfg(target_os = "linux")]
fn find_own_clock() -> Option<libc::clockid_t> {
    let mut clock = 0;
    // SAFETY: the calling thread exists, and `clock` is valid for the write.
    let error = unsafe { libc::pthread_getcpuclockid(libc::pthread_self(), &raw mut clock) };
    (error == 0).then_some(clock)
}

#[cfg(not(target_os = "linux"))]
fn find_own_clock() -> Option<libc::clockid_t> {
    None
}

#[cfg(test)]
#[cfg(target_os = "linux")]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use std::{sync::mpsc, thread};

    use super::*;

    const BURNED: Duration = Duration::from_millis(30);

    fn burn() {
        let start = measure_thread();
        while measure_thread() - start < BURNED {}
    }

    #[test]
    fn a_lane_counts_the_work_of_running_and_ended_threads_but_not_their_sleep() {
        assert!(LaneClock::start().is_none());
        let threads = LaneThreads::default();
        threads.enter();
        burn();
        let clock = LaneClock::start().unwrap();
        let (burned, has_burned) = mpsc::channel();
        let (end, may_end) = mpsc::channel();
        let other = thread::spawn(move || {
            threads.enter();
            burn();
            burned.send(()).unwrap();
            may_end.recv().unwrap();
            threads.leave();
        });
        has_burned.recv().unwrap();
        thread::sleep(BURNED * 4);
        let while_running = clock.read();
        end.send(()).unwrap();
        other.join().unwrap();
        for time in [while_running, clock.read()] {
            assert!((BURNED..BURNED * 2).contains(&time), "{time:?}");
        }
    }
}
