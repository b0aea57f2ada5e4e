//! One attempt at refreshing a materialized view: open its table, stage the rows, check them, commit.
//!
//! INVARIANT: a run commits at most once, whoever attempts it. A commit names its run and has to follow the very
//! version in which that run was not found, and from which the watermark was taken.

use arrow::datatypes::{DataType, Field, SchemaRef};
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    messages::write::{Staging, WriteStep},
    schema::WireSchema,
    state::{Contract, ControlState, Extent, Finding, Input, OpenRun, Publication, StoredVersion, View, qualify_view},
};

use super::{
    Report,
    checks::check_contract,
    core::list_upstream,
    inputs::{find_growing, list_inputs, list_marks, take_fingerprint},
    statements::{OwnStatements, quote_name},
    table::StoredTable,
};
use crate::{coordinator::query::Findings, ports::edge::refuse_writing};

/// What a view's query comes to now.
struct Definition {
    sql: String,
    columns: SchemaRef,
    growing: Option<usize>,
    inputs: Vec<Input>,
    fingerprint: String,
}

pub(super) async fn refresh_view(
    statements: &OwnStatements,
    state: &ControlState,
    view: &View,
    contract: &Contract,
    run: OpenRun,
) -> Result<Report> {
    let (ctx, subject) = (statements.ctx(), qualify_view(&view.name));
    let name = view.name_storage().ok_or_else(report_conflict)?;
    if !state.is_writable(&name.source) {
        return Err(refuse_writing().of_source(SourceName::new(&name.source)?));
    }
    let (table, before) = (StoredTable(ctx, &name), state.find_publication(&name).map(|of| &of.stored));
    let definition = define_rows(statements, state, view).await?;
    let mut stored = table.request_version(WriteStep::Open(WireSchema(definition.columns.clone()))).await?;
    if stored.run > run.id || (stored.run == run.id && stored.fingerprint != definition.fingerprint) {
        return Err(report_conflict());
    }
    let is_same = |version: &StoredVersion| version.fingerprint == definition.fingerprint;
    let keeps_below =
        stored.watermark.filter(|_| run.extent != Extent::Whole && is_same(&stored) && before.is_some_and(is_same));
    let staged = match stored.run < run.id {
        true => Some(stage_rows(statements, &table, &definition, [run.id, stored.number], keeps_below).await?),
        false => None,
    };
    let version = staged.as_ref().map_or_else(|| stored.number.to_string(), |name| format!("'{name}'"));
    let checked = check_contract(statements, contract, Some((view, &version))).await;
    let passes = checked.as_ref().is_ok_and(|(findings, _)| !findings.iter().any(Finding::blocks_publishing));
    match staged {
        Some(name) if passes => {
            // A node that was cut off may have lost the run, or have checked a former contract.
            ctx.mesh.catch_up().await?;
            ctx.mesh.state().schedules.get(&subject).filter(|of| of.open == Some(run)).ok_or_else(report_conflict)?;
            stored = table.request_version(WriteStep::Commit(name)).await?;
        }
        Some(name) => table.delete_files(WriteStep::Discard(name)).await,
        None => {}
    }
    table.delete_files(WriteStep::Clean { published: before.unwrap_or(&stored).number }).await;
    let (findings, newest_unix_ms) = checked?;
    let upstream =
        list_upstream(state, &subject).into_iter().filter_map(|(_, of)| of.published.as_ref()?.fresh_unix_ms);
    let fresh_unix_ms =
        if contract.freshness_column.is_some() { newest_unix_ms } else { upstream.chain([run.began_unix_ms]).min() };
    let (inputs, published_unix_ms) = (definition.inputs, ctx.environment.clock.unix_ms());
    Ok(Report {
        findings,
        published: passes.then_some(Publication { sequence: 0, stored, inputs, fresh_unix_ms, published_unix_ms }),
    })
}

async fn define_rows(statements: &OwnStatements, state: &ControlState, view: &View) -> Result<Definition> {
    let (query, how) = view.query.as_ref().zip(view.materialized.as_ref()).ok_or_else(report_conflict)?;
    // Its query would stand in for it, unchecked.
    let upstream = list_upstream(state, &qualify_view(&view.name)).into_iter().map(|(name, of)| {
        let unpublished = || MeshError::new(ErrorCode::InvalidResource, format!("`{name}` has published nothing yet"));
        of.published.as_ref().map(|of| &of.stored.fingerprint).ok_or_else(unpublished)
    });
    let upstream = upstream.collect::<Result<Vec<_>>>()?;
    let sql = format!("SELECT * FROM ({}) AS {}", query.text, quote_name(&view.name));
    let prepared = statements.plan(&sql).await?;
    let inputs = list_inputs(state, &Findings::of(&prepared))?;
    let columns = statements.mark_columns(&prepared.references, &prepared.grant, &prepared.plan.schema()).await?;
    let fingerprint = take_fingerprint(prepared.references.statement.text(), &columns, &inputs, &upstream);
    Ok(Definition {
        sql,
        growing: find_growing(&columns, how.incremental_by.as_deref())?,
        columns,
        inputs,
        fingerprint,
    })
}

async fn stage_rows(
    statements: &OwnStatements,
    table: &StoredTable<'_>,
    definition: &Definition,
    [run, base]: [u64; 2],
    keeps_below: Option<i64>,
) -> Result<String> {
    let Definition { sql, columns, growing, inputs, fingerprint } = definition;
    let condition = growing.zip(keeps_below).map(|(at, from)| write_condition(columns.field(at), from));
    let (query, rows) = statements.start(&format!("{sql}{}", condition.unwrap_or_default())).await?;
    let list_types = |of: &SchemaRef| {
        of.fields().iter().map(|field| (field.name().clone(), field.data_type().clone())).collect::<Vec<_>>()
    };
    if list_types(&rows.schema) != list_types(columns) {
        return Err(report_conflict());
    }
    let staging = Staging {
        run,
        base,
        fingerprint: fingerprint.clone(),
        columns: WireSchema(columns.clone()),
        growing: *growing,
        keeps_below,
    };
    let name = table.stage_rows(staging, rows.batches).await?;
    // Views, tables and policies may have changed since the query was described.
    let (read, decided) = {
        let findings = query.findings.lock();
        (
            list_inputs(&statements.ctx().mesh.state(), &findings)?,
            findings.references.clone().zip(findings.grant.clone()),
        )
    };
    let (references, grant) = decided.ok_or_else(report_conflict)?;
    let marked = statements.mark_columns(&references, &grant, &rows.schema).await?;
    let is_noted = |one: &Input| {
        inputs.iter().any(|of| of.table == one.table && one.read.iter().all(|name| of.read.contains(name)))
    };
    if read.iter().all(is_noted) && list_marks(&marked) == list_marks(columns) {
        Ok(name)
    } else {
        Err(report_conflict())
    }
}

fn write_condition(column: &Field, from: i64) -> String {
    let value = match column.data_type() {
        DataType::Date32 => format!("DATE '1970-01-01' + {from}"),
        DataType::Timestamp(_, zone) => {
            let time = arrow::temporal_conversions::timestamp_us_to_datetime(from).unwrap_or_default();
            format!("TIMESTAMP{} '{time}'", if zone.is_some() { "TZ" } else { "" })
        }
        _ => from.to_string(),
    };
    format!(" WHERE {} >= {value}", quote_name(column.name()))
}

fn report_conflict() -> MeshError {
    MeshError::new(ErrorCode::WriteConflict, "the view, what it reads or its table has changed during the refresh")
}
