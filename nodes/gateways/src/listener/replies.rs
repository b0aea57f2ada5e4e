//! The replies that gateways still owe their clients. A reply outlasts its statement: rows have to be encoded and written,
//! and a PostgreSQL client takes them for complete only after its `Sync` has been answered.
//!
//! INVARIANT: a wait covers only the replies that began before it, so further requests cannot prolong it.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use http_body::{Body, Frame, SizeHint};
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

/// Each reply holds a read lock, and who waits for them requests the write lock.
#[derive(Default)]
pub(super) struct Replies(Arc<RwLock<()>>);

/// Marks a reply as owed until this is dropped.
pub(crate) struct Owed {
    _lock: Option<OwnedRwLockReadGuard<()>>,
}

impl Replies {
    pub(super) fn begin(&self) -> Owed {
        Owed { _lock: self.0.clone().try_read_owned().ok() }
    }

    pub(super) async fn await_ends(&self) {
        drop(self.0.write().await);
    }
}

/// The body of a reply, which is owed until the server has taken all of it.
pub(crate) struct OwedBody<B> {
    body: B,
    _owed: Owed,
}

impl<B> OwedBody<B> {
    pub(crate) fn new(body: B, owed: Owed) -> Self {
        Self { body, _owed: owed }
    }
}

impl<B: Body + Unpin> Body for OwedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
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

    #[tokio::test]
    async fn a_wait_ends_with_the_replies_that_began_before_it() {
        let replies = Replies::default();
        let earlier = replies.begin();
        let mut waiting = std::pin::pin!(replies.await_ends());
        assert!(futures::poll!(&mut waiting).is_pending());
        let _later = replies.begin();
        drop(earlier);
        assert!(futures::poll!(&mut waiting).is_ready());
    }
}
