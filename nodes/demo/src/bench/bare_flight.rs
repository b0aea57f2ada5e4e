//! The least that a Flight server can be: it sends batches that exist already. What a gateway costs is measured against
//! it.

use std::net::SocketAddr;

use arrow::array::RecordBatch;
use arrow_flight::{
    Action, ActionType, Criteria, Empty, FlightData, FlightDescriptor, FlightInfo, HandshakeRequest, HandshakeResponse,
    PollInfo, PutResult, SchemaResult, Ticket,
    encode::FlightDataEncoderBuilder,
    error::FlightError,
    flight_service_server::{FlightService, FlightServiceServer},
};
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status, Streaming, transport::Server};

/// Sends as many of the batches as the ticket says.
struct Bare(Vec<RecordBatch>);

/// Serves on a free port until the task is aborted.
pub async fn serve(batches: Vec<RecordBatch>) -> anyhow::Result<(SocketAddr, JoinHandle<()>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let server = Server::builder().add_service(FlightServiceServer::new(Bare(batches)));
    let serving = tokio::spawn(async move {
        let _ = server.serve_with_incoming(TcpListenerStream::new(listener)).await;
    });
    Ok((address, serving))
}

type Answer<T> = Result<Response<T>, Status>;
type Sent<T> = BoxStream<'static, Result<T, Status>>;

fn unused<T>() -> Answer<T> {
    Err(Status::unimplemented("only `DoGet` is measured"))
}

#[tonic::async_trait]
impl FlightService for Bare {
    type HandshakeStream = Sent<HandshakeResponse>;
    type ListFlightsStream = Sent<FlightInfo>;
    type DoGetStream = Sent<FlightData>;
    type DoPutStream = Sent<PutResult>;
    type DoExchangeStream = Sent<FlightData>;
    type DoActionStream = Sent<arrow_flight::Result>;
    type ListActionsStream = Sent<ActionType>;

    async fn do_get(&self, request: Request<Ticket>) -> Answer<Self::DoGetStream> {
        let count = std::str::from_utf8(&request.get_ref().ticket).ok().and_then(|count| count.parse().ok());
        let count: usize = count.ok_or_else(|| Status::invalid_argument("the ticket is a number of batches"))?;
        let batches: Vec<RecordBatch> = self.0.iter().take(count).cloned().collect();
        let batches = futures::stream::iter(batches.into_iter().map(Ok::<_, FlightError>));
        let sent = FlightDataEncoderBuilder::new().build(batches).map_err(Status::from);
        Ok(Response::new(sent.boxed()))
    }

    async fn handshake(&self, _: Request<Streaming<HandshakeRequest>>) -> Answer<Self::HandshakeStream> {
        unused()
    }
    async fn list_flights(&self, _: Request<Criteria>) -> Answer<Self::ListFlightsStream> {
        unused()
    }
    async fn get_flight_info(&self, _: Request<FlightDescriptor>) -> Answer<FlightInfo> {
        unused()
    }
    async fn poll_flight_info(&self, _: Request<FlightDescriptor>) -> Answer<PollInfo> {
        unused()
    }
    async fn get_schema(&self, _: Request<FlightDescriptor>) -> Answer<SchemaResult> {
        unused()
    }
    async fn do_put(&self, _: Request<Streaming<FlightData>>) -> Answer<Self::DoPutStream> {
        unused()
    }
    async fn do_exchange(&self, _: Request<Streaming<FlightData>>) -> Answer<Self::DoExchangeStream> {
        unused()
    }
    async fn do_action(&self, _: Request<Action>) -> Answer<Self::DoActionStream> {
        unused()
    }
    async fn list_actions(&self, _: Request<Empty>) -> Answer<Self::ListActionsStream> {
        unused()
    }
}
