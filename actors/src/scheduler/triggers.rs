//! One run of a trigger: check its condition if that is due, put the new firings into its outbox, and deliver the
//! outbox in order.
//!
//! A trigger on memories looks for those that were created after a mark in the Raft log. Firing directly from
//! `remember` would lose a memory whose coordinator dies just after the commit.
//!
//! A webhook contains no rows, because the outbox is stored in the log, and because no policy was asked about the
//! webhook's receiver.

use arrow::{array::RecordBatch, temporal_conversions::timestamp_ms_to_datetime};
use futures::TryStreamExt;
use greylag_cluster::environment::Cores;
use greylag_protocol::{
    MeshError, Result,
    memories::Recalled,
    state::{
        Command, Condition, Firing, OpenRun, Outbox, Outcome, PENDING_MAX, RunCommand, Trigger, name_trigger_subject,
    },
    statement::BatchStream,
    text::json,
};
use ring::hmac;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{core::INTERVAL_MS_MIN, statements::JobStatements};
use crate::{
    NodeCtx,
    management::check_principal,
    memories::{ID_BYTES_MAX, MemoryReader, SimilaritySearch, TEXT_BYTES_MAX, check_text},
    task::computed,
};

const NAME_BYTES_MAX: usize = 63;
/// Most rows of a condition's result that are compared. Further rows are ignored.
const ROWS_MAX: usize = 10_000;
/// The value of `Outbox::checked_unix_ms` that makes the next check due immediately.
const CHECK_AGAIN: u64 = 0;

/// The meaning of `Outbox::mark` for a condition on rows: a digest of the result at the last check. It is a sum over
/// the rows, so their order does not matter. It is keyed, so the log reveals nothing about them.
#[derive(Clone, Copy, PartialEq, Eq)]
struct RowsDigest(u64);

/// The meaning of `Outbox::mark` for a condition on memories: the creation time of the last memory that was examined.
#[derive(Clone, Copy)]
struct LastExamined {
    created_unix_us: i64,
}

impl RowsDigest {
    fn from_mark(mark: u64) -> Self {
        Self(mark)
    }

    fn to_mark(self) -> u64 {
        self.0
    }
}

impl LastExamined {
    fn from_mark(mark: u64) -> Self {
        Self { created_unix_us: mark as i64 }
    }

    fn to_mark(self) -> u64 {
        self.created_unix_us.unsigned_abs()
    }
}

/// The result of checking a condition.
struct Observation {
    /// The next value of `Outbox::mark`.
    mark: u64,
    events: Vec<Event>,
}

/// One reason to fire.
struct Event {
    /// The `type` in the webhook's body.
    kind: &'static str,
    /// The `data` in the webhook's body, without the trigger's name.
    data: Value,
}

struct ResultSummary {
    digest: RowsDigest,
    rows: usize,
}

/// Validates a trigger without its tables, which need not exist yet. Fails with GL6002, or with the syntax error of its
/// query.
pub async fn validate_trigger(ctx: &NodeCtx, trigger: &Trigger) -> Result<()> {
    let is_plain = trigger.name.chars().all(|c| c.is_ascii_alphanumeric() || "-_/".contains(c));
    if !is_plain || !(1..=NAME_BYTES_MAX).contains(&trigger.name.len()) {
        return Err(MeshError::invalid_resource(format!(
            "a name has 1 to {NAME_BYTES_MAX} letters, digits, `-`, `_` and `/`"
        )));
    }
    if trigger.every_ms < INTERVAL_MS_MIN {
        return Err(MeshError::invalid_resource("`check_every` must be at least 1 second"));
    }
    if let Some(principal) = &trigger.principal {
        check_principal(principal)?;
    }
    match &trigger.condition {
        Condition::Similar { .. } if trigger.principal.is_none() => {
            return Err(MeshError::invalid_resource("`similar_to` needs the `principal` whose memories are meant"));
        }
        Condition::Similar { text, .. } => check_text("similar_to", text, TEXT_BYTES_MAX)?,
        Condition::Rows { sql } => validate_query(ctx, sql.clone()).await?,
    }
    ctx.connectors.open_webhook(trigger, &*ctx.secrets).await?;
    Ok(())
}

/// Checks the condition and delivers the outbox. Pending firings are delivered even if the check fails.
pub(super) async fn run_trigger(
    statements: &JobStatements,
    trigger: &Trigger,
    outbox: &Outbox,
    run: OpenRun,
) -> Result<()> {
    let checked = check_condition(statements, trigger, outbox, run).await;
    deliver_pending(statements.ctx(), &name_trigger_subject(&trigger.name)).await?;
    checked
}

/// Parses the query both alone and in the form in which it is run.
async fn validate_query(ctx: &NodeCtx, sql: String) -> Result<()> {
    let engine = ctx.engine.clone();
    let parsing = async move {
        engine.parse(&sql)?;
        engine.parse(&limit_rows(&sql))?;
        Ok(())
    };
    computed(&ctx.computing, Cores::One, "parsing", (), parsing).await
}

