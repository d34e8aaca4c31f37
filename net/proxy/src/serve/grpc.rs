//! The gRPC layer shared by all services: message framing, the caller's token and deadline, and error conversion.

use super::{Request, Response, shape::UnbatchedCodec};
use crate::metrics;
use client::{CallOptions, Error, EtcdError, Raw};
use notation::split_grpc_timeout;
use prost::Message;
use std::{
    marker::PhantomData,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{
    Code, Status, Streaming,
    codec::CompressionEncoding::Gzip,
    metadata::{AsciiMetadataValue, MetadataMap},
    server::Grpc,
};
use tower::service_fn;

/// The maximum request size, which is grpc-go's default.
const REQUEST_BYTES_MAX: usize = 4 << 20;
/// Limit on the number of a stream's queued responses.
const RESPONSES_MAX: usize = 64 << 10;
/// A client is behind once this many responses are queued. Go's proxy queues no more.
const BEHIND_RESPONSES: usize = 1024;
/// Limit on the total size of a stream's queued responses, in bytes. A response larger than this is queued alone, once
/// the queue is empty.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The time for which one client may hold up an event for others, as in Go's proxy.
pub const SEND_WAIT: Duration = Duration::from_millis(50);
/// A client that is behind and takes no response for this long has stopped. A busy client opens its window sooner.
const STOPPED_AFTER: Duration = Duration::from_secs(1);

/// Added to a client's timeout, so that the client reaches its deadline first and reports its own error.
const DEADLINE_GRACE: Duration = Duration::from_millis(100);

/// The authentication token and deadline of a call.
#[derive(Clone, Debug)]
pub struct Caller {
    pub token: Option<AsciiMetadataValue>,
    pub call: CallOptions,
}

impl Caller {
    fn of(metadata: &MetadataMap) -> Caller {
        let text = |name| metadata.get(name)?.to_str().ok();
        let timeout = text("grpc-timeout").and_then(timeout);
        let call = timeout
            .map_or_else(CallOptions::default, |timeout| CallOptions::with_timeout(timeout + DEADLINE_GRACE));
        Caller { token: metadata.get("token").cloned(), call }
    }
}

/// Parses a `grpc-timeout` value: at most eight digits and a unit, such as `5S` or `100m`.
fn timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = split_grpc_timeout(text.as_bytes())?;
    if digits.len() > 8 {
        return None;
    }

    let number: u32 = str::from_utf8(digits).ok()?.parse().ok()?;
    Some(unit * number)
}

/// Returns the codec that frames the messages of this call. As in Go, responses are compressed only if the request was.
fn framing<Req, Resp>(request: &Request) -> Grpc<UnbatchedCodec<Req, Resp>>
where
    Req: Message + Default + 'static,
    Resp: Message + 'static,
{
    let grpc = Grpc::new(UnbatchedCodec(PhantomData))
        .max_decoding_message_size(REQUEST_BYTES_MAX)
        .accept_compressed(Gzip);
    let compressed = request.headers().get("grpc-encoding").is_some_and(|encoding| encoding == "gzip");
    if compressed { grpc.send_compressed(Gzip) } else { grpc }
}

/// Serves a unary call with `handler`.
pub async fn unary<Req, Resp, F>(request: Request, handler: impl Fn(Caller, Req) -> F + Sync) -> Response
where
    Req: Message + Default + 'static,
    Resp: Message + 'static,
    F: Future<Output = Result<Resp, Status>> + Send,
{
    unary_encoded(request, &|caller, body| {
        let response = Req::decode(body.0).map(|request| handler(caller, request));
        Box::pin(async move {
            Ok(Raw::of(&response.map_err(|error| Status::internal(error.to_string()))?.await?))
        })
    })
    .await
}

type EncodedResponse<'a> = Pin<Box<dyn Future<Output = Result<Raw, Status>> + Send + 'a>>;

