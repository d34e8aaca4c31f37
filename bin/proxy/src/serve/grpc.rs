//! gRPC's part of a call: messages in and out, on whose behalf, and the words of what went wrong. It never knows what a
//! call means.

use super::{Request, Response};
use crate::metrics;
use client::{Call, Error};
use prost::Message;
use std::{sync::Arc, time::Duration};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{
    Code, Status, Streaming,
    codec::CompressionEncoding::Gzip,
    metadata::{AsciiMetadataValue, MetadataMap},
    server::Grpc,
};
use tonic_prost::ProstCodec;
use tower::service_fn;

/// The greatest request, as Go's gRPC has it.
const REQUEST_BYTES_MAX: usize = 4 << 20;
/// Responses of one stream that its client has not taken yet: their number, and their bytes. A greater one waits for the
/// whole room.
const RESPONSES_MAX: usize = 1024;
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// Added to a client's timeout, so that the client reaches its deadline first and reports it in its own words.
const DEADLINE_GRACE: Duration = Duration::from_millis(100);

/// On whose behalf a call is made, and until when.
#[derive(Clone, Debug)]
pub struct Caller {
    pub token: Option<AsciiMetadataValue>,
    pub call: Call,
}

impl Caller {
    fn of(metadata: &MetadataMap) -> Caller {
        let text = |name| metadata.get(name)?.to_str().ok();
        let timeout = text("grpc-timeout").and_then(timeout);
        let call = timeout.map_or_else(Call::default, |timeout| Call::within(timeout + DEADLINE_GRACE));
        Caller { token: metadata.get("token").cloned(), call }
    }
}

/// `5S`, `100m`: at most eight digits and a unit.
fn timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: u64 = digits.parse().ok().filter(|_| digits.len() <= 8)?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

/// As in Go, responses are compressed only if the request was.
fn framing<Req, Resp>(request: &Request) -> Grpc<ProstCodec<Resp, Req>>
where
    Req: Message + Default + 'static,
    Resp: Message + 'static,
{
    let grpc =
        Grpc::new(ProstCodec::default()).max_decoding_message_size(REQUEST_BYTES_MAX).accept_compressed(Gzip);
    let compressed = request.headers().get("grpc-encoding").is_some_and(|encoding| encoding == "gzip");
    if compressed { grpc.send_compressed(Gzip) } else { grpc }
}

/// One request, one response.
pub async fn unary<Req, Resp, F>(request: Request, answer: impl Fn(Caller, Req) -> F) -> Response
where
    Req: Message + Default + 'static,
    Resp: Message + 'static,
    F: Future<Output = Result<Resp, Status>>,
{
    let path = request.uri().path().to_owned();
    let service = service_fn(|request: tonic::Request<Req>| {
        let counted = metrics::Call::begin(&path, "unary");
        counted.received();
        let caller = Caller::of(request.metadata());
        let answer = answer(caller, request.into_inner());
        async move {
            let answered = answer.await;
            match &answered {
                Ok(_) => {
                    counted.sent();
                    counted.ended(Code::Ok);
                }
                Err(status) => counted.ended(status.code()),
            }
            answered.map(tonic::Response::new)
        }
    });
    let mut grpc = framing::<Req, Resp>(&request);
    reworded(grpc.unary(service, request).await)
}

/// Requests and responses as they come. `work` ends with the stream; it is dropped when the client leaves.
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
        tokio::spawn(run(work(caller, requests, outbox.clone()), outbox));
        let responses = ReceiverStream::new(responses).map(|(response, _)| response);
        async move { Ok::<_, Status>(tonic::Response::new(responses)) }
    });
    let mut grpc = framing::<Req, Resp>(&request);
    reworded(grpc.streaming(service, request).await)
}

async fn run<T: Message>(work: impl Future<Output = Result<(), Status>>, outbox: Outbox<T>) {
    let ended = tokio::select! {
        () = outbox.queue.closed() => return,
        ended = work => ended,
    };
    outbox.call.ended(ended.as_ref().map_or_else(Status::code, |()| Code::Ok));
    if let Err(status) = ended {
        let _gone = outbox.queue.send((Err(status), None)).await;
    }
}

/// What comes from the client of a stream.
#[derive(Debug)]
pub struct Requests<T> {
    stream: Streaming<T>,
    call: Arc<metrics::Call>,
}

impl<T> Requests<T> {
    /// `None`: the client has said everything. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Result<Option<T>, Status> {
        let request = self.stream.message().await;
        if matches!(request, Ok(Some(_))) {
            self.call.received();
        }
        request
    }
}

type Queued<T> = (Result<T, Status>, Option<OwnedSemaphorePermit>);

/// Responses on their way to the client of a stream.
#[derive(Debug)]
pub struct Outbox<T> {
    queue: mpsc::Sender<Queued<T>>,
    room: Arc<Semaphore>,
    call: Arc<metrics::Call>,
}

impl<T> Clone for Outbox<T> {
    fn clone(&self) -> Outbox<T> {
        let Outbox { queue, room, call } = self;
        Outbox { queue: queue.clone(), room: Arc::clone(room), call: Arc::clone(call) }
    }
}

impl<T: Message> Outbox<T> {
    fn new(call: Arc<metrics::Call>) -> (Outbox<T>, mpsc::Receiver<Queued<T>>) {
        let (queue, responses) = mpsc::channel(RESPONSES_MAX);
        (Outbox { queue, room: Arc::new(Semaphore::new(RESPONSE_BYTES_MAX)), call }, responses)
    }

    /// Waits until there is room. A client that has left takes everything.
    pub async fn send(&self, response: T) {
        let bytes = response.encoded_len().min(RESPONSE_BYTES_MAX) as u32;
        let room = Arc::clone(&self.room).acquire_many_owned(bytes).await.ok();
        if self.queue.send((Ok(response), room)).await.is_ok() {
            self.call.sent();
        }
    }
}

/// What tonic says of a request over the limit, in the words of Go's gRPC.
fn reworded(response: Response) -> Response {
    match Status::from_header_map(response.headers()) {
        Some(status) if status.message().starts_with("Error, decoded message length too large") => {
            passed_on(&Error::from_status(&status)).into_http()
        }
        _ => response,
    }
}

/// What a member said, with its code.
pub fn passed_on(error: &Error) -> Status {
    match error {
        Error::Etcd { code, message } | Error::Status { code, message } => Status::new(*code, message),
        // A member may have proposed the request, and clientv3 would repeat it after `DEADLINE_EXCEEDED`.
        Error::DeadlineExceeded => Status::unavailable("etcdserver: request timed out"),
        other => Status::unknown(other.to_string()),
    }
}

/// As Go's proxy passes on what its own client says: etcd's errors lose their code and keep their words, by which clients
/// know them.
pub fn retold(error: &Error) -> Status {
    match error {
        Error::Etcd { message, .. } => Status::new(Code::Unknown, message),
        other => passed_on(other),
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

    #[test]
    fn a_deadline_of_the_proxy_invites_no_retry() {
        assert_eq!(retold(&Error::DeadlineExceeded).code(), Code::Unavailable);
    }
}
