//! Compares a table, a view or the staged rows of a refresh with a contract. Only counts are kept, never rows.

use std::sync::Arc;

use arrow::datatypes::Schema;
use futures::TryStreamExt;
use greylag_cluster::environment::Cores;
use greylag_protocol::{
    ErrorCode, MeshError, Result, name,
    postgres::{ColumnType, precision_and_scale},
    sql::Tokens,
    state::{Contract, Finding, PromiseKind, PromiseStatus, Versioned, View, qualify_view},
};

use super::{
    is_passing,
    statements::{OwnStatements, quote_name},
};
use crate::{NodeCtx, coordinator::catalog::point_at_storage, task::computed};

const CHECKS_MAX: usize = 32;
const CHECK_NAME_BYTES_MAX: usize = 100;
pub const INTERVAL_MS_MIN: u64 = 1_000;
const NO_COLUMN: &str = "`freshness` needs `freshness_column`, unless it is about a materialized view";

/// A materialized view, and what follows `FOR VERSION AS OF` for the rows to check.
type Candidate<'a> = Option<(&'a View, &'a str)>;

/// What can be checked without the table, which need not exist yet. GL6002, or the error of a text that is not SQL.
pub async fn validate_contract(ctx: &NodeCtx, contract: &Contract) -> Result<()> {
    let refuse =
        |why: &str| Err(MeshError::new(ErrorCode::InvalidResource, format!("contract `{}`: {why}", contract.name)));
    let parts = name::read(&contract.name).unwrap_or_default();
    if parts.len() != 3 || name::dotted(parts.iter().map(|part| part.text.as_str())) != contract.name {
        return refuse("its name must be `source.schema.table`, or `greylag.views.name`");
    }
    if contract.checks.len() > CHECKS_MAX || contract.checks.keys().any(|name| name.len() > CHECK_NAME_BYTES_MAX) {
        return refuse(&format!("it may have {CHECKS_MAX} checks, with names of {CHECK_NAME_BYTES_MAX} bytes"));
    }
    if contract.every_ms < INTERVAL_MS_MIN {
        return refuse("`check_every` must be at least 1 second");
    }
    match (contract.freshness_ms, &contract.freshness_column) {
        (None, Some(_)) => return refuse("`freshness_column` needs `freshness`"),
        (Some(_), None) if !contract.name.starts_with(&qualify_view("")) => return refuse(NO_COLUMN),
        _ => {}
    }
    let checks = contract.checks.iter().map(|(name, check)| (format!("check `{name}`"), write_check(contract, check)));
    let (texts, engine): (Vec<_>, _) =
        (checks.chain([("`columns`".to_owned(), write_types(contract))]).collect(), ctx.engine.clone());
    let parse = move |(what, sql): (String, String)| {
        engine
            .parse(&sql)
            .map(drop)
            .map_err(|error| MeshError { message: format!("{what}: {}", error.message), ..error })
    };
    computed(&ctx.computing, Cores::One, "parsing", (), async move { texts.into_iter().try_for_each(parse) }).await
}

/// A finding for each promise, and the greatest value of the freshness column. Fails if the table cannot be read.
pub(super) async fn check_contract(
    statements: &OwnStatements,
    contract: &Contract,
    candidate: Candidate<'_>,
) -> Result<(Vec<Finding>, Option<u64>)> {
    let (ctx, mut findings, mut newest) = (statements.ctx(), Vec::new(), None);
    if contract.name.is_empty() {
        return Ok((findings, newest));
    }
    let all = redirect(ctx, format!("SELECT * FROM {} LIMIT 1", write_table(contract)), candidate).await?;
    // It is run, since only then a source notices that the catalog is behind.
    let rows = statements.start(&all).await?.1;
    rows.batches.try_collect::<Vec<_>>().await?;
    if !contract.columns.is_empty() {
        let promised = statements.plan(&write_types(contract)).await;
        let compared = promised.map(|promised| compare_columns(contract, &promised.plan.schema(), &rows.schema));
        findings.push(note_outcome(PromiseKind::Columns, None, compared)?);
    }
    for (name, check) in &contract.checks {
        let count =
            async { statements.read_number(&redirect(ctx, write_check(contract, check), candidate).await?).await };
        let counted = count.await.map(|rows| match rows.unwrap_or_default() {
            0 => (PromiseStatus::Kept, None),
            1 => (PromiseStatus::Breached, Some("1 row fails it".to_owned())),
            rows => (PromiseStatus::Breached, Some(format!("{rows} rows fail it"))),
        });
        findings.push(note_outcome(PromiseKind::Check, Some(name), counted)?);
    }
    if let Some(column) = &contract.freshness_column {
        let sql =
            format!("SELECT extract(epoch FROM max({})) * 1000 FROM {}", quote_name(column), write_table(contract));
        let judged = statements.read_number(&redirect(ctx, sql, candidate).await?).await.map(|unix_ms| {
            newest = unix_ms.map(|ms| ms.max(0).unsigned_abs());
            let Finding { status, detail, .. } = contract.judge_freshness(newest, ctx.environment.clock.unix_ms());
            (status, detail)
        });
        findings.push(note_outcome(PromiseKind::Freshness, None, judged)?);
    } else if contract.freshness_ms.is_some() && candidate.is_none() {
        let detail = Some(NO_COLUMN.to_owned());
        findings.push(Finding { kind: PromiseKind::Freshness, name: None, status: PromiseStatus::Failed, detail });
    }
    Ok((findings, newest))
}

