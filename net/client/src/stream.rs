//! The sending and receiving halves of a stream. Reopening a failed stream is left to the caller.

use tokio::sync::mpsc;
use tonic::Streaming;

use crate::attempt::Attempt;
use crate::error::Error;

/// The maximum number of unsent requests on one stream. The sender waits while the queue is full.
pub const STREAM_QUEUE: usize = 64;

/// The receiving half of a stream.
pub struct Receiver<Resp> {
    attempt: Attempt,
    inner: Streaming<Resp>,
}

impl<Resp> Receiver<Resp> {
    pub(crate) fn new(attempt: Attempt, inner: Streaming<Resp>) -> Self {
        Receiver { attempt, inner }
    }

    /// Returns the next response, or `None` if the server ended the stream with status OK.
    ///
    /// # Errors
    /// The server returns an error, the connection is lost, or the deadline expires.
    pub async fn next(&mut self) -> Result<Option<Resp>, Error> {
        match self.attempt.call.bound(self.inner.message()).await? {
            Ok(message) => Ok(message),
            Err(status) => Err(self.attempt.error(&status)),
        }
    }
}

/// The sending half of a bidirectional stream. Dropping it ends that direction.
#[derive(Debug, Clone)]
pub struct Sender<Req> {
    queue: mpsc::Sender<Req>,
}

impl<Req> Sender<Req> {
    pub(crate) fn new(queue: mpsc::Sender<Req>) -> Self {
        Sender { queue }
    }

    /// Queues a request, waiting while [`STREAM_QUEUE`] requests are unsent. If the stream is closed, the request is
    /// dropped and the receiving half reports the error.
    pub async fn send(&self, request: Req) {
        let _closed = self.queue.send(request).await;
    }
}