/// Serves a unary call with undecoded messages. This function is not generic, so that tonic's server code is compiled
/// once for all unary methods.
async fn unary_encoded<'a>(
    request: Request,
    handler: &(dyn Fn(Caller, Raw) -> EncodedResponse<'a> + Sync),
) -> Response {
    let path = request.uri().path().to_owned();
    let service = service_fn(|request: tonic::Request<Raw>| {
        let counted = metrics::Call::begin(&path, "unary");
        counted.received();
        let caller = Caller::of(request.metadata());
        let response = handler(caller, request.into_inner());

        async move {
            let result = response.await;
            match &result {
                Ok(_) => {
                    counted.sent();
                    counted.ended(Code::Ok);
                }
                Err(status) => counted.ended(status.code()),
            }
            result.map(tonic::Response::new)
        }
    });

    let mut grpc = framing::<Raw, Raw>(&request);
    translate_size_error(grpc.unary(service, request).await)
}

/// Serves a streaming call. The stream ends when `work` returns; `work` is dropped if the client disconnects, or at
/// its deadline.
pub async fn streaming<Req, Resp, F>(
    request: Request,
    kind: &'static str,
    work: impl FnOnce(Caller, Requests<Req>, Outbox<Resp>) -> F + Send + 'static,
) -> Response
where
    Req: Message + Default + 'static,
    Resp: Message + 'static,
    F: Future<Output = Result<(), Status>> + Send + 'static,
{
    let call = Arc::new(metrics::Call::begin(request.uri().path(), kind));
    let mut work = Some(work);
    let service = service_fn(move |request: tonic::Request<Streaming<Req>>| {
        let (outbox, responses) = Outbox::new(Arc::clone(&call));
        let caller = Caller::of(request.metadata());
        let requests = Requests { stream: request.into_inner(), call: Arc::clone(&call) };
        let work = work.take().expect("a service is called once");
        let options = caller.call;
        let taken_at = Arc::clone(&outbox.taken_at);
        crate::task::spawn(run(work(caller, requests, outbox.clone()), options, outbox));

        // Dropping a response's permit frees its bytes in the outbox.
        let responses = ReceiverStream::new(responses).map(move |(response, _)| {
            *taken_at.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
            response
        });
        async move { Ok::<_, Status>(tonic::Response::new(responses)) }
    });

    let mut grpc = framing::<Req, Resp>(&request);
    translate_size_error(grpc.streaming(service, request).await)
}

async fn run<T: Message>(
    work: impl Future<Output = Result<(), Status>>,
    options: CallOptions,
    outbox: Outbox<T>,
) {
    let ended = tokio::select! {
        () = outbox.queue.closed() => return,
        ended = options.bound(work) => ended,
    };
    // No stream writes keys, so its client may repeat it.
    let ended = ended.unwrap_or_else(|error| Err(Status::deadline_exceeded(error.to_string())));

    outbox.call.ended(ended.as_ref().map_or_else(Status::code, |()| Code::Ok));
    if let Err(status) = ended {
        let _gone = outbox.queue.send((Err(status), None)).await;
    }
}

/// The incoming messages of a stream.
#[derive(Debug)]
pub struct Requests<T> {
    stream: Streaming<T>,
    call: Arc<metrics::Call>,
}

impl<T> Requests<T> {
    /// Returns the next request, or `None` once the client has closed its side. This is cancel-safe.
    pub async fn next(&mut self) -> Result<Option<T>, Status> {
        let request = self.stream.message().await;
        if matches!(request, Ok(Some(_))) {
            self.call.received();
        }
        request
    }
}

type Queued<T> = (Result<T, Status>, Option<OwnedSemaphorePermit>);

/// A bounded queue of a stream's responses.
#[derive(Debug)]
pub struct Outbox<T> {
    queue: mpsc::Sender<Queued<T>>,
    /// The free space in the queue, as one permit per byte.
    capacity: Arc<Semaphore>,
    /// The time at which the connection last took a response.
    taken_at: Arc<Mutex<Instant>>,
    call: Arc<metrics::Call>,
}

impl<T> Clone for Outbox<T> {
    fn clone(&self) -> Outbox<T> {
        let Outbox { queue, capacity, taken_at, call } = self;
        Outbox {
            queue: queue.clone(),
            capacity: Arc::clone(capacity),
            taken_at: Arc::clone(taken_at),
            call: Arc::clone(call),
        }
    }
}

