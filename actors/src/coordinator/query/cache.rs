//! The result cache in a statement's life. A hit takes the place of planning, as a plan that returns the kept rows: the
//! decision comes before it, and quota and audit after it. A miss records its rows as they leave.

use std::{sync::Arc, time::Duration};

use arrow::array::RecordBatch;
use greylag_cluster::LinkState;
use tokio::time::timeout;

use super::{
    cache_key::{Cacheable, derive_key},
    planning::Prepared,
    restart::Restarts,
    state::Query,
};
use crate::{
    NodeCtx,
    ports::planner::{ExecutablePlan, Grant, References},
    result_cache::{CachedResult, Hit, Key, Landing, Lead, Recording, ResultCache, Tier},
};

/// Equal statements that a statement waits for, one after the other, before it runs beside them.
const FLIGHTS_MAX: usize = 2;
/// How long a statement's client may hold up those that wait for its result.
const STALL_MAX: Duration = Duration::from_millis(250);

/// A statement whose result is to be kept.
pub struct Miss {
    key: Key,
    began_unix_ms: u64,
    lead: Option<Lead>,
}

/// Returns the plan of a hit. This may wait for an equal statement.
pub async fn look_up(query: &Query, references: &References, grant: &Grant, restarts: &Restarts) -> Option<Prepared> {
    let cache = query.ctx().results.get().filter(|_| !references.statement.is_explain())?;
    let earlier = query.miss.lock().take();
    let cacheable @ Cacheable { key, .. } = derive_key(query, references, grant).ok()?;
    if let Some(miss) = earlier.filter(|miss| miss.key == key) {
        *query.miss.lock() = Some(miss);
        return None;
    }
    let (ctx, mut lead) = (query.ctx(), None);
    let began_unix_ms = ctx.environment.clock.unix_ms();
    // A later run has to reproduce the rows that have left.
    if restarts.run() == 1 && is_in_touch(ctx) {
        match find_or_lead(cache, key, check_age(ctx, cacheable)).await {
            Ok((tier, result)) => {
                query.history.note_cache(tier.name(), Some(measure_age(ctx, &result)));
                query.findings.lock().reads = result.reads().map(<[_]>::to_vec);
                cache.keep_statement(&references.statement);
                return Some(Prepared { references: references.clone(), grant: grant.clone(), plan: result });
            }
            Err(taken) => lead = taken,
        }
        query.history.note_cache("miss", None);
    }
    *query.miss.lock() = Some(Miss { key, began_unix_ms, lead });
    None
}

async fn find_or_lead(
    cache: &ResultCache,
    key: Key,
    is_fresh: impl Fn(&CachedResult) -> bool,
) -> Result<Hit, Option<Lead>> {
    for _ in 0..FLIGHTS_MAX {
        if let Some(result) = cache.find_in_memory(&key).filter(|result| is_fresh(result)) {
            return Ok((Tier::Memory, result));
        }
        match cache.flights.try_lead(key) {
            Ok(lead) => {
                let Some((tier, result)) = Box::pin(cache.find(&key, &is_fresh)).await else { return Err(Some(lead)) };
                cache.keep(key, &result, Some(tier));
                lead.land(Landing::Complete(result.clone()));
                return Ok((tier, result));
            }
            Err(flight) => match flight.wait().await {
                Landing::Complete(result) if is_fresh(result) => return Ok((Tier::Joined, result.clone())),
                Landing::Uncacheable => break,
                Landing::Complete(_) | Landing::Abandoned => {}
            },
        }
    }
    Err(None)
}

/// Edges refuse the decisions of a coordinator that has missed a change of policies. A hit asks no edge.
fn is_in_touch(ctx: &NodeCtx) -> bool {
    ctx.mesh.leader().0.is_some_and(|leader| {
        leader == ctx.node || ctx.mesh.links().borrow().get(&leader) == Some(&LinkState::Connected)
    })
}

/// Ages count from now, however long the statement then waits. A result from the future is of a node whose clock is
/// ahead, so its age is not known.
fn check_age(ctx: &NodeCtx, Cacheable { age_ms_max, .. }: Cacheable) -> impl Fn(&CachedResult) -> bool {
    let clock = &ctx.environment.clock;
    let oldest = clock.unix_ms().saturating_sub(age_ms_max);
    move |result| age_ms_max == u64::MAX || (oldest..=clock.unix_ms()).contains(&result.began_unix_ms)
}

fn measure_age(ctx: &NodeCtx, result: &CachedResult) -> u64 {
    ctx.environment.clock.unix_ms().saturating_sub(result.began_unix_ms)
}

/// For `EXPLAIN`. `None` if the node has no cache.
pub async fn describe(query: &Query, references: &References, grant: &Grant) -> Option<String> {
    let (ctx, cache) = (query.ctx(), query.ctx().results.get()?);
    Some(match derive_key(query, references, grant) {
        Err(reason) => format!("not used, since {reason}"),
        Ok(cacheable) => match Box::pin(cache.find(&cacheable.key, check_age(ctx, cacheable))).await {
            Some((tier, result)) => format!("hit in {}, {} ms old", tier.name(), measure_age(ctx, &result)),
            None => "miss".to_owned(),
        },
    })
}

/// Records the rows of one run, if its statement was a miss.
pub struct Recorder<'a> {
    query: &'a Query,
    recording: Option<Box<Recording>>,
    /// What is left of [`STALL_MAX`].
    patience: Duration,
}

impl<'a> Recorder<'a> {
    pub fn begin(query: &'a Query, plan: &dyn ExecutablePlan) -> Self {
        let began_unix_ms = query.miss.lock().as_ref().map(|miss| miss.began_unix_ms).filter(|_| plan.is_reusable());
        let recording = began_unix_ms.zip(query.ctx().results.get()).and_then(|(began_unix_ms, cache)| {
            Recording::begin(plan, began_unix_ms, cache.result_bytes_max, cache.recorded.clone()).map(Box::new)
        });
        Self { query, recording, patience: STALL_MAX }
    }

    /// Records a batch, and waits until `push` has handed it to the reader.
    pub async fn record_batch<F: Future>(
        &mut self,
        batch: RecordBatch,
        push: impl FnOnce(RecordBatch) -> F,
    ) -> F::Output {
        self.recording = self.recording.take().and_then(|recording| recording.add_batch(&batch)).map(Box::new);
        let mut pushing = std::pin::pin!(push(batch));
        if self.recording.is_none() {
            land(self.query, Landing::Uncacheable);
            return pushing.await;
        }
        let began = tokio::time::Instant::now();
        if let Ok(pushed) = timeout(self.patience, &mut pushing).await {
            self.patience = self.patience.saturating_sub(began.elapsed());
            return pushed;
        }
        land(self.query, Landing::Abandoned);
        pushing.await
    }

    /// Called after the last row.
    pub fn finish(self) {
        let key = self.query.miss.lock().as_ref().map(|miss| miss.key);
        match (
            key,
            self.query.ctx().results.get(),
            self.recording.and_then(|recording| recording.finish()).map(Arc::new),
        ) {
            (Some(key), Some(cache), Some(result)) => {
                cache.keep(key, &result, None);
                land(self.query, Landing::Complete(result));
            }
            _ => land(self.query, Landing::Uncacheable),
        }
    }
}

fn land(query: &Query, landing: Landing) {
    if let Some(lead) = query.miss.lock().as_mut().and_then(|miss| miss.lead.take()) {
        lead.land(landing);
    }
}
