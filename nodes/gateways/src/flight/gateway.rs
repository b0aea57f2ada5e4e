//! The Flight SQL service. It handles statements and prepared statements, and delegates the rest to `metadata`, `info`
//! and `actions`.

use std::sync::Arc;

use arrow::datatypes::Schema;
use arrow_flight::{
    Action, ActionType, FlightDescriptor, FlightEndpoint, FlightInfo, HandshakeRequest, HandshakeResponse, PollInfo,
    SchemaResult, Ticket as FlightTicket,
    flight_service_server::FlightService,
    sql::{
        ActionBeginSavepointRequest, ActionBeginSavepointResult, ActionBeginTransactionRequest,
        ActionBeginTransactionResult, ActionCancelQueryRequest, ActionCancelQueryResult,
        ActionClosePreparedStatementRequest, ActionCreatePreparedStatementRequest, ActionCreatePreparedStatementResult,
        ActionEndSavepointRequest, ActionEndTransactionRequest, Any, Command, CommandGetCatalogs,
        CommandGetCrossReference, CommandGetDbSchemas, CommandGetExportedKeys, CommandGetImportedKeys,
        CommandGetPrimaryKeys, CommandGetSqlInfo, CommandGetTableTypes, CommandGetTables, CommandGetXdbcTypeInfo,
        CommandPreparedStatementQuery, CommandPreparedStatementUpdate, CommandStatementIngest, CommandStatementQuery,
        CommandStatementUpdate, DoPutPreparedStatementResult, ProstMessageExt, SqlInfo, TicketStatementQuery,
        server::{FlightSqlService, PeekableFlightDataStream},
    },
};
use bytes::Bytes;
use futures::stream::BoxStream;
use greylag_client::status::to_status;
use greylag_protocol::{
    MeshError, Result,
    sql::writes::is_write,
    statement::{Session, SessionOptions, StatementInfo, StatementService},
};
use prost::Message;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::{
    GatewayParts, actions, direct,
    headers::{self, resume},
    jobs,
    messages::{
        Answer, adapt_schema, announce_schema, command, encode_prepared_schema, has_open_type, header_value, no_result,
        or_status, read_only, schema_message, session,
    },
    metadata::{self, Question},
    parameters,
    results::{self, FlightStream},
    running::Running,
    ticket::{Purpose, Sealer, Ticket},
    updates,
};
use crate::{client_types::result_schema, clock::now_unix_ms, session::Setting};

/// Addresses (`host:port`) of the gateways that accept each other's tickets, including this one.
pub type Gateways = Arc<dyn Fn() -> Vec<String> + Send + Sync>;

pub(super) struct Gateway {
    pub(super) service: Arc<dyn StatementService>,
    pub(super) sealer: Arc<dyn Sealer>,
    pub(super) running: Running,
    pub(super) authenticator: Arc<crate::identity::Authenticator>,
    pub(super) own: String,
    pub(super) gateways: Gateways,
    pub(super) model: Option<Arc<crate::model::Model>>,
    /// Whether this gateway uses TLS. If so, the gateways it lists use it too.
    pub(super) tls: bool,
    pub(super) closing: CancellationToken,
}

impl Gateway {
    pub(super) fn new(parts: &GatewayParts, own: String, closing: CancellationToken) -> Self {
        let (service, sealer, gateways) = (parts.front.service.clone(), parts.sealer.clone(), parts.gateways.clone());
        let (authenticator, tls) = (parts.front.authenticator.clone(), parts.front.tls.is_some());
        Self {
            service,
            sealer,
            running: Running::default(),
            model: parts.front.model.clone(),
            authenticator,
            own,
            gateways,
            tls,
            closing,
        }
    }

    /// Handles `GetSchema`, which arrow-flight's Flight SQL dispatcher does not support.
    pub(super) async fn schema_of(&self, request: Request<FlightDescriptor>) -> Answer<Response<SchemaResult>> {
        let session = session(&request)?;
        let schema = match or_status(command(&request.get_ref().cmd))? {
            Command::CommandStatementQuery(query) => {
                let described = or_status(self.service.describe(&session, &query.query, None).await)?;
                or_status(schema_message(&result_schema(&described.schema)))?
            }
            Command::CommandPreparedStatementQuery(query) => {
                or_status(self.prepared(&query.prepared_statement_handle, &session))?.schema.into()
            }
            other => match Question::of(other) {
                Some(question) => or_status(schema_message(&question.schema()))?,
                None => return Err(to_status(&MeshError::unsupported("the command has no schema"))),
            },
        };
        Ok(Response::new(SchemaResult { schema: or_status(adapt_schema(schema, &session.options))? }))
    }

