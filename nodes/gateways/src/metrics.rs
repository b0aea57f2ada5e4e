//! The metrics endpoint for Prometheus: `GET /metrics`, one request per connection, over plain HTTP/1.1. It serves a
//! text rendered elsewhere and nothing else. It does not authenticate; the node's configuration decides where it may
//! listen.
//!
//! INVARIANT: at most [`READERS_MAX`] connections are open at a time, each for at most [`READER_TIME`] and
//! [`HEAD_BYTES_MAX`]. A further one replaces another, preferably one that has sent nothing, so nobody can block
//! Prometheus by opening connections.

use std::{
    convert::Infallible,
    future::ready,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::body::Body;
use bytes::Bytes;
use futures::StreamExt;
use greylag_macros::compile_once;
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{ALLOW, CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::listener::{Connection, Connections, ListenerLimits, accept};

/// Maximum number of connections.
const READERS_MAX: usize = 32;
/// Time limit per connection.
const READER_TIME: Duration = Duration::from_secs(5);
/// Maximum size of a request, bytes.
const HEAD_BYTES_MAX: usize = 8 << 10;

/// The rendered text is reused for this long, so that frequent requests cost little.
const TEXT_AGE_MAX: Duration = Duration::from_millis(200);

/// Prometheus' text format.
pub(crate) const MEDIA_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Renders the metrics.
pub type Render = Arc<dyn Fn() -> String + Send + Sync>;

/// The rendered text and the time when it was rendered.
struct Text {
    render: Render,
    made: Mutex<Option<(Instant, Bytes)>>,
}

impl Text {
    fn get(&self) -> Bytes {
        let mut made = self.made.lock();
        match &*made {
            Some((at, text)) if at.elapsed() < TEXT_AGE_MAX => text.clone(),
            _ => {
                let text = Bytes::from((self.render)());
                *made = Some((Instant::now(), text.clone()));
                text
            }
        }
    }
}

/// Serves requests until `closing` is cancelled.
#[compile_once]
pub async fn serve(listener: TcpListener, render: Render, closing: CancellationToken) {
    // Readers never authenticate, so every connection stays subject to replacement and to the deadline.
    let limits = ListenerLimits {
        unauthenticated_max: READERS_MAX,
        authentication_timeout: READER_TIME,
        ..ListenerLimits::default()
    };
    let text = Arc::new(Text { render, made: Mutex::default() });
    let mut readers = pin!(accept(listener, Connections::without_authentication(limits), None, &[]));
    while let Some(Some(accepted)) = closing.run_until_cancelled(readers.next()).await {
        let Ok(stream) = accepted else { continue };
        let (text, closing) = (text.clone(), closing.clone());
        tokio::spawn(async move {
            // Errors of a slow or disconnected reader are ignored.
            let _ = closing.run_until_cancelled(answer(stream, &text)).await;
        });
    }
}

async fn answer(connection: Connection, text: &Text) -> hyper::Result<()> {
    let service = service_fn(|request| ready(Ok::<_, Infallible>(build_response(&request, text))));
    http1::Builder::new()
        .keep_alive(false)
        // Tools such as `nc` close their side after the request.
        .half_close(true)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(connection), service)
        .await
}

fn build_response(request: &Request<Incoming>, text: &Text) -> Response<Body> {
    let refuse = |status: StatusCode| (status, "text/plain; charset=utf-8", Body::from(format!("{status}\n")));
    let (status, media_type, body) = match (request.method(), request.uri().path()) {
        (&Method::GET, "/metrics") => (StatusCode::OK, MEDIA_TYPE, Body::from(text.get())),
        (_, "/metrics") => refuse(StatusCode::METHOD_NOT_ALLOWED),
        _ => refuse(StatusCode::NOT_FOUND),
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
    response
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use std::{
        net::SocketAddr,
        sync::atomic::{AtomicUsize, Ordering},
    };

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
    };

    use super::*;

    async fn open() -> (SocketAddr, CancellationToken) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, closing) = (listener.local_addr().unwrap(), CancellationToken::new());
        tokio::spawn(serve(listener, Arc::new(|| "greylag_x 1\n".to_owned()), closing.clone()));
        (address, closing)
    }

    /// Returns everything that the server sends until it closes the connection.
    async fn ask(address: SocketAddr, request: &[u8]) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request).await.unwrap();
        let mut reply = Vec::new();
        // If the server closes with unread data, the connection may end with a reset after the reply.
        let _ = stream.read_to_end(&mut reply).await;
        String::from_utf8(reply).unwrap()
    }

    #[tokio::test]
    async fn the_page_is_there_and_nothing_else_is() {
        let (address, _closing) = open().await;
        let cases: [(&[u8], &str); 7] = [
            (b"GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n", "HTTP/1.1 200 OK\r\n"),
            (b"GET /metrics?a=b HTTP/1.0\r\n\r\n", "HTTP/1.0 200 OK\r\n"),
            (b"POST /metrics HTTP/1.1\r\n\r\n", "HTTP/1.1 405 "),
            (b"GET / HTTP/1.1\r\n\r\n", "HTTP/1.1 404 "),
            (b"GET /metrics/../x HTTP/1.1\r\n\r\n", "HTTP/1.1 404 "),
            (b"GET /metrics\r\n\r\n", "HTTP/1.1 400 "),
            (b"\xff\xfe \r\n\r\n", "HTTP/1.1 400 "),
        ];
        for (request, begins) in cases {
            let reply = ask(address, request).await;
            assert!(reply.starts_with(begins), "{reply}");
            assert_eq!(begins.contains("200"), reply.ends_with("\r\n\r\ngreylag_x 1\n"), "{reply}");
        }
        let long = [b"GET /metrics HTTP/1.1\r\nx: ".as_slice(), &[b'x'; HEAD_BYTES_MAX]].concat();
        assert!(ask(address, &long).await.starts_with("HTTP/1.1 431 "));
    }

    #[tokio::test]
    async fn a_reader_that_has_closed_its_side_gets_the_page() {
        let (address, _closing) = open().await;
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").await.unwrap();
        stream.shutdown().await.unwrap();
        let mut reply = String::new();
        stream.read_to_string(&mut reply).await.unwrap();
        assert!(reply.contains(MEDIA_TYPE) && reply.ends_with("greylag_x 1\n"), "{reply}");
    }

    #[test]
    fn asking_often_costs_no_more_than_asking_once() {
        let made = Arc::new(AtomicUsize::new(0));
        let count = made.clone();
        let render: Render = Arc::new(move || count.fetch_add(1, Ordering::SeqCst).to_string());
        let text = Text { render, made: Mutex::default() };
        let began = Instant::now();
        for _ in 0..10_000 {
            text.get();
        }
        let most = began.elapsed().as_millis() / TEXT_AGE_MAX.as_millis() + 1;
        assert!(made.load(Ordering::SeqCst) as u128 <= most);
        let before = made.load(Ordering::SeqCst);
        while made.load(Ordering::SeqCst) == before {
            text.get();
        }
    }

    #[tokio::test]
    async fn readers_that_say_nothing_keep_nobody_out_and_end_with_the_page() {
        let (address, closing) = open().await;
        let mut silent = Vec::new();
        for _ in 0..4 * READERS_MAX {
            silent.push(TcpStream::connect(address).await.unwrap());
            assert!(ask(address, b"GET /metrics HTTP/1.1\r\n\r\n").await.ends_with("greylag_x 1\n"));
        }
        closing.cancel();
        for mut stream in silent {
            let mut nothing = Vec::new();
            assert_eq!(stream.read_to_end(&mut nothing).await.unwrap_or_default(), 0);
        }
        while TcpStream::connect(address).await.is_ok() {
            tokio::task::yield_now().await;
        }
    }
}
