//! The entry to the coordinator of this node. It starts an actor for each statement and hands its rows over; a caller
//! that goes away, while waiting or while reading, ends its statement.

use std::{sync::Arc, time::Duration};

use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};
use greylag_cluster::environment::Cores;
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result,
    level::Level,
    lineage::QueryLineage,
    messages::control::{ControlReply, ControlRequest},
    schema::LOGICAL_TYPE_MARK,
    state::Role,
    statement::{RunningStatement, Session, SessionOptions, StatementInfo},
};

pub use super::TIMEOUT_MAX;
use super::{
    Coordinator, HANDLE_WAIT_MAX, handle_within,
    jobs::access::AccessSlot,
    query::{
        self, Query, StatementRequest, lost, pipeline,
        planning::{self, Prepared},
    },
};
use crate::{
    NodeCtx,
    ports::planner::{Grant, References},
    task::computed,
};

/// Longest statement text, bytes.
pub const SQL_BYTES_MAX: usize = 1 << 20;

pub struct Statements {
    pub ctx: Arc<NodeCtx>,
}

impl Statements {
    pub fn new(ctx: Arc<NodeCtx>) -> Self {
        Self { ctx }
    }

    pub async fn coordinator(&self) -> Result<Arc<Coordinator>> {
        handle_within::<Coordinator>(&self.ctx, &Role::Coordinator, HANDLE_WAIT_MAX).await.ok_or_else(|| {
            MeshError::new(ErrorCode::ShuttingDown, "no coordinator runs on this node").at_node(self.ctx.node)
        })
    }

    /// GL5005 on a node that stops, or that drains while another coordinates: what has begun here may end, and nothing
    /// begins.
    pub fn check_stays(&self) -> Result<()> {
        let state = self.ctx.mesh.state();
        let me = self.ctx.node;
        self.ctx.work.check_not_stopping().map_err(|error| error.at_node(me))?;
        if state.draining.contains(&me) && state.others_stay(me, &Role::Coordinator) {
            return Err(MeshError::new(ErrorCode::ShuttingDown, "the node drains").at_node(me));
        }
        Ok(())
    }

