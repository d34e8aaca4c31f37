//! The sending and receiving halves of a stream. Reopening a failed stream is left to the caller.

use std::pin::Pin;

use tokio::sync::{mpsc, watch};
use tonic::{Status, Streaming};

use crate::call::CallOptions;
use crate::error::Error;

/// Resolves to the failure of a bidirectional stream once its endpoint is removed. A member that has missed its own removal
/// would keep the stream open, and silent.
pub(crate) async fn removal(mut is_removed: watch::Receiver<bool>) -> Status {
    // A stream may outlive its client.
    if is_removed.wait_for(|is_removed| *is_removed).await.is_err() {
        std::future::pending().await
    }
    Status::unavailable("the endpoint was removed")
}

/// The receiving half of a stream.
pub struct Receiver<Resp> {
    call: CallOptions,
    inner: Streaming<Resp>,
    /// Completes when the stream should move to another endpoint.
    must_move: Pin<Box<dyn Future<Output = Status> + Send + Sync>>,
}

impl<Resp> Receiver<Resp> {
    pub(crate) fn new(call: CallOptions, inner: Streaming<Resp>) -> Self {
        Receiver { call, inner, must_move: Box::pin(std::future::pending()) }
    }

    pub(crate) fn until(self, is_removed: watch::Receiver<bool>) -> Self {
        Receiver { must_move: Box::pin(removal(is_removed)), ..self }
    }

    /// Returns the next response, or `None` if the server ended the stream with status OK. Cancel safe.
    ///
    /// # Errors
    /// The server returns an error, the connection is lost, or the deadline expires.
    pub async fn next(&mut self) -> Result<Option<Resp>, Error> {
        tokio::select! {
            biased;
            message = self.call.bound(self.inner.message()) => message?.map_err(|status| self.call.error(&status)),
            status = &mut self.must_move => {
                self.must_move = Box::pin(std::future::ready(status.clone()));
                Err(Error::from_status(&status))
            }
        }
    }
}

/// The sending half of a bidirectional stream. Dropping it ends that direction.
#[derive(Debug, Clone)]
pub struct Sender<Req>(pub(crate) mpsc::UnboundedSender<Req>);

impl<Req> Sender<Req> {
    /// Queues a request. It never waits, because a server may stop reading until its responses are read. So the caller
    /// must limit its unanswered requests. If the stream is closed, the request is dropped and the receiving half reports
    /// the error.
    pub fn send(&self, request: Req) {
        let _closed = self.0.send(request);
    }
}
