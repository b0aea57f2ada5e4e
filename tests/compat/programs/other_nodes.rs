//! Today's client at a stand-in that runs statements as c2e87b9 does, and shows resources as a later release might.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, StringArray};
use arrow_flight::{
    Action, FlightDescriptor, FlightEndpoint, FlightInfo, Ticket,
    flight_service_server::{FlightService, FlightServiceServer},
    sql::{CommandStatementQuery, ProstMessageExt, SqlInfo, TicketStatementQuery, server::FlightSqlService},
    utils::batches_to_flight_data,
};
use futures::{StreamExt, stream};
use greylag_client::status::to_status;
use greylag_node::{cli::Connection, demo::texts};
use greylag_protocol::{
    ErrorCode, MeshError, QueryId,
    statement::{AdminCall, AdminReply},
};
use prost::Message;
use tonic::{
    Request, Response, Status,
    transport::{Server, server::TcpIncoming},
};

const LATER_REPLY: &str = r#"{"Resources": [{"Tag": {"tag": "t", "new": 1, "places": [{"tables": "*", "new": {}}]}}]}"#;
const RESUME_POINT: &str = "1:1:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// Sends one row, and shuts down unless it has continued a result.
struct StandIn {
    other: String,
}

fn make_row(text: &str) -> RecordBatch {
    RecordBatch::try_from_iter([("a", Arc::new(StringArray::from(vec![text])) as ArrayRef)]).unwrap()
}

#[tonic::async_trait]
impl FlightSqlService for StandIn {
    type FlightService = Self;

    async fn get_flight_info_statement(
        &self,
        statement: CommandStatementQuery,
        _: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        let info = FlightInfo::new().try_with_schema(&make_row("").schema()).unwrap();
        let ticket = Ticket::new(TicketStatementQuery::default().as_any().encode_to_vec());
        let endpoint = FlightEndpoint::new().with_ticket(ticket).with_location(format!("grpc+tcp://{}", self.other));
        Ok(Response::new(if statement.query.starts_with("SET") { info } else { info.with_endpoint(endpoint) }))
    }

    async fn do_get_statement(
        &self,
        _: TicketStatementQuery,
        request: Request<Ticket>,
    ) -> Result<Response<<Self as FlightService>::DoGetStream>, Status> {
        let resume = request.metadata().get("greylag-resume").map(|point| point.to_str().unwrap());
        let row = make_row(resume.unwrap_or("first"));
        let mut messages = batches_to_flight_data(&row.schema(), vec![row]).unwrap();
        messages[1].app_metadata = RESUME_POINT.into();
        let end = resume.is_none().then(|| to_status(&MeshError::new(ErrorCode::ShuttingDown, "it closes")));
        let mut response = Response::new(stream::iter(messages.into_iter().map(Ok).chain(end.map(Err))).boxed());
        response.metadata_mut().insert("greylag-query", QueryId(uuid::Uuid::nil()).to_string().parse().unwrap());
        Ok(response)
    }

    async fn do_action_fallback(
        &self,
        request: Request<Action>,
    ) -> Result<Response<<Self as FlightService>::DoActionStream>, Status> {
        if request.get_ref().body == r#""ListResources""# {
            return Ok(Response::new(stream::iter([Ok(arrow_flight::Result::new(LATER_REPLY))]).boxed()));
        }
        let message = "the body of `greylag.admin` cannot be read: unknown variant `DescribeLevels`, expected one of";
        Err(to_status(&MeshError::new(ErrorCode::InvalidResource, message)))
    }

    async fn register_sql_info(&self, _: i32, _: &SqlInfo) {}
}

async fn connect_to_stand_ins() -> Connection {
    let listeners = [(); 2].map(|()| TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap());
    let gateways = listeners.each_ref().map(|listener| listener.local_addr().unwrap().to_string());
    for listener in listeners {
        let service = FlightServiceServer::new(StandIn { other: gateways[1].clone() });
        tokio::spawn(Server::builder().add_service(service).serve_with_incoming(listener));
    }
    Connection::open(&gateways[0], "token").await.unwrap()
}

#[tokio::test]
async fn rows_come_from_nodes_of_the_first_release_also_after_a_failover() {
    let connection = connect_to_stand_ins().await;
    assert!(connection.query("SET greylag.batch_rows = 1").await.unwrap().is_empty());
    assert_eq!(texts(&connection.query("SELECT a").await.unwrap(), 0).unwrap(), ["first", RESUME_POINT]);
}

#[tokio::test]
async fn unknown_fields_of_a_reply_are_skipped_and_an_older_node_is_called_so() {
    let connection = connect_to_stand_ins().await;
    let reply = connection.admin(&AdminCall::ListResources).await.unwrap();
    assert!(matches!(reply, AdminReply::Resources(resources) if resources.len() == 1));
    assert!(serde_json::from_str::<AdminReply>(LATER_REPLY).is_err(), "what people write is still checked");
    let error = connection.admin(&AdminCall::DescribeLevels).await.unwrap_err();
    assert_eq!(error.to_string(), "GL4009: the node is older than this client and does not know `DescribeLevels`");
}
