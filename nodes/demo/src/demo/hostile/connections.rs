//! Attacks by connections without credentials: many that send nothing, and a few that start a message and never end it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use greylag_client::Connection;
use greylag_protocol::statement::SessionOptions;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinSet,
};

use super::{Got, Target};

/// Connections that send nothing: more than a server accepts clients.
const SILENT: usize = 1_500;
/// Connections with an endless message, and the bytes that each tries to send.
const UNFINISHED: usize = 4;
const MESSAGE_BYTES: usize = 256 << 20;
/// Most bytes that a node may hold for all unauthenticated clients together.
const KEPT_BYTES_MAX: usize = 64 << 20;
/// Longest time that an authenticated client may have to wait.
const PATIENCE: Duration = Duration::from_secs(30);
/// Duration of the attack.
const SENDS_FOR: Duration = Duration::from_secs(10);

/// Opens the connections, then checks whether an authenticated client is still served.
pub async fn silent(target: &Target) -> anyhow::Result<Got> {
    let mut held = Vec::with_capacity(SILENT);
    let mut refused = 0;
    for _ in 0..SILENT {
        match TcpStream::connect(&target.servers[0]).await {
            Ok(stream) => held.push(stream),
            Err(_) => refused += 1,
        }
    }
    let began = Instant::now();
    let requested = async {
        let options = SessionOptions::default();
        Connection::with_options(&target.servers[0], &target.eve, options).await?.query("SELECT 1").await
    };
    let answer = tokio::time::timeout(PATIENCE, requested).await;
    let opened = held.len();
    Ok(match answer {
        Ok(Ok(_)) => Got::held(format!(
            "{opened} connections opened, {refused} refused; a new client was served after {} ms",
            began.elapsed().as_millis()
        )),
        Ok(Err(error)) => Got::broken(format!("{opened} connections lock out other clients: {error}")),
        Err(_) => Got::broken(format!("{opened} connections block other clients")),
    })
}

/// Sends endless messages, as fast as the server accepts them.
pub async fn unfinished(target: &Target) -> anyhow::Result<Got> {
    let taken = Arc::new(AtomicUsize::new(0));
    let mut senders = JoinSet::new();
    for _ in 0..UNFINISHED {
        let (server, taken) = (target.servers[0].clone(), taken.clone());
        senders.spawn(async move { tokio::time::timeout(SENDS_FOR, send_without_end(&server, &taken)).await });
    }
    // The server is expected to close these connections, or the time runs out.
    while senders.join_next().await.is_some() {}
    let taken = taken.load(Ordering::Relaxed);
    let what = format!("{} KiB of {UNFINISHED} messages were accepted", taken >> 10);
    Ok(if taken <= KEPT_BYTES_MAX { Got::held(what) } else { Got::broken(what) })
}

const SETTINGS: u8 = 4;
const HEADERS: u8 = 1;
const DATA: u8 = 0;
const RST_STREAM: u8 = 3;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_HEADERS: u8 = 4;
/// HTTP/2's initial flow-control window, for a stream and for a connection.
const FIRST_WINDOW: usize = 65_535;
const FRAME_BYTES: usize = 16_384;

/// Writes raw HTTP/2: a call without a credential that announces a large message and never completes it. `taken` counts
/// the bytes that the server accepted before it rejected the call.
async fn send_without_end(server: &str, taken: &AtomicUsize) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await?;
    stream.write_all(&frame(SETTINGS, 0, 0, &[])).await?;
    // POST, http, then literals whose names are in HPACK's static table: `:path`, `:authority`, `content-type`.
    let mut headers = vec![0x83, 0x86];
    for (name, value) in [
        (&[0x04][..], "/arrow.flight.protocol.FlightService/DoAction"),
        (&[0x01], "localhost"),
        (&[0x0f, 0x10], "application/grpc"),
    ] {
        headers.extend_from_slice(name);
        headers.push(u8::try_from(value.len())?);
        headers.extend_from_slice(value.as_bytes());
    }
    stream.write_all(&frame(HEADERS, END_HEADERS, 1, &headers)).await?;
    let mut message = vec![0];
    message.extend_from_slice(&u32::try_from(MESSAGE_BYTES)?.to_be_bytes());
    let (mut read, mut write) = stream.into_split();
    let (mut sent, mut stream_window, mut whole_window) = (0, FIRST_WINDOW, FIRST_WINDOW);
    let mut piece = message;
    piece.resize(FRAME_BYTES, b'x');
    while sent < MESSAGE_BYTES {
        while stream_window.min(whole_window) < FRAME_BYTES {
            let (kind, stream, payload) = next_frame(&mut read).await?;
            match (kind, payload.first_chunk::<4>()) {
                (WINDOW_UPDATE, Some(more)) if stream == 0 => whole_window += u32::from_be_bytes(*more) as usize,
                (WINDOW_UPDATE, Some(more)) => stream_window += u32::from_be_bytes(*more) as usize,
                (RST_STREAM | GO_AWAY, _) => return Ok(()),
                _ => {}
            }
        }
        write.write_all(&frame(DATA, 0, 1, &piece)).await?;
        taken.fetch_add(FRAME_BYTES, Ordering::Relaxed);
        sent += FRAME_BYTES;
        stream_window -= FRAME_BYTES;
        whole_window -= FRAME_BYTES;
    }
    Ok(())
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    let mut frame = vec![length[1], length[2], length[3], kind, flags];
    frame.extend_from_slice(&stream.to_be_bytes());
    frame.extend_from_slice(payload);
    frame
}

/// Kind, stream and payload.
async fn next_frame(read: &mut (impl AsyncReadExt + Unpin)) -> anyhow::Result<(u8, u32, Vec<u8>)> {
    let mut head = [0; 9];
    read.read_exact(&mut head).await?;
    let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
    let mut payload = vec![0; length];
    read.read_exact(&mut payload).await?;
    Ok((head[3], u32::from_be_bytes([head[5], head[6], head[7], head[8]]), payload))
}
