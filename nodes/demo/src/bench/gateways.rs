//! The gateways' benchmark: the same rows through each gateway, beside PostgreSQL and a bare Flight server. The rows
//! are computed, not read, so that the difference is the protocol and what surrounds it.

use std::{
    net::SocketAddr,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::Context;
use arrow::array::RecordBatch;
use arrow_flight::{Ticket, decode::FlightRecordBatchStream, flight_service_client::FlightServiceClient};
use clap::Args;
use futures::TryStreamExt;
use greylag_client::Connection;
use greylag_config::NodeConfig;
use greylag_server::admin_token::ADMIN_TOKEN_FILE;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_postgres::{Client, Config, NoTls};
use tonic::transport::{Channel, Endpoint};

use super::bare_flight;
use crate::demo::{NodeProcess, free_port};

#[derive(Debug, Args)]
pub struct GatewaysArgs {
    /// A PostgreSQL to compare with, as `postgres://user:password@host:port/database`
    #[arg(long)]
    postgres: Option<String>,
    /// Rows of the large result
    #[arg(long, default_value_t = 6_000_000)]
    rows: usize,
    /// Idle connections whose memory is measured
    #[arg(long, default_value_t = 1_000)]
    connections: usize,
}

/// Repetitions for results of this many rows; the median counts.
const ROUNDS: [(usize, usize); 2] = [(1, 200), (1_000, 100)];
const LARGE_ROUNDS: usize = 3;
/// Longest wait for the node to start.
const PATIENCE: Duration = Duration::from_secs(60);

fn statement(rows: usize) -> String {
    format!("SELECT n, n * 2 AS twice, 'text ' || n AS text FROM generate_series(1, {rows}) AS g (n)")
}

/// What is measured.
enum Server {
    Postgres(Client),
    Flight(Connection),
    Http { address: SocketAddr, token: String },
    Bare { client: Box<FlightServiceClient<Channel>>, batch_rows: usize },
}

impl Server {
    /// Reads a result to its end.
    async fn read(&mut self, rows: usize) -> anyhow::Result<()> {
        let sql = statement(rows);
        let read = match self {
            Self::Postgres(client) => {
                let none: [&(dyn tokio_postgres::types::ToSql + Sync); 0] = [];
                let found = client.query_raw(&sql, none).await?;
                found.try_fold(0, |count, _| async move { Ok(count + 1) }).await?
            }
            Self::Flight(connection) => {
                let (_, batches) = connection.stream(&sql).await?;
                batches.try_fold(0, |count, batch| async move { Ok(count + batch.num_rows()) }).await?
            }
            Self::Http { address, token } => return over_http(*address, token, &sql).await,
            Self::Bare { client, batch_rows } => {
                let batches = rows.div_ceil(*batch_rows).to_string();
                let data = client.do_get(Ticket::new(batches)).await?.into_inner();
                let batches = FlightRecordBatchStream::new_from_flight_data(data.map_err(Into::into));
                let sent = batches.try_fold(0, |count, batch| async move { Ok(count + batch.num_rows()) }).await?;
                sent.min(rows)
            }
        };
        anyhow::ensure!(read == rows, "{read} rows instead of {rows}");
        Ok(())
    }
}

/// The result as an Arrow stream, on a new connection.
async fn over_http(address: SocketAddr, token: &str, sql: &str) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    let head = format!(
        "POST /v1/sql?format=arrow HTTP/1.1\r\nhost: {address}\r\nauthorization: Bearer {token}\r\n\
         connection: close\r\ncontent-length: {}\r\n\r\n{sql}",
        sql.len()
    );
    stream.write_all(head.as_bytes()).await?;
    let (mut buffer, mut first, mut last) = (vec![0; 256 << 10], Vec::new(), Vec::new());
    loop {
        let read = stream.read(&mut buffer).await?;
        if read == 0 {
            break;
        }
        if first.is_empty() {
            first.extend_from_slice(&buffer[..read.min(12)]);
        }
        last.extend_from_slice(&buffer[read.saturating_sub(5)..read]);
        last.drain(..last.len().saturating_sub(5));
    }
    let complete = first.ends_with(b"200") && last == b"0\r\n\r\n";
    anyhow::ensure!(complete, "the result over HTTP is not complete");
    Ok(())
}