impl<T: Message> Outbox<T> {
    fn new(call: Arc<metrics::Call>) -> (Outbox<T>, mpsc::Receiver<Queued<T>>) {
        let (queue, responses) = mpsc::channel(RESPONSES_MAX);
        let capacity = Arc::new(Semaphore::new(RESPONSE_BYTES_MAX));
        (Outbox { queue, capacity, taken_at: Arc::new(Mutex::new(Instant::now())), call }, responses)
    }

    pub fn is_behind(&self) -> bool {
        RESPONSES_MAX - self.queue.capacity() >= BEHIND_RESPONSES
    }

    fn has_stopped(&self) -> bool {
        self.is_behind()
            && self.taken_at.lock().unwrap_or_else(PoisonError::into_inner).elapsed() >= STOPPED_AFTER
    }

    /// Like [`Outbox::send`], but drops the response and returns false if the client has stopped, or its queue stays full.
    pub async fn send_promptly(&self, response: T) -> bool {
        // After an idle time, the connection may not yet have seen the first response of a burst.
        if self.has_stopped() {
            tokio::time::sleep(SEND_WAIT).await;
            if self.has_stopped() {
                return false;
            }
        }

        // Without this, tokio makes a busy task yield although there is room, and its wait for a thread would count.
        let sending = tokio::task::unconstrained(self.send(response));
        tokio::time::timeout(SEND_WAIT, sending).await.is_ok()
    }

    /// Queues a response, waiting for space. The response is discarded if the client has disconnected.
    pub async fn send(&self, response: T) {
        let bytes = response.encoded_len().min(RESPONSE_BYTES_MAX) as u32;
        let capacity = Arc::clone(&self.capacity).acquire_many_owned(bytes).await.ok();
        if self.queue.send((Ok(response), capacity)).await.is_ok() {
            self.call.sent();
        }
    }
}

/// Replaces tonic's error for an oversized request with grpc-go's.
fn translate_size_error(response: Response) -> Response {
    match Status::from_header_map(response.headers()) {
        Some(status) if status.message().starts_with("Error, decoded message length too large") => {
            upstream_status(&Error::from_status(&status)).into_http()
        }
        _ => response,
    }
}

/// Converts an upstream error into a status, keeping a member's code and message.
pub fn upstream_status(error: &Error) -> Status {
    match error {
        Error::Etcd { code, message } | Error::Status { code, message } => Status::new(*code, message),
        // Avoid `DEADLINE_EXCEEDED`, after which clientv3 would repeat a request that a member may have proposed.
        Error::DeadlineExceeded => Status::unavailable(EtcdError::Timeout.message()),
        other => Status::unknown(other.to_string()),
    }
}

/// Like [`upstream_status`], but etcd's errors get the code `UNKNOWN`, as when Go's proxy returns an error from
/// clientv3. Clients recognize them by their message.
pub fn clientv3_status(error: &Error) -> Status {
    match error {
        Error::Etcd { message, .. } => Status::new(Code::Unknown, message),
        other => upstream_status(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts() {
        for (text, expected) in [
            ("5S", Some(Duration::from_secs(5))),
            ("99999999H", Some(Duration::from_secs(99_999_999 * 3600))),
            ("20m", Some(Duration::from_millis(20))),
            ("123456789S", None),
            ("5", None),
            ("", None),
            ("5é", None),
        ] {
            assert_eq!(timeout(text), expected, "{text}");
        }
    }

    #[tokio::test]
    async fn a_client_that_reads_may_fall_further_behind_than_one_that_has_stopped() {
        let now = Instant::now();
        for (taken_at, limit) in
            [(now - STOPPED_AFTER, BEHIND_RESPONSES), (now + Duration::from_secs(3600), RESPONSES_MAX)]
        {
            let (outbox, _responses) =
                Outbox::<()>::new(Arc::new(metrics::Call::begin("/a.A/B", "bidi_stream")));
            *outbox.taken_at.lock().unwrap() = taken_at;
            for _ in 1..limit {
                outbox.send(()).await;
            }

            assert!(outbox.send_promptly(()).await);
            assert!(!outbox.send_promptly(()).await);
        }
    }

    #[test]
    fn a_deadline_of_the_proxy_invites_no_retry() {
        assert_eq!(clientv3_status(&Error::DeadlineExceeded).code(), Code::Unavailable);
    }
}
