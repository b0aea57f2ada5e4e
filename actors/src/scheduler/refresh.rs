//! One attempt at refreshing a materialized view: open its table, stage the rows, check them, and commit.
//!
//! Rows are staged and checked before they are committed, because other programs read the table too and must never see
//! rows that breach the contract.
//!
//! The Raft log says which node has a run, but only the table says whether that run has committed. A node that was cut
//! off from the mesh may still be writing, so nothing but the creation of the next Delta version can decide that.
//!
//! INVARIANT: a run commits at most once, whichever nodes attempt it. A commit names its run, and must directly follow
//! the version in which that run was not found and from which the watermark was taken.

use arrow::datatypes::Schema;
use greylag_protocol::{
    Result, SourceName,
    level::Level,
    messages::write::Staging,
    name::TableName,
    schema::WireSchema,
    state::{
        Capture, Command, Contract, ControlState, Input, OpenRun, PromiseStatus, Publication, RunCommand,
        StoredVersion, View, qualify_view,
    },
};

use super::{
    checks::{CheckedContract, check_contract},
    core::list_upstream,
    definition::{Definition, define_rows, report_conflict},
    follow::Round,
    increment::{plan_staging, write_query},
    inputs::{check_unrestricted, list_inputs, list_logical_types},
    report::Report,
    statements::JobStatements,
    table::StoredTable,
};
use crate::{
    NodeCtx, coordinator::query::Query, lineage::Output, policy::port::is_same_input, ports::edge::refuse_writing,
};

/// The number of versions after which the table of a view that follows a table is cleaned.
const CLEANING_EVERY: u64 = 10;
/// The longest time without news after which such a view has its contract checked, and the views that read it refreshed.
const QUIET_MS_MAX: u64 = 60_000;

/// Refreshes the view. If the new rows breach the contract, the report has the findings and publishes nothing.
pub(super) async fn refresh_view(
    statements: &JobStatements,
    state: &ControlState,
    view: &View,
    contract: Option<&Contract>,
    run: OpenRun,
) -> Result<Report> {
    let ctx = statements.ctx();
    let table_name = view.name_storage().ok_or_else(report_conflict)?;
    if !state.is_writable(&table_name.source) {
        return Err(refuse_writing().of_source(SourceName::new(&table_name.source)?));
    }
    let table = StoredTable { ctx, name: &table_name };
    let published = state.find_publication(&table_name);
    let definition = define_rows(statements, state, view).await?;

    let mut round = None;
    if let Some(follower) = view.find_follower() {
        round = Some(Box::pin(Round::begin(statements, follower, &definition, published, run)).await?);
    }
    let quiet_progress = round.as_ref().and_then(Round::find_quiet_progress);
    if let Some(report) =
        quiet_progress.and_then(|capture| renew_publication(state, view, contract, &definition, capture, run))
    {
        return Ok(report);
    }

    let mut stored = table.open(WireSchema(definition.columns.clone())).await?;
    check_not_overtaken(&stored, &definition, run)?;
    // An earlier attempt at this run may have committed and then failed. Its version is checked and published as it is.
    let has_committed = stored.run == run.id;
    let (staged, capture) = match round {
        round if has_committed => (None, round.map(|round| round.get_progress())),
        Some(round) => {
            Box::pin(round.stage_rows(&table, &stored)).await.map(|(staged, capture)| (staged, Some(capture)))?
        }
        None => {
            let can_merge = table.can_merge().await? || definition.how.level() == Level::WRITES;
            let staging = plan_staging(state, &definition, &stored, published, run, can_merge);
            (stage_rows(statements, &table, &definition, staging).await?, None)
        }
    };
    // A view that follows a table runs each second, so it is cleaned and described less often.
    let is_routine = capture.as_ref().is_some_and(|capture| capture.copied_unix_ms < run.began_unix_ms);

    // An error of the check is returned only after the files have been cleaned up.
    let checked = check_version(statements, contract, &table_name, staged.as_ref().unwrap_or(&stored.name)).await;
    let may_publish = checked.as_ref().is_ok_and(CheckedContract::allows_publishing);
    let is_news = staged.is_some() || has_committed;
    match staged {
        Some(name) if may_publish => {
            check_still_open(ctx, view, run).await?;
            stored = table.commit(name).await?;
        }
        Some(name) => table.discard(name).await,
        None => {}
    }
    // Statements read the formerly published version until the end of this run is in the log.
    let served = published.map_or(stored.number, |published| published.stored.number);
    if !is_routine || served / CLEANING_EVERY != stored.number / CLEANING_EVERY {
        table.clean(served).await;
    }

    let CheckedContract { findings, newest_unix_ms } = checked?;
    if !may_publish {
        if let Some(published) = published {
            withdraw_if_breached(statements, view, contract, &published.stored, run).await?;
        }
        return Ok(Report { findings, ..Report::default() });
    }
    let (stored, rewritten_by) = match published {
        Some(published) if !is_news && published.stored.name == stored.name => {
            (published.stored.clone(), published.rewritten_by)
        }
        Some(published) if stored.only_grew => (stored, published.rewritten_by),
        _ => (stored, None),
    };
    let has_freshness_column = contract.is_some_and(|contract| contract.freshness_column.is_some());
    let mut output = None;
    if ctx.lineage.is_reported() && !is_routine {
        let names = definition.columns.fields().iter().map(|field| field.name());
        let lineage = statements.trace_lineage(&definition.prepared).await.unwrap_or_default().name_columns(0, names);
        output = Some(Output { table: table_name.clone(), columns: definition.columns.clone(), lineage, change: None });
    }
    let mut publication = Publication {
        // The log assigns the sequence number.
        sequence: 0,
        stored,
        inputs: definition.inputs,
        fresh_unix_ms: if has_freshness_column { newest_unix_ms } else { Some(find_read_time(state, view, run)) },
        published_unix_ms: ctx.environment.clock.unix_ms(),
        basis: definition.basis,
        rewritten_by: rewritten_by.or(Some(run.id)),
        read_unix_ms: find_input_time(state, view, run),
        capture,
    };
    // Nodes of earlier releases would drop these fields, and their copies of the state would differ.
    if state.level < Level::WRITES {
        publication.basis.clear();
        publication.rewritten_by = None;
        publication.read_unix_ms = None;
        publication.stored.only_grew = false;
    }
    Ok(Report { findings, published: Some(publication), output })
}