    /// Handles `PollFlightInfo`, which arrow-flight's Flight SQL dispatcher does not support.
    pub(super) async fn poll(&self, request: Request<FlightDescriptor>) -> Answer<Response<PollInfo>> {
        let session = session(&request)?;
        let follows = headers::follows(request.metadata());
        Ok(Response::new(or_status(jobs::poll(self, &session, request.get_ref(), follows).await)?))
    }

    fn prepared(&self, handle: &[u8], session: &Session) -> Result<Ticket> {
        Ticket::open(self.sealer.as_ref(), handle, &[Purpose::Prepared], &session.principal, now_unix_ms())
    }

    /// Flight info of one statement. Any gateway can redeem its ticket.
    pub(super) fn statement_info(
        &self,
        ticket: &Ticket,
        schema: Bytes,
        descriptor: FlightDescriptor,
        follows: bool,
    ) -> Result<FlightInfo> {
        let schema = announce_schema(schema, &ticket.options)?;
        let handle = TicketStatementQuery { statement_handle: ticket.seal(self.sealer.as_ref())?.into() };
        let ticket = FlightTicket::new(handle.as_any().encode_to_vec());
        let endpoint =
            FlightEndpoint { location: self.locations(follows), ..FlightEndpoint::new().with_ticket(ticket) };
        Ok(FlightInfo { schema, ..FlightInfo::new() }.with_endpoint(endpoint).with_descriptor(descriptor))
    }

    /// Changes the session's options: adds a cookie to the response.
    pub(super) fn set<T>(&self, session: &Session, setting: &Setting, response: T) -> Result<Response<T>> {
        let options = setting.apply(&session.options)?;
        let cookie = headers::cookie_line(options, &session.principal, self.sealer.as_ref(), now_unix_ms())?;
        let mut response = Response::new(response);
        response.metadata_mut().insert("set-cookie", header_value(cookie)?);
        Ok(response)
    }

    /// Flight info of a catalog request. The command itself serves as the ticket.
    fn question_info(
        question: impl Into<Question>,
        request: Request<FlightDescriptor>,
    ) -> Answer<Response<FlightInfo>> {
        let question = question.into();
        let descriptor = request.into_inner();
        let endpoint = FlightEndpoint::new().with_ticket(FlightTicket::new(descriptor.cmd.clone()));
        let info = FlightInfo { schema: or_status(schema_message(&question.schema()))?, ..FlightInfo::new() };
        Ok(Response::new(info.with_endpoint(endpoint).with_descriptor(descriptor)))
    }

    async fn answer(
        &self,
        question: impl Into<Question>,
        request: Request<FlightTicket>,
    ) -> Answer<Response<FlightStream>> {
        let session = session(&request)?;
        let batch = or_status(metadata::answer(self.service.as_ref(), &session, question.into()).await)?;
        Ok(Response::new(or_status(results::one(batch))?))
    }
}

/// Whether a statement runs before its ticket is returned. A client that `follows` repeats lost calls, so its writes run
/// with their tickets, by which the mesh recognises a repetition.
fn runs_at_once(sql: &str, follows: bool) -> bool {
    !follows && is_write(sql)
}

/// Defines the pair of methods for each kind of catalog request.
macro_rules! questions {
    ($($info:ident $get:ident $command:ty;)*) => {
        $(
            fn $info<'a, 't>(
                &'a self,
                command: $command,
                request: Request<FlightDescriptor>,
            ) -> std::pin::Pin<Box<dyn Future<Output = Answer<Response<FlightInfo>>> + Send + 't>>
            where
                'a: 't,
                Self: 't,
            {
                Box::pin(async move { Gateway::question_info(command, request) })
            }

            fn $get<'a, 't>(
                &'a self,
                command: $command,
                request: Request<FlightTicket>,
            ) -> std::pin::Pin<Box<dyn Future<Output = Answer<Response<<Self as FlightService>::DoGetStream>>> + Send + 't>>
            where
                'a: 't,
                Self: 't,
            {
                Box::pin(self.answer(command, request))
            }
        )*
    };
}

