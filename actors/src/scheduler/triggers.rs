//! One run of a trigger: check its condition if that is due, put what fires into its outbox, and deliver that in order.

use std::{sync::Arc, time::Duration};

use arrow::temporal_conversions::timestamp_ms_to_datetime;
use futures::TryStreamExt;
use greylag_cluster::environment::Cores;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    state::{
        Command, Condition, ControlState, Firing, OpenRun, Outbox, Outcome, PENDING_MAX, ResourceId, RunCommand,
        Trigger,
    },
    text::json,
};
use ring::hmac;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    INTERVAL_MS_MIN,
    statements::{OwnStatements, name_scheduler},
};
use crate::{
    NodeCtx,
    management::check_principal,
    memories::{ID_BYTES_MAX, MemoryReader, TEXT_BYTES_MAX, check_text},
    task::computed,
};

const NAME_BYTES_MAX: usize = 63;
/// Of a condition's result. Further ones are not compared.
const ROWS_MAX: usize = 10_000;

/// GL6002, or the error of a text that is not a query. Its tables need not exist yet.
pub async fn validate_trigger(ctx: &NodeCtx, trigger: &Trigger) -> Result<()> {
    let refuse = |why: &str| Err(MeshError::new(ErrorCode::InvalidResource, why));
    let is_plain = trigger.name.chars().all(|c| c.is_ascii_alphanumeric() || "-_/".contains(c));
    if !is_plain || !(1..=NAME_BYTES_MAX).contains(&trigger.name.len()) {
        return refuse(&format!("a name has 1 to {NAME_BYTES_MAX} letters, digits, `-`, `_` and `/`"));
    }
    if trigger.every_ms < INTERVAL_MS_MIN {
        return refuse("`check_every` must be at least 1 second");
    }
    trigger.principal.as_ref().map(check_principal).transpose()?;
    match &trigger.condition {
        Condition::Similar { .. } if trigger.principal.is_none() => {
            return refuse("`similar_to` needs the `principal` whose memories are meant");
        }
        Condition::Similar { text, .. } => check_text("similar_to", text, TEXT_BYTES_MAX)?,
        Condition::Rows { sql } => {
            let (engine, texts) = (ctx.engine.clone(), [sql.clone(), limit_rows(sql)]);
            let parse = async move { texts.iter().try_for_each(|sql| engine.parse(sql).map(drop)) };
            computed(&ctx.computing, Cores::One, "parsing", (), parse).await?;
        }
    }
    ctx.connectors.open_webhook(trigger, &*ctx.secrets).await.map(drop)
}

/// What is pending is delivered even if the condition fails.
pub(super) async fn run_trigger(ctx: &Arc<NodeCtx>, subject: &str, run: OpenRun) -> Result<()> {
    let checked = check_condition(ctx, &ctx.mesh.state(), subject, run).await;
    ctx.mesh.catch_up().await?;
    let state = ctx.mesh.state();
    if let Some((trigger, outbox)) = state.find_trigger(subject).filter(|(_, outbox)| !outbox.pending.is_empty()) {
        let webhook = ctx.connectors.open_webhook(trigger, &*ctx.secrets).await?;
        for firing in &outbox.pending {
            webhook.deliver_firing(firing).await?;
            propose_command(ctx, subject, RunCommand::Deliver { id: firing.id.clone() }).await?;
        }
    }
    checked
}

