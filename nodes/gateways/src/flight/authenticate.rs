//! A layer in front of the gRPC service. It authenticates each call by its headers before reading any message, then
//! limits the size of the messages and the time they take to arrive.
//!
//! INVARIANT: every call that reaches the service has a [`Principal`](greylag_protocol::principal::Principal) among its
//! extensions, and only this file puts it there.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use greylag_protocol::{ErrorCode, MeshError, Result, frame::MESH_HEADER};
use http_body::{Body as HttpBody, Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::{
    Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
    server::NamedService,
};

use crate::{
    identity::Authenticator,
    listener::{Charge, Client, OwedBody},
};
use greylag_client::{status::to_status, wire::REQUEST_BYTES_MAX};

const AUTHORIZATION: &str = "authorization";
/// Maximum number of headers per call. They are kept while the call waits to be authenticated.
const HEADERS_MAX: usize = 100;
/// Prefix of each gRPC message: a compression flag and the length.
const MESSAGE_PREFIX_BYTES: usize = 5;

#[derive(Clone)]
pub(super) struct Authenticate<S> {
    service: S,
    authenticator: Arc<Authenticator>,
}

impl<S> Authenticate<S> {
    pub fn new(service: S, authenticator: Arc<Authenticator>) -> Self {
        Self { service, authenticator }
    }
}

impl<S: NamedService> NamedService for Authenticate<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Authenticate<S>
where
    S: Service<http::Request<Upload>, Response = http::Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let (mut service, authenticator) = (self.service.clone(), self.authenticator.clone());
        let owed = request.extensions().get::<Client>().map(|client| client.connections().begin_reply());
        Box::pin(async move {
            let response = match authenticate(request, &authenticator).await {
                Ok((request, charge)) => Held::until_answered(service.call(request).await?, charge),
                Err(error) => return Ok(to_status(&error).into_http()),
            };
            Ok(match owed {
                Some(owed) => response.map(|body| Body::new(OwedBody::new(body, owed))),
                None => response,
            })
        })
    }
}

async fn authenticate(
    mut request: http::Request<Body>,
    authenticator: &Authenticator,
) -> Result<(http::Request<Upload>, Arc<Charge>)> {
    if request.headers().len() > HEADERS_MAX {
        return Err(MeshError::unauthenticated(format!("the call has more than {HEADERS_MAX} headers")));
    }
    let client = request.extensions().get::<Client>().cloned();
    let client = client.ok_or_else(|| MeshError::internal("the call has no connection info"))?;
    let principal = client.authenticate(authenticator, authorization(request.headers())?).await?;
    // Its statements would wait for permits that they hold themselves.
    if let Some(caller) = request.headers().get(MESH_HEADER)
        && authenticator.bearer.find_mesh().is_some_and(|own| *caller == own.to_string())
    {
        return Err(MeshError::invalid_resource("a mesh cannot be its own source; declare a view"));
    }
    let connections = client.connections();
    let charge = Arc::new(connections.request_bytes.open(&principal));
    request.extensions_mut().insert(principal);
    let (timeout, held) = (connections.request_timeout(), charge.clone());
    Ok((request.map(|body| Upload::new(body, held, timeout)), charge))
}

/// The value of the `authorization` header, if any. More than one such header is an error.
pub(super) fn authorization(headers: &http::HeaderMap) -> Result<Option<&str>> {
    let mut values = headers.get_all(AUTHORIZATION).into_iter();
    match (values.next(), values.next()) {
        (None, _) => Ok(None),
        (Some(value), None) => match value.to_str() {
            Ok(text) => Ok(Some(text)),
            Err(_) => Err(MeshError::unauthenticated("the `authorization` header is not plain text")),
        },
        (Some(_), Some(_)) => Err(MeshError::unauthenticated("the call has more than one `authorization` header")),
    }
}

/// The incoming messages of a call. Each message is charged by its announced length, before a buffer is allocated.
pub(super) struct Upload {
    body: Body,
    charge: Arc<Charge>,
    framing: Framing,
    timeout: Duration,
    until: Instant,
    /// Created when the client first has to be waited for: most requests have already arrived.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl Upload {
    fn new(body: Body, charge: Arc<Charge>, timeout: Duration) -> Self {
        let until = Instant::now() + timeout;
        Self { body, charge, framing: Framing::default(), timeout, until, deadline: None }
    }

    fn receive(&mut self, data: &[u8]) -> Result<()> {
        let announced = self.framing.announced(data);
        if announced > REQUEST_BYTES_MAX as u64 {
            let message = format!("a message of {announced} bytes is over the limit of {REQUEST_BYTES_MAX}");
            return Err(MeshError::new(ErrorCode::FrameTooLarge, message));
        }
        self.charge.grow(announced)
    }
}

impl HttpBody for Upload {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            return Poll::Ready(frame.map(|frame| {
                let frame = frame?;
                if let Some(data) = frame.data_ref() {
                    self.receive(data).map_err(|error| to_status(&error))?;
                }
                Ok(frame)
            }));
        }
        let until = self.until;
        ready!(self.deadline.get_or_insert_with(|| Box::pin(sleep_until(until))).as_mut().poll(cx));
        let message =
            format!("the request did not arrive within {} ms (`timing.request_ms`)", self.timeout.as_millis());
        Poll::Ready(Some(Err(to_status(&MeshError::new(ErrorCode::Deadline, message)))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The position in a stream of gRPC messages.
#[derive(Default)]
struct Framing {
    prefix: [u8; MESSAGE_PREFIX_BYTES],
    /// Bytes of the prefix received so far.
    prefixed: usize,
    /// Bytes of the message still to be received.
    left: usize,
}

impl Framing {
    /// Total length of the messages that begin in `data`.
    fn announced(&mut self, mut data: &[u8]) -> u64 {
        let mut announced = 0;
        while !data.is_empty() {
            let skipped = self.left.min(data.len());
            self.left -= skipped;
            data = &data[skipped..];
            let taken = (MESSAGE_PREFIX_BYTES - self.prefixed).min(data.len());
            self.prefix[self.prefixed..self.prefixed + taken].copy_from_slice(&data[..taken]);
            self.prefixed += taken;
            data = &data[taken..];
            if self.prefixed == MESSAGE_PREFIX_BYTES {
                let [_, length @ ..] = self.prefix;
                self.left = u32::from_be_bytes(length) as usize;
                self.prefixed = 0;
                announced += self.left as u64;
            }
        }
        announced
    }
}

/// A response body that holds its request's charge until it ends.
struct Held {
    body: Body,
    _charge: Arc<Charge>,
}

impl Held {
    fn until_answered(response: http::Response<Body>, charge: Arc<Charge>) -> http::Response<Body> {
        if charge.is_free() {
            return response;
        }
        response.map(|body| Body::new(Self { body, _charge: charge }))
    }
}

impl HttpBody for Held {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_message_is_announced_once_however_it_is_cut() {
        let message = |bytes: usize| [&[0][..], &(bytes as u32).to_be_bytes(), &vec![7; bytes]].concat();
        let stream = [message(3), message(0), message(300), message(1)].concat();
        for piece in [1, 2, 5, 7, 64, 1000] {
            let mut framing = Framing::default();
            let announced: u64 = stream.chunks(piece).map(|data| framing.announced(data)).sum();
            assert_eq!((announced, framing.left, framing.prefixed), (304, 0, 0), "in pieces of {piece}");
        }
        // The length is known once the prefix is complete.
        assert_eq!(Framing::default().announced(&message(9_000_000)[..5]), 9_000_000);
    }
}
