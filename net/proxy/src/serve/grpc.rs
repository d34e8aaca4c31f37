//! The gRPC layer shared by all services: message framing, the caller's token and deadline, and error conversion.

use super::{
    Request, Response,
    outbox::{Outbox, TOTAL},
};
use crate::metrics;
use client::{CallOptions, Error, EtcdError, Raw};
use notation::split_grpc_timeout;
use prost::Message;
use std::{pin::Pin, sync::Arc, time::Duration};
use tonic::{
    Code, Status, Streaming,
    body::Body,
    codec::CompressionEncoding::Gzip,
    metadata::{AsciiMetadataValue, MetadataMap},
    server::Grpc,
};
use tonic_prost::ProstCodec;
use tower::service_fn;

/// The maximum request size, which is grpc-go's default. Responses have no limit, as in grpc-go.
const REQUEST_BYTES_MAX: usize = 4 << 20;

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

/// As in Go, responses are compressed only if the request was.
fn is_compressed(request: &Request) -> bool {
    request.headers().get("grpc-encoding").is_some_and(|encoding| encoding == "gzip")
}

/// Returns the codec that frames the messages of this call.
fn framing<Req: Message + Default + 'static>(request: &Request) -> Grpc<ProstCodec<Raw, Req>> {
    let grpc =
        Grpc::new(ProstCodec::default()).max_decoding_message_size(REQUEST_BYTES_MAX).accept_compressed(Gzip);
    if is_compressed(request) { grpc.send_compressed(Gzip) } else { grpc }
}

/// Serves a unary call with `handler`, which returns the encoded response.
pub async fn unary<Req, F>(request: Request, handler: impl Fn(Caller, Req) -> F + Sync) -> Response
where
    Req: Message + Default + 'static,
    F: Future<Output = Result<Raw, Status>> + Send,
{
    unary_encoded(request, &|caller, body| {
        let response = Req::decode(body.0).map(|request| handler(caller, request));
        Box::pin(async move { response.map_err(|error| Status::internal(error.to_string()))?.await })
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
        let counted = metrics::Call::begin(&path);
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

    let mut grpc = framing::<Raw>(&request);
    translate_size_error(grpc.unary(service, request).await)
}

/// Serves a streaming call. The stream ends when `work` returns; `work` is dropped if the client disconnects, or at
/// its deadline.
pub async fn streaming<Req, F>(
    request: Request,
    work: impl FnOnce(Caller, Requests<Req>, Outbox) -> F + Send + 'static,
) -> Response
where
    Req: Message + Default + 'static,
    F: Future<Output = Result<(), Status>> + Send + 'static,
{
    let call = Arc::new(metrics::Call::begin(request.uri().path()));
    let (outbox, body) = Outbox::new(&TOTAL, Arc::clone(&call), is_compressed(&request));
    let mut work = Some(work);
    let service = service_fn(move |request: tonic::Request<Streaming<Req>>| {
        let caller = Caller::of(request.metadata());
        let requests = Requests { stream: request.into_inner(), call: Arc::clone(&call) };
        let work = work.take().expect("a service is called once");
        let options = caller.call;
        crate::task::spawn(run(work(caller, requests, outbox.clone()), options, outbox.clone()));
        async { Ok::<_, Status>(tonic::Response::new(tokio_stream::empty())) }
    });

    // tonic reads the requests and makes the headers, and the outbox provides the body.
    let response = framing::<Req>(&request).streaming(service, request).await;
    let is_refused = response.headers().contains_key(Status::GRPC_STATUS);
    if is_refused { response } else { response.map(|_| Body::new(body)) }
}

async fn run(work: impl Future<Output = Result<(), Status>>, options: CallOptions, outbox: Outbox) {
    tokio::select! {
        () = outbox.ended() => {}
        ended = options.bound(work) => outbox.end(match ended {
            Ok(ended) => ended.err().unwrap_or_else(|| Status::ok("")),
            // No stream writes keys, so its client may repeat it.
            Err(error) => Status::deadline_exceeded(error.to_string()),
        }),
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

/// True if a watch or a renewal that has failed upstream may succeed when its client repeats it. The proxy's client has
/// neither cancelled it nor run out of time, so such a status comes from a member or a balancer.
pub fn is_transient(error: &Error) -> bool {
    !error.is_halt() || matches!(error.code(), Some(Code::Cancelled | Code::DeadlineExceeded))
}

/// Like [`upstream_status`], for the end of a stream of watches or renewals. clientv3 resumes those after `Unavailable`.
pub fn stream_status(error: &Error) -> Status {
    let status = upstream_status(error);
    if is_transient(error) { Status::unavailable(status.message()) } else { status }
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

    #[test]
    fn a_deadline_of_the_proxy_invites_no_retry() {
        assert_eq!(clientv3_status(&Error::DeadlineExceeded).code(), Code::Unavailable);
    }
}
