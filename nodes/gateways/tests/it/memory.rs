//! How much memory clients can make a node allocate by announcing messages that they never complete. The test counts
//! all allocations of its process, so it must run in its own process (as with nextest) or alone.

use std::{sync::Arc, time::Duration};

use crate::fixture::{Opened, REQUEST_BYTES, Room, http2, open_with, rows, soon};
use greylag_client::wire::REQUEST_BYTES_MAX;
use greylag_counting_allocator::{mark, peak};
use greylag_gateways::listener::ListenerLimits;
use tokio::{io::AsyncWriteExt, net::TcpStream};

/// Calls per connection.
const CALLS: u32 = 100;
/// Bytes sent of each message; the rest never follows. All calls of a connection together fit into HTTP/2's initial
/// window.
const SENT: usize = 500;

/// A connection with many calls. Each has announced a message of the maximum length and sent its beginning.
async fn unfinished(server: &Opened, authorization: Option<&str>) -> TcpStream {
    let mut stream = http2::connect(server.address).await;
    let headers = http2::call("GetFlightInfo", authorization);
    let announced = u32::try_from(REQUEST_BYTES_MAX).unwrap().to_be_bytes();
    let beginning = [&[0][..], &announced, &[b'x'; SENT]].concat();
    for call in 0..CALLS {
        let id = 2 * call + 1;
        let frames = [
            http2::frame(http2::HEADERS, http2::END_HEADERS, id, &headers),
            http2::frame(http2::DATA, 0, id, &beginning),
        ];
        stream.write_all(&frames.concat()).await.unwrap();
    }
    stream
}

/// Waits until this many calls have ended, all of them with an error.
async fn refused(stream: &mut TcpStream, calls: usize) {
    let mut answered = std::collections::BTreeSet::new();
    while answered.len() < calls {
        let (kind, id, _) = soon(http2::next(stream)).await.expect("the connection stays");
        if kind == http2::HEADERS {
            answered.insert(id);
        }
    }
}

#[tokio::test]
async fn without_a_credential_no_message_is_buffered() {
    let limits = ListenerLimits { authentication_timeout: Duration::from_secs(600), ..ListenerLimits::default() };
    let server = open_with(limits, Arc::new(Room::of(8))).await;
    let steady = server.client("ada").await;
    rows(steady.query("one").await.unwrap()).await.unwrap();
    let before = mark();
    let mut attackers = Vec::new();
    for authorization in [None, Some("Bearer wrong"), None, Some("Basic eDp5")] {
        let mut stream = unfinished(&server, authorization).await;
        refused(&mut stream, CALLS as usize).await;
        attackers.push(stream);
    }
    let grown = peak().saturating_sub(before);
    assert!(grown < 16 << 20, "{grown} bytes were allocated for clients without a credential");
    rows(steady.query("one").await.unwrap()).await.unwrap();
}

#[tokio::test]
async fn with_a_credential_unfinished_messages_have_a_limit_together() {
    let limits = ListenerLimits { request_timeout: Duration::from_secs(600), ..ListenerLimits::default() };
    let server = open_with(limits, Arc::new(Room::of(8))).await;
    let steady = server.client("ada").await;
    rows(steady.query("one").await.unwrap()).await.unwrap();
    let before = mark();
    let authorization = format!("Bearer {}", server.token("eve"));
    let mut attackers = Vec::new();
    // The limit for one principal, whatever the number of its connections.
    let mut waiting = usize::try_from(REQUEST_BYTES).unwrap() / 4 / REQUEST_BYTES_MAX;
    for _ in 0..4 {
        let mut stream = unfinished(&server, Some(&authorization)).await;
        refused(&mut stream, CALLS as usize - waiting).await;
        waiting = 0;
        attackers.push(stream);
    }
    let grown = peak().saturating_sub(before);
    assert!(grown < 48 << 20, "{grown} bytes were allocated for messages that one principal does not finish");
    rows(steady.query("one").await.unwrap()).await.unwrap();
    // Closing the connections releases the memory.
    drop(attackers);
    let large = format!("one /*{}*/", " ".repeat(REQUEST_BYTES_MAX / 2));
    let freed = async {
        while server
            .client("eve")
            .await
            .query(&large)
            .await
            .is_err_and(|error| error.code == greylag_protocol::ErrorCode::GatewayFull)
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    soon(freed).await;
}
