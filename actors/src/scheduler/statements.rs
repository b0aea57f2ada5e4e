//! The statements of runs. They pass all steps like any other, as a principal of the mesh that outlives every
//! credential.

use std::sync::Arc;

use arrow::{
    array::AsArray,
    compute::cast,
    datatypes::{DataType, Int64Type, Schema, SchemaRef},
};
use futures::TryStreamExt;
use greylag_cluster::environment::Cores;
use greylag_protocol::{
    MeshError, Result,
    principal::{ADMIN_ROLE, Principal, PrincipalKind, attribute},
    repair::RepairMode,
    schema::LOGICAL_TYPE_MARK,
    state::{Organisation, SCHEDULER_CREDENTIAL},
    statement::{Delivery, RunningStatement, Session, SessionOptions},
};

use crate::{
    NodeCtx,
    coordinator::{
        query::{
            self, Query,
            planning::{self, Prepared},
        },
        statements::{Statements, TIMEOUT_MAX},
    },
    ports::planner::{Grant, References},
    task::computed,
};

/// Its principal's id, and its gateway in `system.queries`.
const SCHEDULER: &str = "scheduler";

pub(super) struct OwnStatements {
    pub service: Statements,
    pub session: Session,
}

/// An organisation writes the statements of its runs, so they have no more rights than a key that it could create.
pub(super) fn name_scheduler(owner: Option<&Organisation>) -> Principal {
    let kind = PrincipalKind::Service;
    let Some(Organisation { name, prefix, .. }) = owner else {
        return Principal { id: SCHEDULER.into(), kind, roles: vec![ADMIN_ROLE.into()], attributes: [].into() };
    };
    let attributes = [(attribute::ORGANISATION, name.as_str()), (attribute::CREDENTIAL, SCHEDULER_CREDENTIAL)];
    let attributes = attributes.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    Principal { id: format!("{prefix}/{SCHEDULER}"), kind, roles: Vec::new(), attributes }
}

impl OwnStatements {
    pub(super) fn new(ctx: &Arc<NodeCtx>, principal: Principal) -> Self {
        let options = SessionOptions {
            timeout: Some(TIMEOUT_MAX),
            repair: RepairMode::Off,
            delivery: Delivery::Eager,
            skips_cache: true,
            ..SessionOptions::default()
        };
        let session =
            Session { principal, client: None, gateway: SCHEDULER.into(), options, claims: Default::default() };
        Self { service: Statements::new(ctx.clone()), session }
    }

    pub(super) fn ctx(&self) -> &Arc<NodeCtx> {
        &self.service.ctx
    }

    pub(super) async fn plan(&self, sql: &str) -> Result<Prepared> {
        Ok(self.service.prepare(&self.session, sql, None).await?.1)
    }

    /// The columns of a statement's result, marked with their logical types.
    pub(super) async fn mark_columns(&self, references: &References, grant: &Grant, of: &Schema) -> Result<SchemaRef> {
        let request = planning::request(&self.service.coordinator().await?, &self.session, references, grant);
        let (engine, mut fields) = (self.ctx().engine.clone(), of.fields().to_vec());
        let listing = async move { engine.list_logical_types(&request) };
        for (at, mark) in computed(&self.ctx().computing, Cores::One, "planning", (), listing).await? {
            if let Some(field) = fields.get_mut(at) {
                Arc::make_mut(field).metadata_mut().insert(LOGICAL_TYPE_MARK.to_owned(), mark);
            }
        }
        Ok(Arc::new(Schema::new(fields)))
    }

    /// The query's findings say what it reads.
    pub(super) async fn start(&self, sql: &str) -> Result<(Arc<Query>, RunningStatement)> {
        let (coordinator, mut request) = self.service.request(&self.session, sql, None).await?;
        request.admission = Some(self.ctx().audit.admit()?);
        query::start(&coordinator, request, None).await
    }

    /// The only value of a result.
    pub(super) async fn read_number(&self, sql: &str) -> Result<Option<i64>> {
        let (mut batches, mut number) = (self.start(sql).await?.1.batches, None);
        while let Some(batch) = batches.try_next().await? {
            let column = batch.columns().first().and_then(|column| cast(column, &DataType::Int64).ok());
            let column = column.ok_or_else(|| MeshError::internal("a check has returned no number"))?;
            number = number.or(column.as_primitive::<Int64Type>().iter().flatten().next());
        }
        Ok(number)
    }
}

pub(super) fn quote_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
