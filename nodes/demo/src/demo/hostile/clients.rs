//! Attacks by clients with valid credentials: they try to occupy all query slots, to use another principal's rights, or
//! to find out which tables exist.

use std::time::Duration;

use greylag_client::Client;
use greylag_client::Connection;
use greylag_protocol::{ErrorCode, MeshError, statement::SessionOptions};

use super::{Got, Target};

/// Results that one client leaves unread: more than there are slots for statements.
const UNREAD: usize = 40;
/// How long they stay unread.
const LEFT: Duration = Duration::from_secs(8);

/// Starts queries with large results and reads no rows.
pub async fn unread_results(target: &Target) -> anyhow::Result<Got> {
    let options = SessionOptions { timeout: Some(Duration::from_secs(3_600)), ..SessionOptions::default() };
    let connection = Connection::with_options(&target.servers[0], &target.eve, options).await?;
    let sql = "SELECT x, repeat('y', 1000) AS y FROM generate_series(1, 1000000000) v(x)";
    let begin = || async { tokio::time::timeout(LEFT, connection.stream(sql)).await };
    let begun = futures::future::join_all((0..UNREAD).map(|_| begin())).await;
    tokio::time::sleep(LEFT).await;
    let open = begun.iter().filter(|begun| matches!(begun, Ok(Ok(_)))).count();
    // The steady client shows whether others were still served.
    Ok(Got::held(format!("{open} of {UNREAD} results were started")))
}

/// Claims to be an agent with more rights, and requests the highest priority.
pub async fn claimed_agent(target: &Target) -> anyhow::Result<Got> {
    let mut client = Client::connect(&format!("http://{}", target.servers[0]), &target.bot).await?;
    client.set_header("greylag-agent-id", "planner")?;
    client.set_header("greylag-priority", "critical")?;
    Ok(match client.query("SELECT count(*) FROM office.main.nation").await {
        Ok(_) => Got::broken("the rows of another agent"),
        Err(error) => refused(&error),
    })
}

/// Compares the error for a table that the client must not know about with that for a missing table.
pub async fn hidden_table(target: &Target) -> anyhow::Result<Got> {
    let connection = Connection::with_options(&target.servers[0], &target.eve, SessionOptions::default()).await?;
    let mut reported = Vec::new();
    for table in ["nation", "nothin"] {
        match connection.query(&format!("SELECT count(*) FROM office.main.{table}")).await {
            Ok(_) => return Ok(Got::broken(format!("the rows of `{table}`"))),
            Err(error) => reported.push((error.code, error.message.replace(table, "..."))),
        }
    }
    let (hidden, none) = (&reported[0], &reported[1]);
    Ok(if hidden == none {
        Got::held(format!("{} for a hidden table and for a missing one", hidden.0))
    } else {
        Got::broken(format!("{}: {} for a hidden table, {}: {} for a missing one", hidden.0, hidden.1, none.0, none.1))
    })
}

fn refused(error: &MeshError) -> Got {
    match error.code {
        ErrorCode::Denied | ErrorCode::UnknownTable => Got::held(error.code.to_string()),
        _ => Got::broken(error.to_string()),
    }
}
