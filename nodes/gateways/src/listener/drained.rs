//! Reads the rest of a request that was answered before all of its body had arrived, as a refusal is.
//!
//! Otherwise hyper closes an HTTP/1.1 connection without saying so. A client that is still sending then gets a broken
//! pipe in place of the error, and one that keeps its connections loses its next request.

use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http_body::{Body, Frame};
use hyper::body::Incoming;
use tokio::{runtime::Handle, time::timeout};

/// Time for the rest of a refused request to arrive. The listener limits its bytes until the client has authenticated.
const DRAINING_TIME_MAX: Duration = Duration::from_secs(10);

/// A request's body whose rest is read and discarded when it is dropped. It holds `None` once nothing is left.
pub(crate) struct Drained(Option<Incoming>);

impl Drained {
    pub(crate) fn new(body: Incoming) -> Self {
        if body.is_end_stream() { Self(None) } else { Self(Some(body)) }
    }
}

impl Body for Drained {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Some(body) = &mut self.0 else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(cx));
        if frame.is_none() {
            self.0 = None;
        }
        Poll::Ready(frame)
    }
}

impl Drop for Drained {
    fn drop(&mut self) {
        let Some((mut body, runtime)) = self.0.take().zip(Handle::try_current().ok()) else { return };
        runtime.spawn(async move {
            let draining = async { while let Some(Ok(_)) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {} };
            let _ = timeout(DRAINING_TIME_MAX, draining).await;
        });
    }
}
