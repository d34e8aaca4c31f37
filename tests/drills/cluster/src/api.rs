//! A client for one member. Calls have a timeout and are not retried; errors tell whether a call may have taken effect.

use client::method::{self, Bidirectional, Unary};
use prost::Message;
use proto::etcdserverpb as pb;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::Failure;
use kit::network::client_url;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// How a call failed.
#[derive(Clone, Debug)]
pub enum CallError {
    /// There was no connection, so nothing was sent.
    NotSent(String),
    /// The member rejected the request, so it has no effect.
    Refused(Status),
    /// The request may have taken effect, or may do so later.
    Unknown(String),
}

/// The two halves of a bidirectional stream.
pub type Duplex<Req, Resp> = (mpsc::Sender<Req>, Streaming<Resp>);

/// A connection to a member's client port, for one call at a time.
#[derive(Debug)]
pub struct Api {
    endpoint: Endpoint,
    channel: Option<Channel>,
    timeout: Duration,
    /// The authentication token sent with unary calls.
    token: Option<String>,
}

impl Api {
    pub fn new(number: usize, timeout: Duration) -> Api {
        let endpoint =
            Endpoint::from_shared(client_url(number)).expect("a URL").connect_timeout(CONNECT_TIMEOUT);
        Api { endpoint: endpoint.tcp_nodelay(true), channel: None, timeout, token: None }
    }

    pub fn with_token(self, token: String) -> Api {
        Api { token: Some(token), ..self }
    }

    pub async fn call<Req, Resp>(
        &mut self,
        method: &Unary<Req, Resp>,
        request: Req,
    ) -> Result<Resp, CallError>
    where
        Req: Message + Default + 'static,
        Resp: Message + Default + 'static,
    {
        let channel = self.connect().await?;
        let mut request = Request::new(request);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.parse().expect("a token is text"));
        }
        let call = async {
            let mut grpc = Grpc::new(channel).max_decoding_message_size(usize::MAX);
            grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
            let path = http_path(method.path);
            grpc.unary(request, path, ProstCodec::<Req, Resp>::default()).await
        };
        match tokio::time::timeout(self.timeout, call).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.failed(status)),
            Err(_) => Err(self.timed_out()),
        }
    }

    /// Watches all keys from `start_revision` on. The caller must keep the returned sender, because dropping it closes
    /// the client's side of the stream.
    pub async fn watch(
        &mut self,
        start_revision: i64,
    ) -> Result<Duplex<pb::WatchRequest, pb::WatchResponse>, CallError> {
        let key = vec![0].into();
        let range_end = vec![0].into();
        let create = pb::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let union = pb::watch_request::RequestUnion::CreateRequest(create);
        self.open(&method::WATCH, pb::WatchRequest { request_union: Some(union) }).await
    }

    /// Renews a lease once.
    pub async fn keep_alive(&mut self, id: i64) -> Result<pb::LeaseKeepAliveResponse, CallError> {
        let (_sender, mut responses) =
            self.open(&method::LEASE_KEEP_ALIVE, pb::LeaseKeepAliveRequest { id }).await?;
        match tokio::time::timeout(self.timeout, responses.message()).await {
            Ok(Ok(Some(response))) => Ok(response),
            Ok(Ok(None)) => Err(CallError::Unknown("the stream ended".to_owned())),
            Ok(Err(status)) => Err(self.failed(status)),
            Err(_) => Err(self.timed_out()),
        }
    }

    async fn open<Req, Resp>(
        &mut self,
        method: &Bidirectional<Req, Resp>,
        first: Req,
    ) -> Result<Duplex<Req, Resp>, CallError>
    where
        Req: Message + Default + 'static,
        Resp: Message + Default + 'static,
    {
        let channel = self.connect().await?;
        let (sender, requests) = mpsc::channel(1);
        sender.try_send(first).expect("room for one");
        let call = async {
            let mut grpc = Grpc::new(channel).max_decoding_message_size(usize::MAX);
            grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
            let codec = ProstCodec::<Req, Resp>::default();
            grpc.streaming(Request::new(ReceiverStream::new(requests)), http_path(method.path), codec).await
        };
        match tokio::time::timeout(self.timeout, call).await {
            Ok(Ok(response)) => Ok((sender, response.into_inner())),
            Ok(Err(status)) => Err(self.failed(status)),
            Err(_) => Err(self.timed_out()),
        }
    }

    async fn connect(&mut self) -> Result<Channel, CallError> {
        if let Some(channel) = &self.channel {
            return Ok(channel.clone());
        }
        let connected = tokio::time::timeout(self.timeout, self.endpoint.connect()).await;
        match connected {
            Ok(Ok(channel)) => Ok(self.channel.insert(channel).clone()),
            Ok(Err(error)) => Err(CallError::NotSent(root_cause(&error))),
            Err(_) => Err(CallError::NotSent("no connection in time".to_owned())),
        }
    }

    fn timed_out(&mut self) -> CallError {
        self.channel = None;
        CallError::Unknown("the call timed out".to_owned())
    }

    fn failed(&mut self, status: Status) -> CallError {
        use Code::{
            AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, OutOfRange, ResourceExhausted,
        };
        let rejections =
            [AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, OutOfRange, ResourceExhausted];
        if rejections.contains(&status.code()) {
            return CallError::Refused(status);
        }
        self.channel = None;
        CallError::Unknown(format!("{}: {}", status.code(), status.message()))
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        match error {
            CallError::NotSent(text) | CallError::Unknown(text) => text,
            CallError::Refused(status) => format!("{}: {}", status.code(), status.message()),
        }
    }
}

fn http_path(path: &'static str) -> tonic::codegen::http::uri::PathAndQuery {
    tonic::codegen::http::uri::PathAndQuery::from_static(path)
}

/// Returns the message of an error's innermost source.
fn root_cause(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