/// Publishes the same rows again for a followed table that has no news, without asking the lake or checking the contract.
/// Returns `None` if that is due nevertheless.
fn renew_publication(
    state: &ControlState,
    view: &View,
    contract: Option<&Contract>,
    definition: &Definition<'_>,
    capture: Capture,
    run: OpenRun,
) -> Option<Report> {
    let schedule = state.schedules.get(&qualify_view(&view.name))?;
    let last = schedule.last.as_ref().filter(|last| last.error.is_none())?;
    let mut publication = schedule.published.clone()?;
    if run.began_unix_ms.abs_diff(publication.published_unix_ms) >= QUIET_MS_MAX {
        return None;
    }
    if contract.is_none_or(|contract| contract.freshness_column.is_none()) {
        publication.fresh_unix_ms = Some(run.began_unix_ms);
    }
    publication.inputs.clone_from(&definition.inputs);
    publication.read_unix_ms = Some(run.began_unix_ms);
    publication.capture = Some(capture);
    Some(Report { findings: last.findings.clone(), published: Some(publication), output: None })
}

/// Checks the contract in a session for which the view and its table have this version, by whatever name a check reads
/// them.
async fn check_version(
    statements: &JobStatements,
    contract: Option<&Contract>,
    table: &TableName,
    version: &str,
) -> Result<CheckedContract> {
    match contract {
        Some(contract) => check_contract(&statements.with_version(table, version), contract).await,
        None => Ok(CheckedContract::default()),
    }
}

/// The published rows stay after a breach, unless they breach the contract too. It may have changed since their check.
async fn withdraw_if_breached(
    statements: &JobStatements,
    view: &View,
    contract: Option<&Contract>,
    published: &StoredVersion,
    run: OpenRun,
) -> Result<()> {
    let mesh = &statements.ctx().mesh;
    let Some(table) = view.name_storage().filter(|_| mesh.state().level >= Level::WRITES) else { return Ok(()) };
    let checked = check_version(statements, contract, &table, &published.name).await?;
    if checked.findings.iter().any(|finding| finding.blocks_publishing() && finding.status == PromiseStatus::Breached) {
        mesh.propose(Command::Run { subject: qualify_view(&view.name), command: RunCommand::Withdraw { run: run.id } })
            .await?;
    }
    Ok(())
}