pub(super) fn report_breach(Finding { kind, name, detail, .. }: &Finding) -> MeshError {
    let name = name.as_ref().map(|name| format!(" `{name}`")).unwrap_or_default();
    MeshError::new(
        ErrorCode::ContractBreached,
        format!("{}{name}: {}", kind.as_str(), detail.as_deref().unwrap_or_default()),
    )
}

fn note_outcome(
    kind: PromiseKind,
    name: Option<&String>,
    outcome: Result<(PromiseStatus, Option<String>)>,
) -> Result<Finding> {
    let (status, detail) = match outcome {
        Err(error) if !is_passing(&error) => (PromiseStatus::Failed, Some(super::omit_values(error).to_string())),
        outcome => outcome?,
    };
    Ok(Finding { kind, name: name.cloned(), status, detail })
}

/// Makes the view's name stand for the rows to check.
async fn redirect(ctx: &Arc<NodeCtx>, sql: String, candidate: Candidate<'_>) -> Result<String> {
    let Some((view, version)) = candidate else { return Ok(sql) };
    let (mut value, engine) = (view.clone(), ctx.engine.clone());
    point_at_storage(&mut value, &format!(" FOR VERSION AS OF {version}"));
    let views = [(view.name.clone(), Versioned { version: 0, value })].into();
    computed(&ctx.computing, Cores::One, "parsing", (), async move { Ok(engine.expand(&sql, &views)?.unwrap_or(sql)) })
        .await
}

fn write_table(contract: &Contract) -> String {
    name::read(&contract.name)
        .unwrap_or_default()
        .iter()
        .map(|part| quote_name(&part.text))
        .collect::<Vec<_>>()
        .join(".")
}

/// As in a `CHECK` constraint, NULL does not contradict a condition.
fn write_check(contract: &Contract, check: &str) -> String {
    let check = check.trim().trim_end_matches(';');
    match Tokens::of(check).next() {
        Some((first, ..)) if first.is("select") || first.is("with") => {
            format!("SELECT count(*) FROM ({check}\n) AS failing")
        }
        _ => format!("SELECT count(*) FROM {} WHERE NOT ({check}\n)", write_table(contract)),
    }
}

fn write_types(contract: &Contract) -> String {
    let casts = contract.columns.values().enumerate().map(|(at, of)| format!("CAST(NULL AS {of}) AS c{at}, "));
    format!("SELECT {}1", casts.collect::<String>())
}

/// Types count as PostgreSQL's clients see them; digits only if the contract states them.
fn compare_columns(contract: &Contract, promised: &Schema, found: &Schema) -> (PromiseStatus, Option<String>) {
    let compare = |((name, text), promised): ((&String, &String), &Arc<_>)| {
        let Ok(field) = found.field_with_name(name) else { return Some(format!("`{name}` is missing")) };
        let (is, should) = (ColumnType::of(field), ColumnType::of(promised));
        let has_other_digits = text.contains('(') && field.data_type().is_decimal() && is.modifier != should.modifier;
        let digits = precision_and_scale(is.modifier).map(|(all, scale)| format!("({all},{scale})"));
        let shown = [is.of.sql_name, &digits.unwrap_or_default(), if is.is_array { "[]" } else { "" }].concat();
        (is.oid() != should.oid() || has_other_digits).then(|| format!("`{name}` is {shown}, not {text}"))
    };
    let breaches: Vec<String> = contract.columns.iter().zip(promised.fields()).filter_map(compare).collect();
    let status = if breaches.is_empty() { PromiseStatus::Drifted } else { PromiseStatus::Breached };
    let added = found.fields().iter().map(|field| field.name()).filter(|name| !contract.columns.contains_key(*name));
    let all: Vec<String> = breaches.into_iter().chain(added.map(|name| format!("`{name}` is new"))).collect();
    if all.is_empty() { (PromiseStatus::Kept, None) } else { (status, Some(all.join("; "))) }
}