async fn postgres(config: Config) -> anyhow::Result<Client> {
    let (client, connection) = config.connect(NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

fn own(address: SocketAddr, token: &str) -> Config {
    let mut config = Config::new();
    config.host("127.0.0.1").port(address.port()).user("admin").password(token).dbname("greylag");
    config
}

pub async fn run(args: GatewaysArgs) -> anyhow::Result<ExitCode> {
    let dir = tempfile::tempdir()?;
    let address = || anyhow::Ok(SocketAddr::from(([127, 0, 0, 1], free_port()?)));
    let (flight, wire, http) = (address()?, address()?, address()?);
    let mut config = NodeConfig { name: "bench".into(), dev: true, listen: address()?, ..NodeConfig::default() };
    config.data_dir = dir.path().join("node");
    (config.flight, config.postgres, config.http) = (flight.into(), wire.into(), http.into());
    let connections = u32::try_from(args.connections)? + 100;
    (config.limits.gateway_connections_max, config.limits.address_connections_max) = (connections, connections);
    let token_file = config.data_dir.join(ADMIN_TOKEN_FILE);
    let mut node = NodeProcess::prepare(config, &std::env::current_exe()?)?;
    node.start()?;
    let (token, first) = started(&token_file, flight).await?;

    eprintln!("computing the rows of the bare server");
    let (_, batches) = first.stream(&statement(args.rows)).await?;
    let batches: Vec<RecordBatch> = batches.try_collect().await?;
    let batch_rows = batches.first().context("no rows")?.num_rows();
    let (bare, serving) = bare_flight::serve(batches).await?;
    let client = Endpoint::from_shared(format!("http://{bare}"))?.connect().await?;
    let client = FlightServiceClient::new(client).max_decoding_message_size(usize::MAX);
    let mut servers = vec![
        ("bare Flight server", Server::Bare { client: Box::new(client), batch_rows }),
        ("Greylag, Flight SQL", Server::Flight(first)),
        ("Greylag, PostgreSQL", Server::Postgres(postgres(own(wire, &token)).await?)),
        ("Greylag, HTTP (Arrow)", Server::Http { address: http, token: token.clone() }),
    ];
    if let Some(url) = &args.postgres {
        servers.insert(0, ("PostgreSQL", Server::Postgres(postgres(url.parse()?).await?)));
    }
    let sizes = ROUNDS.into_iter().chain([(args.rows, LARGE_ROUNDS)]);
    let mut measured = vec![Vec::new(); servers.len()];
    for (rows, rounds) in sizes {
        eprintln!("{rows} rows, {rounds} times");
        for (at, took) in medians(&mut servers, rows, rounds).await?.into_iter().enumerate() {
            measured[at].push(took);
        }
    }
    serving.abort();
    report(&servers.iter().map(|(name, _)| *name).collect::<Vec<_>>(), &measured, args.rows);

    let before = node.resident_bytes().unwrap_or_default();
    let mut idle = Vec::with_capacity(args.connections);
    for _ in 0..args.connections {
        idle.push(postgres(own(wire, &token)).await?);
    }
    let grown = node.resident_bytes().unwrap_or_default().saturating_sub(before);
    println!("\n{} idle PostgreSQL connections: {} KiB each", idle.len(), (grown >> 10) / idle.len().max(1) as u64);
    Ok(ExitCode::SUCCESS)
}

/// The token and a connection, once the node responds.
pub(super) async fn started(token_file: &std::path::Path, flight: SocketAddr) -> anyhow::Result<(String, Connection)> {
    let began = Instant::now();
    loop {
        if let Ok(token) = std::fs::read_to_string(token_file)
            && let Ok(connection) = Connection::open(&flight.to_string(), token.trim()).await
            && connection.query("SELECT 1").await.is_ok()
        {
            return Ok((token.trim().to_owned(), connection));
        }
        anyhow::ensure!(began.elapsed() < PATIENCE, "the node does not respond");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The median for each server. They take turns, so that a busy machine slows down all of them.
async fn medians(servers: &mut [(&str, Server)], rows: usize, rounds: usize) -> anyhow::Result<Vec<Duration>> {
    let mut took = vec![Vec::with_capacity(rounds); servers.len()];
    for round in 0..=rounds {
        for ((name, server), took) in servers.iter_mut().zip(&mut took) {
            let began = Instant::now();
            server.read(rows).await.with_context(|| (*name).to_owned())?;
            // The first round only warms up.
            if round > 0 {
                took.push(began.elapsed());
            }
        }
    }
    took.iter_mut().for_each(|took| took.sort());
    Ok(took.iter().map(|took| took[took.len() / 2]).collect())
}

/// Prints times and their ratios to the first server as Markdown.
fn report(names: &[&str], measured: &[Vec<Duration>], large: usize) {
    println!("| | 1 row | 1,000 rows | {large} rows |\n|---|---|---|---|");
    for (name, took) in names.iter().zip(measured) {
        let cells = took.iter().zip(&measured[0]).map(|(took, first)| {
            format!("{:.2} ms ({:.2}x)", took.as_secs_f64() * 1e3, took.as_secs_f64() / first.as_secs_f64())
        });
        println!("| {name} | {} |", cells.collect::<Vec<_>>().join(" | "));
    }
}
