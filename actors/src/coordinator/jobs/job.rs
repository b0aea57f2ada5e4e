//! A background statement. It runs whether or not a client reads it and stores its batches on disk. Any number of
//! readers can read them, from the beginning or from a resume point.
//!
//! INVARIANT: batches are numbered in the order the statement returned them, and each reader gets each of them once, in
//! order.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use futures::{StreamExt, stream};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, QueryId, Result,
    partial::find_start,
    resume::ResumePoint,
    statement::{BatchStream, JobState, Progress, RunningStatement},
};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use super::access::AccessSlot;
use crate::spill::{Place, SpillFile};

/// Clones refer to the same job.
#[derive(Clone)]
pub struct Job {
    inner: Arc<Inner>,
}

struct Inner {
    file: SpillFile,
    access: AccessSlot,
    state: Mutex<State>,
    changed: Notify,
}

struct State {
    begun: Option<(QueryId, SchemaRef)>,
    batches: Vec<Kept>,
    rows: u64,
    end: Option<Result<()>>,
    /// Time of the last request for the job, or of its end.
    last_used: Instant,
}

#[derive(Clone, Copy)]
struct Kept {
    place: Place,
    /// Resume point after this batch.
    prefix: ResumePoint,
}

impl Job {
    pub fn new(file: SpillFile) -> Self {
        let state = State { begun: None, batches: Vec::new(), rows: 0, end: None, last_used: Instant::now() };
        let (access, changed) = (AccessSlot::default(), Notify::new());
        Self { inner: Arc::new(Inner { file, access, state: Mutex::new(state), changed }) }
    }

    /// The policy decision under which its rows are produced.
    pub fn access(&self) -> &AccessSlot {
        &self.inner.access
    }

    /// Runs the statement to its end.
    pub async fn run(&self, starting: impl Future<Output = Result<RunningStatement>>) {
        let end = self.keep_all(starting).await;
        let mut state = self.inner.state.lock();
        state.last_used = Instant::now();
        state.end = Some(end);
        drop(state);
        self.inner.changed.notify_waiters();
    }

    async fn keep_all(&self, starting: impl Future<Output = Result<RunningStatement>>) -> Result<()> {
        let RunningStatement { query, schema, mut batches, digests, .. } = starting.await?;
        let mut prefix = find_start(&schema);
        self.inner.state.lock().begun = Some((query, schema));
        self.inner.changed.notify_waiters();
        while let Some(batch) = batches.next().await {
            let batch = batch?;
            prefix.extend(batch.num_rows(), digests.of(&batch));
            let place = self.inner.file.write(batch).await?;
            let mut state = self.inner.state.lock();
            state.batches.push(Kept { place, prefix });
            state.rows = prefix.rows;
            drop(state);
            self.inner.changed.notify_waiters();
        }
        Ok(())
    }

    /// Ends the job. Readers waiting for more rows get an error.
    pub fn abandon(&self) {
        let forgotten =
            || Err(MeshError::new(ErrorCode::Cancelled, "the statement was cancelled or its result was deleted"));
        self.inner.state.lock().end.get_or_insert_with(forgotten);
        self.inner.changed.notify_waiters();
    }

    pub fn progress(&self, node: NodeId) -> Progress {
        let mut state = self.inner.state.lock();
        state.last_used = Instant::now();
        let job_state = match &state.end {
            None => JobState::Running,
            Some(Ok(())) => JobState::Done,
            Some(Err(error)) => JobState::Failed(error.clone()),
        };
        Progress { node, rows: state.rows, state: job_state }
    }

    /// Time of the last request, if the job has ended.
    pub fn idle_since(&self) -> Option<Instant> {
        let state = self.inner.state.lock();
        state.end.is_some().then_some(state.last_used)
    }

    pub async fn ended(&self) {
        self.wait(|state| state.end.is_some().then_some(())).await
    }

    async fn wait<T>(&self, found: impl Fn(&mut State) -> Option<T>) -> T {
        loop {
            let mut changed = std::pin::pin!(self.inner.changed.notified());
            changed.as_mut().enable();
            if let Some(found) = found(&mut self.inner.state.lock()) {
                return found;
            }
            changed.await;
        }
    }

    /// Returns the rows after `resume`, or GL3012 if the result does not begin with the rows that `resume` describes.
    /// If the statement failed, its error follows after the stored rows.
    pub async fn results(&self, resume: ResumePoint) -> Result<RunningStatement> {
        let begun = self.wait(|state| match (&state.begun, &state.end) {
            (Some(begun), _) => Some(Ok(begun.clone())),
            (None, Some(Err(error))) => Some(Err(error.clone())),
            (None, Some(Ok(()))) => Some(Err(MeshError::internal("a job ended before it started"))),
            (None, None) => None,
        });
        let (query, schema) = begun.await?;
        let next = usize::try_from(resume.batches).unwrap_or(usize::MAX);
        let held = self.wait(|state| match next.checked_sub(1).map(|last| state.batches.get(last)) {
            None => Some(Ok(ResumePoint::default())),
            Some(Some(kept)) => Some(Ok(kept.prefix)),
            Some(None) => match state.end.clone()? {
                Ok(()) => Some(Ok(ResumePoint { rows: state.rows, ..ResumePoint::default() })),
                Err(error) => Some(Err(error)),
            },
        });
        if held.await? != resume {
            let message = "the rows already received are not the beginning of this result";
            return Err(MeshError::new(ErrorCode::ReplayDiffers, message));
        }
        Ok(RunningStatement::new(query, schema, self.read_from(next)))
    }

