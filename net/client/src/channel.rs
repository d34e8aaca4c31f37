//! Carries tonic's calls over one HTTP/2 connection, and says how the transport has failed a call.
//!
//! Each failure of the transport becomes a status with the code `Unavailable` and a [`Failure`] as its source. grpc-go gives
//! some resets other codes. But clientv3 ends a watch after most of those, and repeats a write after `Canceled`.

use std::error::Error as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::Reason;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header, response::Parts};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http2::SendRequest;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::{Code, Status};

const USER_AGENT: &str = concat!("grpc-quorate/", env!("CARGO_PKG_VERSION"));

/// How the transport has failed a call. The messages are grpc-go's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Failure {
    /// The server has declared that it did not process the request (RFC 9113, section 8.7), so even a write can be sent again.
    #[error("the connection is draining")]
    Unprocessed,
    /// Like [`Failure::Unprocessed`], but the server has ended the connection for an error. This request may be the cause.
    #[error("the server has closed the connection with error code: {0:?}")]
    Expelled(Reason),
    #[error("stream terminated by RST_STREAM with error code: {0:?}")]
    Reset(Reason),
    #[error("error reading from server: EOF")]
    ConnectionLost,
}

impl Failure {
    /// Returns the failure behind a status, or `None` if the server has sent that status.
    pub(crate) fn behind(status: &Status) -> Option<Failure> {
        status.source()?.downcast_ref().copied()
    }

    /// Classifies an error that has come before any response.
    fn of_request(error: &hyper::Error) -> Failure {
        // h2 gives the server's GOAWAY only to the streams beyond its last one. The others see the end of the connection.
        match from_server(error).and_then(|error| Some((error.is_go_away(), error.reason()?))) {
            Some((true, Reason::NO_ERROR) | (false, Reason::REFUSED_STREAM)) => Failure::Unprocessed,
            Some((true, reason)) => Failure::Expelled(reason),
            _ => Failure::of_response(error),
        }
    }

    fn of_response(error: &hyper::Error) -> Failure {
        let reset = from_server(error).filter(|error| error.is_reset());
        reset.and_then(h2::Error::reason).map_or(Failure::ConnectionLost, Failure::Reset)
    }

    pub(crate) fn status(self) -> Status {
        let mut status = Status::unavailable(self.to_string());
        status.set_source(Arc::new(self));
        status
    }
}

/// Returns the RST_STREAM or GOAWAY frame of the server that has caused `error`.
fn from_server(error: &hyper::Error) -> Option<&h2::Error> {
    error.source()?.downcast_ref::<h2::Error>().filter(|error| error.is_remote())
}

/// A handle of one connection. The connection closes when all its handles are dropped and its calls have ended.
#[derive(Clone, Debug)]
pub(crate) struct Channel {
    pub(crate) sender: SendRequest<Body>,
    /// The scheme and the authority of each request.
    pub(crate) origin: Uri,
    pub(crate) trust: Arc<crate::trust::Trust>,
}

impl Channel {
    /// True once the connection takes no further calls. Calls that have begun may still go on.
    pub(crate) fn is_closed(&self) -> bool {
        self.sender.is_closed() || self.trust.is_withdrawn()
    }

    pub(crate) fn into_grpc(self) -> Grpc<Channel> {
        let origin = self.origin.clone();
        Grpc::with_origin(self, origin)
    }
}

impl tower::Service<Request<Body>> for Channel {
    type Response = Response<ResponseBody>;
    type Error = Status;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Status>> + Send>>;

    /// hyper queues the requests that exceed the server's limit on streams.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.headers_mut().insert(header::USER_AGENT, HeaderValue::from_static(USER_AGENT));
        let response = self.sender.send_request(request);
        Box::pin(async move {
            let response = response.await.map_err(|error| Failure::of_request(&error).status())?;
            let (head, body) = response.into_parts();
            let has_status = head.headers.contains_key(Status::GRPC_STATUS);
            if !has_status {
                check_is_grpc(&head)?;
            }
            Ok(Response::from_parts(head, ResponseBody { body, has_status }))
        })
    }
}

/// Turns a plain HTTP response, such as a balancer's error page, into a status. tonic would decode the page as messages.
fn check_is_grpc(head: &Parts) -> Result<(), Status> {
    let content_type = head.headers.get(header::CONTENT_TYPE).map_or(&b""[..], HeaderValue::as_bytes);
    if head.status == StatusCode::OK && content_type.starts_with(b"application/grpc") {
        return Ok(());
    }

    // gRPC's specification has this table.
    let number = head.status.as_u16();
    let code = match number {
        400 => Code::Internal,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::Unimplemented,
        429 | 502..=504 => Code::Unavailable,
        _ => Code::Unknown,
    };
    let reason = head.status.canonical_reason().unwrap_or_default();
    let content_type = notation::quote(content_type);
    Err(Status::new(
        code,
        format!(
            "unexpected HTTP status code received from server: {number} ({reason}); \
             transport: received unexpected content-type {content_type}"
        ),
    ))
}

pub(crate) struct ResponseBody {
    body: Incoming,
    has_status: bool,
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
            Some(Ok(frame)) => {
                self.has_status |= frame.is_trailers();
                Some(Ok(frame))
            }
            Some(Err(error)) => Some(Err(Failure::of_response(&error).status())),
            None if self.has_status => None,
            // hyper reports this reset as a regular end. A balancer sends it for an idle stream.
            None => Some(Err(Failure::Reset(Reason::NO_ERROR).status())),
        })
    }
}
