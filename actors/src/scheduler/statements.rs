//! Runs the SQL statements of a job. They are admitted, authorized and audited like the statements of any client.

use std::{sync::Arc, time::Duration};

use arrow::{
    array::AsArray,
    compute::cast,
    datatypes::{DataType, Float64Type, Int64Type},
};
use futures::TryStreamExt;
use greylag_cluster::environment::Cores;
use greylag_protocol::{
    MeshError, Result,
    lineage::QueryLineage,
    name::TableName,
    principal::Principal,
    repair::RepairMode,
    statement::{Delivery, RunningStatement, Session, SessionOptions},
};

use super::core::SCHEDULER;
use crate::{
    NodeCtx,
    coordinator::{
        catalog::requested,
        query::{
            self, Query,
            planning::{self, Prepared},
        },
        statements::Statements,
    },
    policy::port::CurrentSchemas,
    ports::planner::{ColumnsRead, Growth},
    task::computed,
};

/// The session in which one attempt at a job runs its statements.
pub(super) struct JobStatements {
    pub service: Statements,
    pub session: Session,
}

impl JobStatements {
    pub(super) fn new(ctx: &Arc<NodeCtx>, principal: Principal, time_limit: Duration) -> Self {
        let options = SessionOptions {
            timeout: Some(time_limit),
            repair: RepairMode::Off,
            delivery: Delivery::Eager,
            skips_cache: true,
            skips_rewriting: true,
            ..SessionOptions::default()
        };
        let session =
            Session { principal, client: None, gateway: SCHEDULER.into(), options, claims: Default::default() };
        Self { service: Statements::new(ctx.clone()), session }
    }

    /// Returns a session like this one, in which a table has the version of this name.
    pub(super) fn with_version(&self, table: &TableName, version: &str) -> Self {
        let mut session = self.session.clone();
        session.options.own_versions.insert(table.clone(), version.to_owned());
        Self { service: Statements::new(self.ctx().clone()), session }
    }

    pub(super) fn ctx(&self) -> &Arc<NodeCtx> {
        &self.service.ctx
    }

    /// Reads the schemas of these tables again if policies have changed since the last time, or if this node lacks a
    /// table that another one has seen.
    pub(super) async fn look_for_tables(&self, tables: &[TableName]) -> Result<()> {
        let catalog = &self.service.coordinator().await?.catalog;
        let known = catalog.view().catalog_with_types.clone();
        let decided_since = self.ctx().mesh.state().governance.decided_since;
        for source in known.sources.keys() {
            let own: Vec<&TableName> = tables.iter().filter(|table| table.source == source.as_str()).collect();
            if own.iter().any(|table| requested(table, &known).is_err()) {
                catalog.renew(source.clone()).await;
            } else if !own.is_empty() {
                catalog.read_since(source, decided_since).await;
            }
        }
        Ok(())
    }

    /// Authorizes and plans a statement without running it.
    pub(super) async fn plan(&self, sql: &str) -> Result<Prepared> {
        let (_, prepared) = self.service.prepare(&self.session, sql, None).await?;
        Ok(prepared)
    }

    /// Lists the columns that a statement would read without masks. Its own plan does not read one that a mask
    /// replaces by a constant.
    pub(super) async fn list_unmasked_reads(&self, prepared: &Prepared) -> Result<Option<Vec<ColumnsRead>>> {
        let Prepared { references, grant, plan } = prepared;
        if grant.obligations().iter().all(|obligation| obligation.masks.is_empty()) {
            return Ok(plan.reads().map(<[_]>::to_vec));
        }
        let unmasked = grant.lift_masks();
        let request = planning::request(&self.service.coordinator().await?, &self.session, references, &unmasked);
        let engine = self.ctx().engine.clone();
        // The plan is never run.
        let planning = async move { Ok(engine.plan(&request).await?.reads().map(<[_]>::to_vec)) };
        computed(&self.ctx().computing, Cores::One, "planning", (), planning).await
    }

    /// See [`crate::ports::planner::QueryEngine::trace_growth`].
    pub(super) async fn trace_growth(&self, prepared: &Prepared, column: usize) -> Result<Growth> {
        let coordinator = self.service.coordinator().await?;
        let request = planning::request(&coordinator, &self.session, &prepared.references, &prepared.grant);
        let engine = self.ctx().engine.clone();
        let tracing = async move { engine.trace_growth(&request, column) };
        computed(&self.ctx().computing, Cores::One, "planning", (), tracing).await
    }

    pub(super) async fn trace_lineage(&self, prepared: &Prepared) -> Result<QueryLineage> {
        self.service.trace_lineage(&self.session, &prepared.references, &prepared.grant, None).await
    }

    /// Starts a statement. The findings of the returned query say which tables and columns it reads.
    pub(super) async fn start(&self, sql: &str) -> Result<(Arc<Query>, RunningStatement)> {
        let (coordinator, mut request) = self.service.request(&self.session, sql, None).await?;
        request.admission = Some(self.ctx().audit.admit()?);
        query::start(&coordinator, request, None).await
    }

    /// Starts a statement of which only the rows matter.
    pub(super) async fn read_rows(&self, sql: &str) -> Result<RunningStatement> {
        let (_, rows) = self.start(sql).await?;
        Ok(rows)
    }

    /// Runs a statement that returns one number, or NULL.
    pub(super) async fn read_number(&self, sql: &str) -> Result<Option<i64>> {
        let mut batches = self.read_rows(sql).await?.batches;
        let mut number = None;
        // The stream is read to its end, because dropping it would cancel the statement.
        while let Some(batch) = batches.try_next().await? {
            let column = batch.columns().first().and_then(|column| cast(column, &DataType::Int64).ok());
            let column = column.ok_or_else(|| MeshError::internal("a check has returned no number"))?;
            number = number.or(column.as_primitive::<Int64Type>().iter().flatten().next());
        }
        Ok(number)
    }

    /// Runs a query that returns at most one row with one number. Fails with GL6002 for any other.
    pub(super) async fn read_value(&self, sql: &str) -> Result<Option<f64>> {
        let RunningStatement { schema, batches, .. } =
            self.read_rows(&format!("SELECT * FROM ({sql}\n) AS metric LIMIT 2")).await?;
        let batches: Vec<_> = batches.try_collect().await?;
        let refuse = || MeshError::invalid_resource("its query must return one number");
        let has_number = matches!(&schema.fields()[..], [only] if only.data_type().is_numeric());
        if !has_number || batches.iter().map(|batch| batch.num_rows()).sum::<usize>() > 1 {
            return Err(refuse());
        }
        let Some(batch) = batches.iter().find(|batch| batch.num_rows() > 0) else { return Ok(None) };
        let values = cast(batch.column(0), &DataType::Float64).map_err(|_| refuse())?;
        Ok(values.as_primitive::<Float64Type>().iter().flatten().next())
    }
}
