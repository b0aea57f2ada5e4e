//! Replays the calls and headers of the built clients, and parses resume points as each of them does.

use arrow::{array::AsArray, datatypes::Int64Type};
use arrow_flight::{
    Action, FlightClient, FlightDescriptor, Ticket,
    decode::DecodedPayload,
    error::FlightError,
    sql::{CommandStatementQuery, ProstMessageExt},
};
use futures::StreamExt;
use greylag_client::status::from_status;
use greylag_protocol::{ErrorCode, MeshError, Result};
use prost::Message;
use serde_json::Value;
use tonic::transport::Endpoint;

use super::{MANY_ROWS, Nodes, select_many_rows};

/// What the command line of c2e87b9 sends besides its token, and that of 3b136f7.
pub const FIRST: &[(&str, &str)] = &[("greylag-resumable", "true")];
pub const SECOND: &[(&str, &str)] = &[("greylag-resumable", "true"), ("greylag-failover", "true")];

pub async fn connect(server: &str, token: &str, headers: &[(&str, &str)]) -> FlightClient {
    let mut endpoint = Endpoint::from_shared(format!("http://{server}")).unwrap();
    if let Some((_, agent)) = headers.iter().find(|(name, _)| *name == "user-agent") {
        endpoint = endpoint.user_agent(*agent).unwrap();
    }
    let mut client = FlightClient::new(endpoint.connect().await.unwrap());
    client.add_header("authorization", &format!("Bearer {token}")).unwrap();
    headers.iter().for_each(|(name, value)| client.add_header(name, value).unwrap());
    client
}

pub async fn call_admin(client: &mut FlightClient, call: &Value) -> Result<Value> {
    let mut replies = client.do_action(Action::new("greylag.admin", call.to_string())).await.map_err(read_error)?;
    Ok(serde_json::from_slice(&replies.next().await.unwrap().unwrap()).unwrap())
}

fn read_error(error: FlightError) -> MeshError {
    let FlightError::Tonic(status) = error else { panic!("{error}") };
    from_status(&status)
}

fn describe_statement(query: String) -> FlightDescriptor {
    FlightDescriptor::new_cmd(CommandStatementQuery { query, transaction_id: None }.as_any().encode_to_vec())
}

/// Parses a resume point and writes it again, as a client does whose digests have this many digits.
fn echo_resume_point(bytes: &[u8], digits: usize) -> String {
    let parts: Vec<&str> = std::str::from_utf8(bytes).unwrap().splitn(3, ':').collect();
    assert!(parts[2].len() == digits && parts[2].bytes().all(|byte| byte.is_ascii_hexdigit()), "{parts:?}");
    format!("{}:{}:{}", parts[0].parse::<u64>().unwrap(), parts[1].parse::<u64>().unwrap(), parts[2].to_lowercase())
}

/// The numbers in the first `messages` of a result, and the resume point after them.
async fn read_numbers(
    client: &mut FlightClient,
    ticket: &Ticket,
    digits: usize,
    messages: usize,
) -> Result<(Vec<i64>, String)> {
    let mut stream = client.do_get(ticket.clone()).await.map_err(read_error)?.into_inner().take(messages);
    let (mut numbers, mut point) = (Vec::new(), String::new());
    while let Some(message) = stream.next().await.transpose().map_err(read_error)? {
        if let DecodedPayload::RecordBatch(batch) = &message.payload {
            numbers.extend(batch.column(0).as_primitive::<Int64Type>().values());
            point = echo_resume_point(&message.inner.app_metadata, digits);
        }
    }
    Ok((numbers, point))
}

#[tokio::test(flavor = "multi_thread")]
async fn each_client_gets_resume_points_in_its_form_and_continues_elsewhere() {
    let mut nodes = Nodes::start(3).await;
    nodes.mesh.wait_rows_at(1, "SELECT 1").await.unwrap();
    let other = nodes.mesh.gateway(1).unwrap();
    let driver: &[_] = &[FIRST[0], ("user-agent", "grpc-go/1.70.0")];
    let plain: &[_] = &[FIRST[0], ("greylag-client", "0.2.0")];
    for (headers, digits, learns) in [(FIRST, 64, true), (SECOND, 32, true), (driver, 32, false), (plain, 32, false)] {
        let mut client = connect(&nodes.server, &nodes.token, headers).await;
        let statement = describe_statement(select_many_rows());
        let endpoint = client.get_flight_info(statement.clone()).await.unwrap().endpoint.remove(0);
        assert_eq!(endpoint.location.iter().any(|location| location.uri.ends_with(&other)), learns, "{headers:?}");
        let ticket = if headers == SECOND { Ticket::new(statement.cmd) } else { endpoint.ticket.unwrap() };
        let (mut numbers, point) = read_numbers(&mut client, &ticket, digits, 4).await.unwrap();
        let mut client = connect(&other, &nodes.token, headers).await;
        client.add_header("greylag-resume", &point).unwrap();
        numbers.extend(read_numbers(&mut client, &ticket, digits, usize::MAX).await.unwrap().0);
        assert!(numbers.into_iter().eq(1..=MANY_ROWS), "{headers:?}");
        for digit in ["0", "f"] {
            let wrong = format!("{}{}", &point[..point.len() - digits], digit.repeat(digits));
            client.add_header("greylag-resume", &wrong).unwrap();
            assert_eq!(read_numbers(&mut client, &ticket, digits, 2).await.unwrap_err().code, ErrorCode::ReplayDiffers);
        }
    }
}
