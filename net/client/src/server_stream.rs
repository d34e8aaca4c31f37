//! Server-streaming calls.
//!
//! A failed stream is reopened only if its method is retryable and no response has arrived yet.

use prost::Message;

use crate::call::CallOptions;
use crate::client::Client;
use crate::error::Error;
use crate::method::ServerStreaming;
use crate::stream::Receiver;

/// The responses of a server-streaming call.
pub struct ServerStream<Req: 'static, Resp: 'static> {
    client: Client,
    method: ServerStreaming<Req, Resp>,
    call: CallOptions,
    request: Req,
    /// `None` between a failed attempt and the next one.
    receiver: Option<Receiver<Resp>>,
    /// True once a response has arrived, after which reopening would duplicate or lose responses.
    has_received: bool,
    failures: u32,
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

        let mut stream = ServerStream {
            client: client.clone(),
            method: *method,
            call,
            request,
            receiver: None,
            has_received: false,
            failures: 0,
        };
        stream.receiver().await?;
        Ok(stream)
    }

    /// Returns the next response, or `None` at the end of the stream.
    ///
    /// # Errors
    /// The server returns an error, the connection is lost, or the deadline expires.
    pub async fn next(&mut self) -> Result<Option<Resp>, Error> {
        loop {
            match self.receiver().await?.next().await {
                Ok(message) => {
                    self.has_received = true;
                    return Ok(message);
                }
                Err(error) => self.prepare_retry(error).await?,
            }
        }
    }

    async fn receiver(&mut self) -> Result<&mut Receiver<Resp>, Error> {
        loop {
            if let Some(ref mut receiver) = self.receiver {
                return Ok(receiver);
            }
            match self.client.open(&self.method, self.call, self.request.clone()).await {
                Ok(receiver) => self.receiver = Some(receiver),
                Err(error) => self.prepare_retry(error).await?,
            }
        }
    }

    async fn prepare_retry(&mut self, error: Error) -> Result<(), Error> {
        if self.has_received || !self.method.retryable {
            return Err(error);
        }

        self.failures += 1;
        self.client.prepare_retry(self.method.path, self.call, self.failures, error).await?;
        self.receiver = None;
        Ok(())
    }
}
