//! Server-streaming calls.
//!
//! A failed stream is reopened only if its method is retryable and no response has arrived yet.

use prost::Message;

use crate::call::CallOptions;
use crate::client::{Client, MAX_ATTEMPTS};
use crate::error::Error;
use crate::method::ServerStreaming;
use crate::stream::Receiver;

/// The responses of a server-streaming call.
pub struct ServerStream<Req: 'static, Resp: 'static> {
    client: Client,
    method: ServerStreaming<Req, Resp>,
    call: CallOptions,
    request: Req,
    receiver: Receiver<Resp>,
    /// True once a response has arrived, after which reopening would duplicate or lose responses.
    has_received: bool,
    attempts: u32,
}

impl<Req, Resp> ServerStream<Req, Resp>
where
    Req: Message + Clone + Default + 'static,
    Resp: Message + Default + 'static,
{
    /// Opens the stream.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn open(
        client: &Client,
        method: &ServerStreaming<Req, Resp>,
        call: CallOptions,
        request: Req,
    ) -> Result<Self, Error> {
        client.log_in(call).await?;
        let receiver = client.open(method, call, request.clone()).await?;

        Ok(ServerStream {
            client: client.clone(),
            method: *method,
            call,
            request,
            receiver,
            has_received: false,
            attempts: 1,
        })
    }

    /// Returns the next response, or `None` at the end of the stream.
    ///
    /// # Errors
    /// The server returns an error, the connection is lost, or the deadline expires.
    pub async fn next(&mut self) -> Result<Option<Resp>, Error> {
        loop {
            match self.receiver.next().await {
                Ok(message) => {
                    self.has_received = true;
                    return Ok(message);
                }
                Err(error) if self.may_reopen(&error) => {
                    self.client.pause_before(self.attempts, self.call).await?;
                    self.attempts += 1;
                    self.receiver = self.client.open(&self.method, self.call, self.request.clone()).await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn may_reopen(&self, error: &Error) -> bool {
        self.method.retryable
            && !self.has_received
            && self.attempts < MAX_ATTEMPTS
            && error.code() == Some(tonic::Code::Unavailable)
    }
}