    fn read_from(&self, next: usize) -> BatchStream {
        stream::unfold(Some((self.clone(), next)), |reading| async move {
            let (job, next) = reading?;
            match job.wait(|state| state.step(next)).await {
                Step::Read(place) => {
                    let batch = job.inner.file.read(place).await;
                    let more = batch.is_ok().then_some((job, next + 1));
                    Some((batch, more))
                }
                Step::End => None,
                Step::Failed(error) => Some((Err(error), None)),
            }
        })
        .boxed()
    }
}

enum Step {
    Read(Place),
    End,
    Failed(MeshError),
}

impl State {
    fn step(&mut self, next: usize) -> Option<Step> {
        self.last_used = Instant::now();
        match (self.batches.get(next), &self.end) {
            (Some(kept), _) => Some(Step::Read(kept.place)),
            (None, Some(Ok(()))) => Some(Step::End),
            (None, Some(Err(error))) => Some(Step::Failed(error.clone())),
            (None, None) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch};
    use arrow::datatypes::Int64Type;
    use tokio::sync::mpsc;

    use greylag_protocol::resume::content;

    use super::*;
    use crate::spill::fixture;

    fn batch(n: i64) -> RecordBatch {
        let numbers: ArrayRef = Arc::new(Int64Array::from(vec![n; 4]));
        RecordBatch::try_from_iter([("n", numbers)]).unwrap()
    }

    type Feed = mpsc::UnboundedSender<Result<RecordBatch>>;

    /// A job whose statement returns the batches that the test sends.
    fn job() -> (Job, Feed, impl Future<Output = ()>) {
        let job = Job::new(fixture::space(1 << 20).file());
        let (feed, mut food) = mpsc::unbounded_channel();
        let batches = stream::poll_fn(move |cx| food.poll_recv(cx)).boxed();
        let running = RunningStatement::new(QueryId(uuid::Uuid::from_u128(1)), batch(0).schema(), batches);
        let runs = job.clone();
        (job, feed, async move { runs.run(async { Ok(running) }).await })
    }

    async fn read(job: &Job, resume: ResumePoint) -> Result<Vec<i64>> {
        let batches: Vec<_> = job.results(resume).await?.batches.collect().await;
        batches.into_iter().map(|batch| batch.map(|b| b.column(0).as_primitive::<Int64Type>().value(0))).collect()
    }

    fn prefix(batches: i64) -> ResumePoint {
        let mut prefix = ResumePoint::default();
        (0..batches).for_each(|n| prefix.extend(4, content(&batch(n))));
        prefix
    }

    #[tokio::test]
    async fn many_read_it_while_it_runs_and_after_from_where_they_want() {
        let (job, feed, running) = job();
        let feeding = async {
            for n in 0..5 {
                feed.send(Ok(batch(n))).unwrap();
                tokio::task::yield_now().await;
            }
            drop(feed);
        };
        let (_, _, early, other) =
            tokio::join!(running, feeding, read(&job, ResumePoint::default()), read(&job, prefix(3)));
        assert_eq!((early.unwrap(), other.unwrap()), (vec![0, 1, 2, 3, 4], vec![3, 4]));
        assert_eq!(read(&job, prefix(5)).await.unwrap(), Vec::<i64>::new());
        assert_eq!(job.progress(NodeId(1)), Progress { node: NodeId(1), rows: 20, state: JobState::Done });
        for wrong in [prefix(6), ResumePoint { rows: 1, ..prefix(2) }] {
            assert_eq!(read(&job, wrong).await.unwrap_err().code, ErrorCode::ReplayDiffers);
        }
    }

    #[tokio::test]
    async fn its_error_comes_after_its_rows() {
        let (job, feed, running) = job();
        feed.send(Ok(batch(0))).unwrap();
        feed.send(Err(MeshError::new(ErrorCode::Deadline, "late"))).unwrap();
        running.await;
        let mut rows = job.results(ResumePoint::default()).await.unwrap().batches;
        assert!(rows.next().await.unwrap().is_ok());
        assert_eq!(rows.next().await.unwrap().unwrap_err().code, ErrorCode::Deadline);
        assert!(rows.next().await.is_none());
        assert!(matches!(job.progress(NodeId(1)).state, JobState::Failed(error) if error.code == ErrorCode::Deadline));
    }

    #[tokio::test]
    async fn whoever_waits_for_one_that_is_stopped_is_told() {
        let (job, feed, running) = job();
        feed.send(Ok(batch(0))).unwrap();
        let reading = async {
            let mut rows = job.results(ResumePoint::default()).await.unwrap().batches;
            assert!(rows.next().await.unwrap().is_ok());
            job.abandon();
            assert_eq!(rows.next().await.unwrap().unwrap_err().code, ErrorCode::Cancelled);
        };
        tokio::select! {
            () = running => unreachable!("the job still accepts batches"),
            () = reading => {}
        }
    }

    #[tokio::test]
    async fn one_that_cannot_start_says_why() {
        let job = Job::new(fixture::space(1 << 20).file());
        job.run(async { Err(MeshError::new(ErrorCode::QueueFull, "full")) }).await;
        assert_eq!(read(&job, ResumePoint::default()).await.unwrap_err().code, ErrorCode::QueueFull);
    }
}
