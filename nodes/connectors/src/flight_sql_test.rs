//! Runs the conformance suite against arrow-flight's server in front of DataFusion, which would also run a `DROP`.
//! This test is not beside its connector, because that crate must not depend on DataFusion.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use arrow_flight::{
    FlightDescriptor, FlightEndpoint, FlightInfo, Ticket,
    encode::FlightDataEncoderBuilder,
    flight_service_server::{FlightService, FlightServiceServer},
    sql::{
        CommandGetTables, CommandStatementQuery, ProstMessageExt, SqlInfo, TicketStatementQuery,
        server::FlightSqlService,
    },
};
use async_trait::async_trait;
use datafusion::{catalog::MemTable, prelude::SessionContext};
use futures::{StreamExt, TryStreamExt, stream};
use greylag_config::Sources;
use greylag_connectors_conformance::{Fixture, Loss, Subject, conformance, declare_source};
use greylag_connectors_databases::flight_sql::FlightSqlConnector;
use greylag_macros::outline_futures;
use greylag_ports::edge::Connector;
use parking_lot::Mutex;
use prost::Message;
use tokio::{net::TcpListener, runtime::Runtime};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

const ENDLESS: &str = "SELECT never";

type Reply<T> = Result<Response<T>, Status>;
type Rows = <Service as FlightService>::DoGetStream;

#[derive(Clone)]
struct Service {
    session: SessionContext,
    loaded: Arc<Mutex<Vec<Fixture>>>,
    /// Each result that is being sent has a weak reference.
    results: Arc<()>,
}

fn issue_ticket(command: &impl ProstMessageExt) -> Response<FlightInfo> {
    let ticket = Ticket::new(command.as_any().encode_to_vec());
    Response::new(FlightInfo::new().with_endpoint(FlightEndpoint::new().with_ticket(ticket)))
}

#[async_trait]
#[outline_futures]
impl FlightSqlService for Service {
    type FlightService = Self;

    async fn get_flight_info_tables(
        &self,
        command: CommandGetTables,
        _: Request<FlightDescriptor>,
    ) -> Reply<FlightInfo> {
        Ok(issue_ticket(&command))
    }

    async fn do_get_tables(&self, command: CommandGetTables, _: Request<Ticket>) -> Reply<Rows> {
        let mut tables = command.into_builder();
        for fixture in self.loaded.lock().iter() {
            tables.append("datafusion", "public", fixture.name(), "TABLE", &fixture.schema())?;
        }
        Ok(Response::new(FlightDataEncoderBuilder::new().build(stream::iter([tables.build()])).err_into().boxed()))
    }

    async fn get_flight_info_statement(
        &self,
        command: CommandStatementQuery,
        _: Request<FlightDescriptor>,
    ) -> Reply<FlightInfo> {
        Ok(issue_ticket(&TicketStatementQuery { statement_handle: command.query.into() }))
    }

    async fn do_get_statement(&self, ticket: TicketStatementQuery, _: Request<Ticket>) -> Reply<Rows> {
        let batches = match std::str::from_utf8(&ticket.statement_handle).unwrap() {
            ENDLESS => stream::pending().boxed(),
            sql => {
                let frame = self.session.sql(sql).await.map_err(|error| Status::invalid_argument(error.to_string()))?;
                frame.execute_stream().await.unwrap().boxed()
            }
        };
        let counted = Arc::downgrade(&self.results);
        let batches = batches.map(move |batch| Ok(counted.upgrade().and(batch.ok()).unwrap()));
        Ok(Response::new(FlightDataEncoderBuilder::new().build(batches).err_into().boxed()))
    }

    async fn register_sql_info(&self, _: i32, _: &SqlInfo) {}
}

struct Server {
    service: Service,
    endpoint: String,
    runtime: Mutex<Option<Runtime>>,
}

async fn start_server() -> Server {
    let service = Service {
        session: greylag_engine::session::reference().unwrap(),
        loaded: Arc::default(),
        results: Arc::default(),
    };
    let runtime = Runtime::new().unwrap();
    let listener = runtime.spawn(TcpListener::bind("127.0.0.1:0")).await.unwrap().unwrap();
    let endpoint = format!("grpc://{}", listener.local_addr().unwrap());
    let flight = FlightServiceServer::new(service.clone());
    runtime.spawn(tonic::transport::Server::builder().serve_with_incoming(flight, TcpListenerStream::new(listener)));
    Server { service, endpoint, runtime: Mutex::new(Some(runtime)) }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.runtime.lock().take().into_iter().for_each(Runtime::shutdown_background);
    }
}

conformance!(start_server);

#[async_trait]
#[outline_futures]
impl Subject for Server {
    fn kind(&self) -> &'static str {
        "flight_sql"
    }

    async fn load(&self, fixture: Fixture) {
        let table = MemTable::try_new(fixture.schema(), vec![fixture.batches().collect()]).unwrap();
        self.service.session.register_table(fixture.name(), Arc::new(table)).unwrap();
        self.service.loaded.lock().push(fixture);
    }

    async fn open(&self) -> Arc<dyn Connector> {
        let spec = declare_source("flight_sql", &[("endpoint", &self.endpoint)]);
        Arc::new(FlightSqlConnector::open(&spec, spec.options.clone(), Sources::default(), None).await.unwrap())
    }

    fn table(&self, name: &str) -> String {
        format!("\"public\".\"{name}\"")
    }

    fn has_keys(&self) -> bool {
        false
    }

    fn endless(&self) -> String {
        ENDLESS.into()
    }

    async fn running(&self) -> usize {
        Arc::weak_count(&self.service.results)
    }

    async fn lose(&self) -> Loss {
        self.runtime.lock().take().unwrap().shutdown_background();
        Loss::Running
    }
}