/// Fails if a later run has committed, or if this run has committed the rows of another definition.
fn check_not_overtaken(stored: &StoredVersion, definition: &Definition<'_>, run: OpenRun) -> Result<()> {
    let has_later_run = stored.run > run.id;
    let has_other_rows = stored.run == run.id && stored.fingerprint != definition.fingerprint;
    if has_later_run || has_other_rows {
        return Err(report_conflict());
    }
    Ok(())
}

/// Runs the view's query and sends its rows to the table. See [`StoredTable::stage_rows`] for the result.
async fn stage_rows(
    statements: &JobStatements,
    table: &StoredTable<'_>,
    definition: &Definition<'_>,
    staging: Staging,
) -> Result<Option<String>> {
    let (query, rows) = statements.start(&write_query(definition, &staging)).await?;
    if !has_same_names_and_types(&rows.schema, &definition.columns) {
        return Err(report_conflict());
    }
    let name = table.stage_rows(staging, rows.batches).await?;
    check_ran_as_defined(statements, &query, &rows.schema, definition).await?;
    Ok(name)
}

/// Fails if the query has read other columns, or returned other logical types, than its definition says. Views, tables
/// and policies may have changed between planning and running it.
async fn check_ran_as_defined(
    statements: &JobStatements,
    query: &Query,
    columns: &Schema,
    definition: &Definition<'_>,
) -> Result<()> {
    let inputs;
    let references;
    let grant;
    {
        let findings = query.findings.lock();
        inputs = list_inputs(&statements.ctx().mesh.state(), &findings)?;
        references = findings.references.clone().ok_or_else(report_conflict)?;
        grant = findings.grant.clone().ok_or_else(report_conflict)?;
    }
    definition.inputs.iter().try_for_each(|input| check_unrestricted(input, &grant))?;
    let marked = statements.service.mark_columns(&statements.session, &references, &grant, columns).await?;
    let has_defined_inputs = inputs.iter().all(|input| is_covered(input, &definition.inputs));
    let has_defined_types = list_logical_types(&marked) == list_logical_types(&definition.columns);
    if has_defined_inputs && has_defined_types { Ok(()) } else { Err(report_conflict()) }
}

/// Returns whether `defined` lists the same table with every column that was read. A statement is planned again if its
/// table has changed, and its rows must not be added to those of the former table.
fn is_covered(input: &Input, defined: &[Input]) -> bool {
    defined.iter().any(|known| is_same_input(known, input) && input.read.iter().all(|name| known.read.contains(name)))
}

fn has_same_names_and_types(one: &Schema, other: &Schema) -> bool {
    let mut pairs = one.fields().iter().zip(other.fields());
    one.fields().len() == other.fields().len()
        && pairs.all(|(one, other)| one.name() == other.name() && one.data_type() == other.data_type())
}

/// Fails unless the log still gives this run to this node. A node that was cut off may have lost the run, or may have
/// checked a former contract.
async fn check_still_open(ctx: &NodeCtx, view: &View, run: OpenRun) -> Result<()> {
    ctx.mesh.catch_up().await?;
    let open = ctx.mesh.state().schedules.get(&qualify_view(&view.name)).and_then(|schedule| schedule.open);
    if open == Some(run) { Ok(()) } else { Err(report_conflict()) }
}

/// Returns how fresh the view's rows are without a freshness column: as fresh as the start of the run, or as the
/// stalest upstream view.
fn find_read_time(state: &ControlState, view: &View, run: OpenRun) -> u64 {
    list_upstream(state, view)
        .iter()
        .filter_map(|upstream| upstream.schedule.published.as_ref()?.fresh_unix_ms)
        .fold(run.began_unix_ms, u64::min)
}

/// See [`Publication::read_unix_ms`].
fn find_input_time(state: &ControlState, view: &View, run: OpenRun) -> Option<u64> {
    list_upstream(state, view).iter().try_fold(run.began_unix_ms, |earliest, upstream| {
        Some(earliest.min(upstream.schedule.published.as_ref()?.read_unix_ms?))
    })
}