/// Checks the condition, and proposes its new firings together with the mark that keeps them from being found again.
async fn check_condition(statements: &JobStatements, trigger: &Trigger, outbox: &Outbox, run: OpenRun) -> Result<()> {
    let room = PENDING_MAX.saturating_sub(outbox.pending.len());
    if room == 0 {
        return Ok(());
    }
    let is_due = run.began_unix_ms >= outbox.checked_unix_ms.saturating_add(trigger.every_ms);
    let observation = match &trigger.condition {
        // This run only has to deliver. Memories are checked in every run, because `remember` requests runs early.
        Condition::Rows { .. } if !is_due => return Ok(()),
        Condition::Rows { sql } => observe_rows(statements, sql, RowsDigest::from_mark(outbox.mark)).await?,
        Condition::Similar { text, threshold } => {
            observe_memories(statements, text, *threshold, outbox.mark, room).await?
        }
    };
    let ctx = statements.ctx();
    let now_unix_ms = ctx.environment.clock.unix_ms();
    // If the events fill the outbox, there may be more that did not fit.
    let is_complete = observation.events.len() < room;
    let command = RunCommand::Fire {
        run: run.id,
        after: outbox.mark,
        mark: observation.mark,
        checked_unix_ms: if is_complete { run.began_unix_ms } else { CHECK_AGAIN },
        firings: observation.events.into_iter().map(|event| build_firing(trigger, event, now_unix_ms)).collect(),
    };
    propose_command(ctx, &name_trigger_subject(&trigger.name), command).await
}

/// Sends the pending firings, the oldest first, and stops at the first that is not accepted.
async fn deliver_pending(ctx: &NodeCtx, subject: &str) -> Result<()> {
    ctx.mesh.catch_up().await?;
    let state = ctx.mesh.state();
    let Some((trigger, outbox)) = state.find_trigger(subject) else { return Ok(()) };
    if outbox.pending.is_empty() {
        return Ok(());
    }
    let webhook = ctx.connectors.open_webhook(trigger, &*ctx.secrets).await?;
    for firing in &outbox.pending {
        webhook.deliver_firing(firing).await?;
        propose_command(ctx, subject, RunCommand::Deliver { id: firing.id.clone() }).await?;
    }
    Ok(())
}

/// Reports one event if the query's result is not empty and differs from that of the previous check.
async fn observe_rows(statements: &JobStatements, sql: &str, previous: RowsDigest) -> Result<Observation> {
    let ctx = statements.ctx();
    let key = hmac::Key::new(hmac::HMAC_SHA256, &ctx.mesh.mask_salt().await?.0);
    let batches = statements.read_rows(&limit_rows(sql)).await?.batches;
    let result = computed(&ctx.computing, Cores::One, "comparing", (), summarize_result(key, batches)).await?;
    let mut events = Vec::new();
    if result.rows > 0 && result.digest != previous {
        events.push(Event { kind: "trigger.rows", data: json!({ "rows": result.rows }) });
    }
    Ok(Observation { mark: result.digest.to_mark(), events })
}

fn limit_rows(sql: &str) -> String {
    format!("SELECT * FROM ({sql}\n) AS found LIMIT {ROWS_MAX}")
}

async fn summarize_result(key: hmac::Key, mut batches: BatchStream) -> Result<ResultSummary> {
    let mut sum = 0_u64;
    let mut rows = 0;
    while let Some(batch) = batches.try_next().await? {
        for row in 0..batch.num_rows() {
            sum = sum.wrapping_add(digest_row(&key, &batch, row)?);
        }
        rows += batch.num_rows();
    }
    Ok(ResultSummary { digest: RowsDigest(sum), rows })
}

/// Returns the first eight bytes of the HMAC of a row's values, written as JSON.
fn digest_row(key: &hmac::Key, batch: &RecordBatch, row: usize) -> Result<u64> {
    let columns = batch.columns().iter().zip(batch.schema_ref().fields());
    let values = columns.map(|(column, field)| json::value(column, row, field)).collect::<Result<Vec<_>>>()?;
    let tag = hmac::sign(key, values.join(",").as_bytes());
    Ok(tag.as_ref().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes)))
}

/// Reports an event for each memory after the mark that is similar to the text, but at most `room` of them. The
/// threshold is in thousandths.
async fn observe_memories(
    statements: &JobStatements,
    text: &str,
    threshold: u32,
    mark: u64,
    room: usize,
) -> Result<Observation> {
    let reader = MemoryReader::open(&statements.service, &statements.session)?;
    let after_unix_us = LastExamined::from_mark(mark).created_unix_us;
    let until_unix_us = match reader.find_latest(1).await?.pop() {
        Some(newest) if newest.created_unix_us > after_unix_us => newest.created_unix_us,
        _ => return Ok(Observation { mark, events: Vec::new() }),
    };
    let score_min = f64::from(threshold) / 1_000.0;
    let search = SimilaritySearch { text, score_min, after_unix_us, until_unix_us, limit: room };
    let similar = reader.find_similar(search).await?;
    // If the search has reached its limit, the next check continues after the last memory that it returned.
    let created_unix_us = similar.get(room - 1).map_or(until_unix_us, |last| last.created_unix_us);
    let last_examined = LastExamined { created_unix_us };
    Ok(Observation { mark: last_examined.to_mark(), events: similar.iter().map(describe_memory).collect() })
}

fn describe_memory(memory: &Recalled) -> Event {
    // Another program may have written a longer id, which would not fit into the outbox.
    let id = if memory.id.len() <= ID_BYTES_MAX { Some(&memory.id) } else { None };
    Event { kind: "trigger.memory", data: json!({ "memory": id, "score": memory.score }) }
}

fn build_firing(trigger: &Trigger, event: Event, at_unix_ms: u64) -> Firing {
    let Event { kind, mut data } = event;
    data["trigger"] = json!(trigger.name);
    let timestamp = timestamp_ms_to_datetime(at_unix_ms as i64).unwrap_or_default().and_utc().to_rfc3339();
    let body = json!({ "type": kind, "timestamp": timestamp, "data": data }).to_string();
    Firing { id: format!("msg_{}", Uuid::new_v4().simple()), at_unix_ms, body }
}

async fn propose_command(ctx: &NodeCtx, subject: &str, command: RunCommand) -> Result<()> {
    match ctx.mesh.propose(Command::Run { subject: subject.to_owned(), command }).await? {
        Outcome::Refused(error) => Err(error),
        _ => Ok(()),
    }
}
