//! Threads for work that must not block the async worker threads: blocking calls run on tokio's blocking threads, query
//! work on separate runtimes. Work that mostly waits shares one; long computations each get a [lane](super::lanes).

use std::{
    any::Any,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::AbortHandle,
};

use super::{
    Blocking, Cores, QuerySpawner,
    lanes::{Lanes, QUERY_STACK_BYTES},
    nice::{self, ThreadNumber},
    processor,
    shutdown::shut_down_aside,
};

#[derive(Debug)]
pub(super) struct BlockingThreads;

impl Blocking for BlockingThreads {
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            // An error means that the work panicked or the runtime is shutting down; the caller notices that its result
            // is missing.
            let _ = tokio::task::spawn_blocking(work).await;
        })
    }
}

/// One thread per core for work that mostly waits, and lanes for computations. The operating system shares the cores
/// between these and the node's main runtime, which has priority.
#[derive(Debug)]
pub(super) struct QueryThreads {
    /// `None` only while being dropped.
    runtime: Option<Runtime>,
    cores: usize,
    pub(super) lanes: Arc<Lanes>,
}

impl QueryThreads {
    pub(super) fn start() -> io::Result<Self> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let runtime = Builder::new_multi_thread()
            .worker_threads(cores)
            .thread_name("greylag-query")
            .thread_stack_size(QUERY_STACK_BYTES)
            .on_thread_start(|| ThreadNumber::own().lower(nice::QUERY))
            .enable_all()
            .build()?;
        let lanes = Lanes::new(runtime.handle().clone());
        Ok(Self { runtime: Some(runtime), cores, lanes })
    }
}

impl QuerySpawner for QueryThreads {
    fn spawn(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) -> AbortHandle {
        match &self.runtime {
            Some(runtime) => runtime.spawn(work).abort_handle(),
            None => tokio::spawn(work).abort_handle(),
        }
    }

    fn within(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        match &self.runtime {
            Some(runtime) => Box::pin(Within { runtime: runtime.handle().clone(), work }),
            None => work,
        }
    }

    fn measure_thread(&self) -> Duration {
        processor::measure_thread()
    }

    fn compute(
        &self,
        cores: Cores,
        work: Pin<Box<dyn Future<Output = ()> + Send>>,
        kept: Box<dyn Any + Send>,
    ) -> AbortHandle {
        match cores {
            Cores::Shared => self.spawn(Box::pin(async move {
                let _kept = kept;
                work.await;
            })),
            Cores::One => self.lanes.run(1, work, kept),
            Cores::All => self.lanes.run(self.cores, work, kept),
        }
    }
}

/// Work that is polled here and belongs to another runtime.
struct Within {
    runtime: Handle,
    work: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Future for Within {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let runtime = self.runtime.clone();
        let _entered = runtime.enter();
        self.work.as_mut().poll(cx)
    }
}

impl Drop for QueryThreads {
    fn drop(&mut self) {
        self.lanes.close();
        if let Some(runtime) = self.runtime.take() {
            shut_down_aside(runtime);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn blocking_work_is_finished_when_the_future_is() {
        let (send, receive) = std::sync::mpsc::channel();
        BlockingThreads.run(Box::new(move || send.send(7).unwrap())).await;
        assert_eq!(receive.try_recv(), Ok(7));
    }

    #[tokio::test]
    async fn query_work_runs_elsewhere_and_the_threads_may_be_dropped_here() {
        let threads = QueryThreads::start().unwrap();
        let (send, receive) = tokio::sync::oneshot::channel();
        threads.spawn(Box::pin(async move {
            send.send(std::thread::current().name().map(str::to_owned)).unwrap();
        }));
        assert_eq!(receive.await.unwrap().as_deref(), Some("greylag-query"));
        drop(threads);
    }
}