    /// A statement that may begin here. GL1001 for a text that is too long.
    pub async fn request(
        &self,
        session: &Session,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<(Arc<Coordinator>, StatementRequest)> {
        if sql.len() > SQL_BYTES_MAX {
            let message = format!("a statement of {} bytes is over the limit of {SQL_BYTES_MAX}", sql.len());
            return Err(MeshError::syntax(message));
        }
        self.check_stays()?;
        self.check_ticket_options(&session.options)?;
        let busy = self.ctx.work.begin(Role::Coordinator).map_err(|error| error.at_node(self.ctx.node))?;
        let standard = Duration::from_millis(self.ctx.timing.statement_timeout_ms);
        let request = StatementRequest {
            session: session.clone(),
            sql: sql.to_owned(),
            parameters,
            timeout: session.options.timeout.unwrap_or(standard).min(TIMEOUT_MAX),
            access: None,
            busy,
            admission: None,
            moved: None,
        };
        // Without a coordinator, the statement gets no row that would count it.
        let count = |error: &MeshError| self.ctx.history.live.count_statement(Some(error.code));
        Ok((self.coordinator().await.inspect_err(count)?, request))
    }

    /// GL4018 while a node would ignore an option in a ticket. The statements of a connection have no tickets.
    fn check_ticket_options(&self, options: &SessionOptions) -> Result<()> {
        let (name, needed) = match options {
            _ if options.connection.0.is_some() => return Ok(()),
            _ if !options.dialect.is_native() => ("greylag.dialect", Level::AGENTS),
            _ if options.time_zone.is_some() => ("greylag.time_zone", Level::TIME_ZONES),
            _ => return Ok(()),
        };
        let level = self.ctx.mesh.state().level;
        let message = || format!("`{name}` needs protocol level {needed}, but the mesh is at level {level}");
        if level >= needed { Ok(()) } else { Err(MeshError::new(ErrorCode::LevelTooLow, message())) }
    }

    /// Plans a query, and keeps the plan for a moment.
    pub async fn plan(&self, session: &Session, sql: &str, parameters: Option<RecordBatch>) -> Result<StatementInfo> {
        let (query, prepared) = self.prepare(session, sql, parameters).await?;
        // ADBC's driver gives its rows this schema, and not that of their stream.
        let schema = prepared.mark_restrictions(prepared.plan.schema());
        Ok(StatementInfo { query: Some(query), schema, parameters: prepared.plan.parameters() })
    }

    pub async fn prepare(
        &self,
        session: &Session,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<(QueryId, Prepared)> {
        let (coordinator, request) = self.request(session, sql, parameters).await?;
        let (query, _) = Query::open(&coordinator, request, None);
        match query.until_ended(Box::pin(pipeline::describe(query.clone()))).await {
            Ok(prepared) => {
                query.keep_described(prepared.clone());
                Ok((query.id, prepared))
            }
            Err(ending) => Err(query.finish(ending).unwrap_or_else(|| lost(&self.ctx))),
        }
    }

    /// Returns the columns of a statement's result with their logical types in their metadata.
    pub(crate) async fn mark_columns(
        &self,
        session: &Session,
        references: &References,
        grant: &Grant,
        columns: &Schema,
    ) -> Result<SchemaRef> {
        let request = planning::request(&self.coordinator().await?, session, references, grant);
        let engine = self.ctx.engine.clone();
        let listing = async move { engine.list_logical_types(&request) };
        let logical_types = computed(&self.ctx.computing, Cores::One, "planning", (), listing).await?;
        let mut fields = columns.fields().to_vec();
        for (position, logical_type) in logical_types {
            if let Some(field) = fields.get_mut(position) {
                Arc::make_mut(field).metadata_mut().insert(LOGICAL_TYPE_MARK.to_owned(), logical_type);
            }
        }
        Ok(Arc::new(Schema::new(fields)))
    }

    /// See [`crate::ports::planner::QueryEngine::trace_lineage`].
    pub(crate) async fn trace_lineage(
        &self,
        session: &Session,
        references: &References,
        grant: &Grant,
        parameters: Option<RecordBatch>,
    ) -> Result<QueryLineage> {
        let mut request = planning::request(&self.coordinator().await?, session, references, grant);
        request.parameters = parameters;
        let engine = self.ctx.engine.clone();
        let tracing = async move { engine.trace_lineage(&request) };
        computed(&self.ctx.computing, Cores::One, "planning", (), tracing).await
    }

    /// Starts a statement and waits for its plan. Dropping the future, or the rows, ends the statement.
    pub async fn run(
        &self,
        session: &Session,
        sql: &str,
        parameters: Option<RecordBatch>,
        access: Option<AccessSlot>,
    ) -> Result<RunningStatement> {
        let (coordinator, mut request) = self.request(session, sql, parameters).await?;
        // Nothing is begun that could not be recorded.
        request.admission = Some(self.ctx.audit.admit()?);
        request.access = access;
        // Who reads the result later is decided about by the request, which a description does not keep.
        let described =
            if request.access.is_none() { coordinator.described.take(&coordinator, &request) } else { None };
        Ok(query::start(&coordinator, request, described).await?.1)
    }

    /// Answers of the other coordinators, in any order.
    pub(super) async fn ask_others(&self, request: ControlRequest) -> Result<Vec<Result<ControlReply>>> {
        let peers = self.ctx.peers()?;
        let within = Duration::from_millis(self.ctx.timing.call_timeout_ms);
        let others = peers.members(&Role::Coordinator).into_iter().filter(|node| *node != self.ctx.node);
        let requested = others.map(|node| {
            let peers = peers.clone();
            let request = request.clone();
            async move { peers.call(node, &Role::Coordinator, request, within).await }
        });
        Ok(futures::future::join_all(requested).await)
    }

    /// Stops a statement, at whichever coordinator it runs. Returns false if none runs it.
    pub async fn cancel(&self, session: &Session, query: QueryId) -> Result<bool> {
        if self.coordinator().await?.cancel(query, &session.principal)? {
            return Ok(true);
        }
        // It may run at another coordinator: a client may have come back through another node.
        let mut denied = None;
        for answer in self.ask_others(ControlRequest::Cancel { query, principal: session.principal.clone() }).await? {
            match answer {
                Ok(ControlReply::Cancelled(true)) => return Ok(true),
                Err(error) if error.code == ErrorCode::Denied => denied = Some(error),
                _ => {}
            }
        }
        denied.map_or(Ok(false), Err)
    }
}
