//! Task execution in a simulation: all work runs on the host's own runtime. With threads, the order of completion would
//! not depend on the seed alone.

use std::{
    pin::Pin,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use greylag_cluster::environment::{Blocking, QuerySpawner};
use parking_lot::Mutex;
use rand::Rng;
use rand_chacha::ChaCha8Rng;

#[derive(Debug)]
pub struct Inline;

impl Blocking for Inline {
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        work();
        Box::pin(std::future::ready(()))
    }
}

#[derive(Debug)]
pub struct HostTasks;

impl QuerySpawner for HostTasks {
    fn spawn(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) -> tokio::task::AbortHandle {
        tokio::spawn(work).abort_handle()
    }
}

/// Starts work after a seeded delay. tokio runs tasks in the order in which they were woken, and real threads do not.
#[derive(Debug)]
pub struct Jitter {
    random: Mutex<ChaCha8Rng>,
    /// What faults add to each use of the disk.
    pub disk_delay_ms: AtomicU64,
}

impl Jitter {
    pub fn new(random: ChaCha8Rng) -> Self {
        Self { random: Mutex::new(random), disk_delay_ms: AtomicU64::new(0) }
    }

    fn draw_delay(&self, base_ms: u64) -> impl Future<Output = ()> + use<> {
        let delay_ms = base_ms + self.random.lock().random_range(0..8u64).saturating_sub(5);
        async move {
            if delay_ms > 0 {
                tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            }
        }
    }
}

impl Blocking for Jitter {
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let delay = self.draw_delay(self.disk_delay_ms.load(Ordering::Relaxed));
        // A task of its own: like a thread, it goes on when its caller is dropped.
        let delayed = async move {
            delay.await;
            work();
        };
        Box::pin(async move { drop(tokio::spawn(delayed).await) })
    }
}

impl QuerySpawner for Jitter {
    fn spawn(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) -> tokio::task::AbortHandle {
        let delay = self.draw_delay(0);
        let delayed = async move {
            delay.await;
            work.await;
        };
        tokio::spawn(delayed).abort_handle()
    }
}