#[tonic::async_trait]
impl FlightSqlService for Gateway {
    type FlightService = Gateway;

    async fn do_handshake(
        &self,
        _request: Request<Streaming<HandshakeRequest>>,
    ) -> Answer<Response<BoxStream<'static, Result<HandshakeResponse, Status>>>> {
        Err(to_status(&MeshError::internal("a handshake was not handled by `sessions`")))
    }

    async fn get_flight_info_statement(
        &self,
        query: CommandStatementQuery,
        request: Request<FlightDescriptor>,
    ) -> Answer<Response<FlightInfo>> {
        if query.transaction_id.is_some() {
            return read_only("a transaction");
        }
        let session = session(&request)?;
        let mut sql = query.query;
        if let Some(setting) = or_status(Setting::parse(&sql))? {
            match or_status(setting.question(&session.options))? {
                Some(question) => sql = question,
                None => {
                    let info = or_status(no_result(request.into_inner()))?;
                    return or_status(self.set(&session, &setting, info));
                }
            }
        }
        let follows = headers::follows(request.metadata());
        if runs_at_once(&sql, follows) {
            let info = updates::run_at_once(self.service.as_ref(), &session, &sql, None, request.into_inner()).await;
            return or_status(info.map(Response::new));
        }
        let described = or_status(self.service.describe(&session, &sql, None).await)?;
        let schema = or_status(schema_message(&result_schema(&described.schema)))?;
        let options = SessionOptions { described: described.query, ..session.options };
        let ticket = Ticket::new(Purpose::Statement, &session.principal, &sql, options, now_unix_ms());
        Ok(Response::new(or_status(self.statement_info(&ticket, schema, request.into_inner(), follows))?))
    }

    async fn do_get_statement(
        &self,
        ticket: TicketStatementQuery,
        request: Request<FlightTicket>,
    ) -> Answer<Response<<Self as FlightService>::DoGetStream>> {
        let session = session(&request)?;
        let resume = or_status(resume(request.metadata()))?;
        let sealed = &ticket.statement_handle;
        let purposes = [Purpose::Statement, Purpose::Job];
        let ticket = Ticket::open(self.sealer.as_ref(), sealed, &purposes, &session.principal, now_unix_ms());
        or_status(self.run(session, or_status(ticket)?, resume).await)
    }

    /// The tag of a write, or a statement in place of a ticket. arrow-flight knows neither.
    async fn do_get_fallback(
        &self,
        request: Request<FlightTicket>,
        message: Any,
    ) -> Answer<Response<<Self as FlightService>::DoGetStream>> {
        if let Some(result) = updates::repeat_tag(&message) {
            return or_status(result.map(Response::new));
        }
        let Ok(Some(statement)) = message.unpack::<CommandStatementQuery>() else {
            return Err(to_status(&MeshError::unsupported("the ticket is not for a result")));
        };
        if statement.transaction_id.is_some() {
            return read_only("a transaction");
        }
        let session = session(&request)?;
        or_status(direct::run(self, session, statement.query, request.metadata()).await)
    }

    async fn do_action_create_prepared_statement(
        &self,
        query: ActionCreatePreparedStatementRequest,
        request: Request<Action>,
    ) -> Answer<ActionCreatePreparedStatementResult> {
        if query.transaction_id.is_some() {
            return read_only("a transaction");
        }
        let session = session(&request)?;
        let described = match or_status(Setting::parse(&query.query))? {
            // The option is set when the statement is executed.
            Some(setting @ Setting::Set { .. }) => {
                or_status(setting.apply(&session.options))?;
                StatementInfo { query: None, schema: Schema::empty().into(), parameters: Schema::empty().into() }
            }
            Some(show) => {
                let question = or_status(show.question(&session.options))?.unwrap_or_default();
                or_status(self.service.describe(&session, &question, None).await)?
            }
            None => or_status(self.service.describe(&session, &query.query, None).await)?,
        };
        let dataset_schema = or_status(schema_message(&result_schema(&described.schema)))?;
        let parameter_schema = or_status(schema_message(&result_schema(&described.parameters)))?;
        let options = SessionOptions { described: described.query, ..session.options };
        let mut ticket = Ticket::new(Purpose::Prepared, &session.principal, &query.query, options, now_unix_ms());
        ticket.schema = or_status(encode_prepared_schema(&described))?;
        let dataset_schema = or_status(adapt_schema(dataset_schema, &ticket.options))?;
        let prepared_statement_handle = or_status(ticket.seal(self.sealer.as_ref()))?.into();
        Ok(ActionCreatePreparedStatementResult { prepared_statement_handle, dataset_schema, parameter_schema })
    }

    async fn do_put_prepared_statement_query(
        &self,
        query: CommandPreparedStatementQuery,
        request: Request<PeekableFlightDataStream>,
    ) -> Answer<DoPutPreparedStatementResult> {
        let session = session(&request)?;
        let mut ticket = or_status(self.prepared(&query.prepared_statement_handle, &session))?;
        let bound = or_status(parameters::receive(request.into_inner()).await)?;
        if or_status(has_open_type(&ticket.schema))? {
            let values = or_status(parameters::read(&bound))?;
            let described = or_status(self.service.describe(&session, &ticket.sql, Some(values)).await)?;
            ticket.schema = or_status(encode_prepared_schema(&described))?;
            ticket.options.described = described.query;
        }
        ticket.parameters = Some(bound);
        let handle = or_status(ticket.seal(self.sealer.as_ref()))?;
        Ok(DoPutPreparedStatementResult { prepared_statement_handle: Some(handle.into()) })
    }

    async fn get_flight_info_prepared_statement(
        &self,
        query: CommandPreparedStatementQuery,
        request: Request<FlightDescriptor>,
    ) -> Answer<Response<FlightInfo>> {
        let session = session(&request)?;
        let mut prepared = or_status(self.prepared(&query.prepared_statement_handle, &session))?;
        if let Some(setting) = or_status(Setting::parse(&prepared.sql))? {
            match or_status(setting.question(&session.options))? {
                Some(question) => prepared.sql = question,
                None => {
                    let info = or_status(no_result(request.into_inner()))?;
                    return or_status(self.set(&session, &setting, info));
                }
            }
        }
        let follows = headers::follows(request.metadata());
        if runs_at_once(&prepared.sql, follows) {
            let values = or_status(prepared.parameters.as_ref().map(parameters::read).transpose())?;
            let descriptor = request.into_inner();
            let info = updates::run_at_once(self.service.as_ref(), &session, &prepared.sql, values, descriptor).await;
            return or_status(info.map(Response::new));
        }
        let options = SessionOptions { described: prepared.options.described, ..session.options };
        let mut ticket = Ticket::new(Purpose::Statement, &session.principal, &prepared.sql, options, now_unix_ms());
        ticket.parameters = prepared.parameters;
        Ok(Response::new(or_status(self.statement_info(
            &ticket,
            prepared.schema.into(),
            request.into_inner(),
            follows,
        ))?))
    }

    async fn do_get_prepared_statement(
        &self,
        query: CommandPreparedStatementQuery,
        request: Request<FlightTicket>,
    ) -> Answer<Response<<Self as FlightService>::DoGetStream>> {
        let (session, resume) = (session(&request)?, resume(request.metadata()));
        let mut ticket = or_status(self.prepared(&query.prepared_statement_handle, &session))?;
        let resume = or_status(resume)?;
        ticket.options = SessionOptions { described: ticket.options.described, ..session.options.clone() };
        or_status(self.run(session, ticket, resume).await)
    }

    async fn do_action_close_prepared_statement(
        &self,
        query: ActionClosePreparedStatementRequest,
        request: Request<Action>,
    ) -> Answer<()> {
        // The handle contains the whole state, so there is nothing to free. It must still belong to the caller.
        let session = session(&request)?;
        let (handle, sealer) = (&query.prepared_statement_handle, self.sealer.as_ref());
        or_status(Ticket::open_of_any_age(sealer, handle, &[Purpose::Prepared], &session.principal))?;
        Ok(())
    }

    questions! {
        get_flight_info_catalogs do_get_catalogs CommandGetCatalogs;
        get_flight_info_schemas do_get_schemas CommandGetDbSchemas;
        get_flight_info_tables do_get_tables CommandGetTables;
        get_flight_info_table_types do_get_table_types CommandGetTableTypes;
        get_flight_info_sql_info do_get_sql_info CommandGetSqlInfo;
        get_flight_info_xdbc_type_info do_get_xdbc_type_info CommandGetXdbcTypeInfo;
        get_flight_info_primary_keys do_get_primary_keys CommandGetPrimaryKeys;
        get_flight_info_exported_keys do_get_exported_keys CommandGetExportedKeys;
        get_flight_info_imported_keys do_get_imported_keys CommandGetImportedKeys;
        get_flight_info_cross_reference do_get_cross_reference CommandGetCrossReference;
    }

    async fn do_action_cancel_query(
        &self,
        query: ActionCancelQueryRequest,
        request: Request<Action>,
    ) -> Answer<ActionCancelQueryResult> {
        let session = session(&request)?;
        let info = FlightInfo::decode(&*query.info)
            .map_err(|_| to_status(&MeshError::invalid_statement("the flight info to cancel cannot be read")))?;
        Ok(ActionCancelQueryResult { result: or_status(actions::cancel(self, &session, &info).await)? as i32 })
    }

    async fn do_action_fallback(
        &self,
        request: Request<Action>,
    ) -> Answer<Response<<Self as FlightService>::DoActionStream>> {
        let session = session(&request)?;
        or_status(actions::run(self, &session, request.get_ref(), request.metadata()).await)
    }

    async fn list_custom_actions(&self) -> Option<Vec<Result<ActionType, Status>>> {
        Some(actions::listed().into_iter().map(Ok).collect())
    }

    async fn do_put_statement_update(
        &self,
        command: CommandStatementUpdate,
        request: Request<PeekableFlightDataStream>,
    ) -> Answer<i64> {
        if command.transaction_id.is_some() || !is_write(&command.query) {
            return read_only("this update");
        }
        or_status(updates::run(self.service.as_ref(), &session(&request)?, &command.query, None).await)
    }

    async fn do_put_prepared_statement_update(
        &self,
        command: CommandPreparedStatementUpdate,
        request: Request<PeekableFlightDataStream>,
    ) -> Answer<i64> {
        let session = session(&request)?;
        let ticket = or_status(self.prepared(&command.prepared_statement_handle, &session))?;
        if !is_write(&ticket.sql) {
            return read_only("this update");
        }
        let bound = or_status(parameters::receive_if_any(request.into_inner()).await)?.or(ticket.parameters);
        let values = or_status(bound.as_ref().map(parameters::read).transpose())?;
        or_status(updates::run(self.service.as_ref(), &session, &ticket.sql, values).await)
    }

    async fn do_put_statement_ingest(
        &self,
        _command: CommandStatementIngest,
        _request: Request<PeekableFlightDataStream>,
    ) -> Answer<i64> {
        read_only("an ingest")
    }

    async fn do_action_begin_transaction(
        &self,
        _query: ActionBeginTransactionRequest,
        _request: Request<Action>,
    ) -> Answer<ActionBeginTransactionResult> {
        read_only("a transaction")
    }

    async fn do_action_end_transaction(
        &self,
        _query: ActionEndTransactionRequest,
        _request: Request<Action>,
    ) -> Answer<()> {
        read_only("a transaction")
    }

    async fn do_action_begin_savepoint(
        &self,
        _query: ActionBeginSavepointRequest,
        _request: Request<Action>,
    ) -> Answer<ActionBeginSavepointResult> {
        read_only("a savepoint")
    }

    async fn do_action_end_savepoint(
        &self,
        _query: ActionEndSavepointRequest,
        _request: Request<Action>,
    ) -> Answer<()> {
        read_only("a savepoint")
    }

    async fn register_sql_info(&self, _id: i32, _result: &SqlInfo) {
        // The gateway's SQL info is fixed: see `info`.
    }
}
