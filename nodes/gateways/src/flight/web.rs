//! gRPC-Web: the Flight SQL service for clients that cannot speak gRPC, on a listener of its own. It takes HTTP/1.1 and
//! HTTP/2, with binary messages or base64. `tonic_web` translates the framing; everything behind it is shared with
//! gRPC.
//!
//! INVARIANT: a page of another site reaches the service only if its origin is listed, and has only the credential that
//! it sends itself.

use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};

use greylag_client::status::to_status;
use greylag_macros::compile_once;
use greylag_protocol::{ErrorCode, MeshError, Result};
use hyper::{
    HeaderMap, Method, Request, Response, StatusCode,
    body::Incoming,
    header::{ACCESS_CONTROL_REQUEST_HEADERS, COOKIE, HeaderValue, ORIGIN},
    service::service_fn,
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
};
use tokio::{net::TcpListener, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::{body::Body, service::LayerExt, transport::server::Connected};
use tonic_web::GrpcWebLayer;
use tower_service::Service;

use super::{
    CALL_WINDOW_BYTES, CALLS_PER_CONNECTION_MAX, CONNECTION_WINDOW_BYTES, GatewayParts, HEADER_BYTES_MAX,
    KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, RESET_CALLS_MAX, build_service,
};
use crate::{
    front::{CLOSING_GRACE, serve_each},
    http::cors::allow_origin,
    listener::{Connection, Drained, accept},
};

const PROTOCOLS: &[&[u8]] = &[b"h2", b"http/1.1"];
/// Time for a request's headers to arrive over HTTP/1.1, also on a connection that is kept open.
const HEADERS_TIME_MAX: Duration = Duration::from_secs(60);

/// Runs the gateway on this listener until `closing`, also for the pages of the sites in `origins`. GL6001 if the
/// listener is not on loopback and the gateway has no TLS.
#[compile_once]
pub async fn serve(
    listener: TcpListener,
    parts: GatewayParts,
    origins: Vec<String>,
    closing: CancellationToken,
) -> Result<()> {
    let address = parts.front.address(&listener, "grpc_web.listen")?;
    let accepted = accept(listener, parts.front.connections.clone(), parts.front.tls.clone(), PROTOCOLS);
    let service = GrpcWebLayer::new().named_layer(build_service(parts, address, closing.clone()));
    let origins: Arc<[String]> = origins.into();
    let serve = |connection| serve_connection(connection, service.clone(), origins.clone(), closing.clone());
    serve_each(accepted, &closing, serve).await;
    Ok(())
}

async fn serve_connection<S>(connection: Connection, service: S, origins: Arc<[String]>, closing: CancellationToken)
where
    S: Service<Request<Drained>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    let client = connection.connect_info();
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(client.clone());
        answer(service.clone(), request.map(Drained::new), origins.clone())
    });
    // tonic's server cannot limit the headers of HTTP/1.1.
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADERS_TIME_MAX)
        .max_buf_size(HEADER_BYTES_MAX as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
        .initial_stream_window_size(CALL_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_pending_accept_reset_streams(RESET_CALLS_MAX)
        .keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
    let mut served = pin!(builder.serve_connection(TokioIo::new(connection), service));
    tokio::select! {
        // Errors are those of a client that has left.
        _ = &mut served => {}
        () = closing.cancelled() => {
            served.as_mut().graceful_shutdown();
            let _ = timeout(CLOSING_GRACE, served).await;
        }
    }
}

async fn answer<S>(
    mut service: S,
    mut request: Request<Drained>,
    origins: Arc<[String]>,
) -> Result<Response<Body>, Infallible>
where
    S: Service<Request<Drained>, Response = Response<Body>, Error = Infallible>,
{
    let Some(origin) = find_foreign_origin(request.headers()) else { return service.call(request).await };
    if !origins.iter().any(|listed| origin == listed) {
        let message = "a page of another site has caused this request: list its origin in `grpc_web.origins`";
        let mut refusal = to_status(&MeshError::new(ErrorCode::ForeignSite, message)).into_http();
        *refusal.status_mut() = StatusCode::FORBIDDEN;
        return Ok(refusal);
    }
    request.headers_mut().remove(COOKIE);
    let asked = request.headers().get(ACCESS_CONTROL_REQUEST_HEADERS).cloned();
    let is_preflight = request.method() == Method::OPTIONS;
    let mut response = if is_preflight { Response::new(Body::empty()) } else { service.call(request).await? };
    allow_origin(response.headers_mut(), origin, asked, "POST");
    Ok(response)
}

/// `None` for a client that is no browser, and for a page behind the same proxy as this server.
fn find_foreign_origin(headers: &HeaderMap) -> Option<HeaderValue> {
    let is_own = headers.get("sec-fetch-site").is_some_and(|site| site == "same-origin");
    headers.get(ORIGIN).filter(|_| !is_own).cloned()
}