async fn check_condition(ctx: &Arc<NodeCtx>, state: &ControlState, subject: &str, run: OpenRun) -> Result<()> {
    let Some((trigger, outbox)) = state.find_trigger(subject).filter(|(_, of)| of.pending.len() < PENDING_MAX) else {
        return Ok(());
    };
    let scheduler = || name_scheduler(state.find_owner(&ResourceId::Trigger(trigger.name.clone())));
    let mut statements = OwnStatements::new(ctx, trigger.principal.clone().unwrap_or_else(scheduler));
    statements.session.options.timeout = Some(Duration::from_millis(ctx.timing.statement_timeout_ms));
    let (kind, (mark, found)) = match &trigger.condition {
        Condition::Rows { .. } if run.began_unix_ms < outbox.checked_unix_ms.saturating_add(trigger.every_ms) => {
            return Ok(());
        }
        Condition::Rows { sql } => ("trigger.rows", compare_rows(&statements, sql, outbox).await?),
        Condition::Similar { text, threshold } => {
            ("trigger.memory", find_new_memories(&statements, text, *threshold, outbox).await?)
        }
    };
    let at_unix_ms = ctx.environment.clock.unix_ms();
    let timestamp = timestamp_ms_to_datetime(at_unix_ms as i64).unwrap_or_default().and_utc().to_rfc3339();
    let write = |mut data: Value| {
        data["trigger"] = json!(trigger.name);
        let body = json!({ "type": kind, "timestamp": timestamp, "data": data }).to_string();
        Firing { id: format!("msg_{}", Uuid::new_v4().simple()), at_unix_ms, body }
    };
    let checked_unix_ms = if outbox.pending.len() + found.len() < PENDING_MAX { run.began_unix_ms } else { 0 };
    let firings = found.into_iter().map(write).collect();
    propose_command(ctx, subject, RunCommand::Fire { run: run.id, after: outbox.mark, mark, checked_unix_ms, firings })
        .await
}

fn limit_rows(sql: &str) -> String {
    format!("SELECT * FROM ({sql}\n) AS found LIMIT {ROWS_MAX}")
}

/// The mark is a sum over the rows, so their order does not matter. It is keyed, so the log tells nothing of them.
async fn compare_rows(statements: &OwnStatements, sql: &str, outbox: &Outbox) -> Result<(u64, Vec<Value>)> {
    let ctx = statements.ctx();
    let key = hmac::Key::new(hmac::HMAC_SHA256, &ctx.mesh.mask_salt().await?.0);
    let mut batches = statements.start(&limit_rows(sql)).await?.1.batches;
    let (mark, rows) = computed(&ctx.computing, Cores::One, "comparing", (), async move {
        let (mut mark, mut rows) = (0u64, 0);
        while let Some(batch) = batches.try_next().await? {
            for row in 0..batch.num_rows() {
                let columns = batch.columns().iter().zip(batch.schema_ref().fields());
                let values = columns.map(|(column, field)| json::value(column, row, field));
                let digest = hmac::sign(&key, values.collect::<Result<Vec<_>>>()?.join(",").as_bytes());
                mark = mark.wrapping_add(digest.as_ref().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes)));
            }
            rows += batch.num_rows();
        }
        Ok((mark, rows))
    })
    .await?;
    Ok((mark, Vec::from_iter((rows > 0 && mark != outbox.mark).then(|| json!({ "rows": rows })))))
}

async fn find_new_memories(
    statements: &OwnStatements,
    text: &str,
    threshold: u32,
    outbox: &Outbox,
) -> Result<(u64, Vec<Value>)> {
    let (reader, after) = (MemoryReader::open(&statements.service, &statements.session)?, outbox.mark as i64);
    let newest = reader.find_best(None, 1).await?.pop().map(|memory| memory.created_unix_us);
    let Some(newest) = newest.filter(|newest| *newest > after) else { return Ok((outbox.mark, Vec::new())) };
    let room = PENDING_MAX - outbox.pending.len();
    let found = reader.find_similar(text, f64::from(threshold) / 1_000.0, [after, newest], room).await?;
    let mark = found.get(room - 1).map_or(newest, |last| last.created_unix_us);
    // Another program may have written a longer id, which would not fit the outbox.
    let found =
        found.iter().map(|of| json!({ "memory": (of.id.len() <= ID_BYTES_MAX).then_some(&of.id), "score": of.score }));
    Ok((mark.unsigned_abs(), found.collect()))
}

async fn propose_command(ctx: &NodeCtx, subject: &str, command: RunCommand) -> Result<()> {
    match ctx.mesh.propose(Command::Run { subject: subject.to_owned(), command }).await? {
        Outcome::Refused(error) => Err(error),
        _ => Ok(()),
    }
}
