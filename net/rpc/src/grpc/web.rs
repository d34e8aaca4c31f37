//! Plain HTTP requests on an HTTP/2 connection. A client that negotiates HTTP/2 with ALPN also uses it for metrics,
//! health checks and the other HTTP endpoints.

use crate::{HttpRequest, http2::Fields, request_body::RequestBody, sent_bytes::SentBytes};
use bytes::Bytes;

/// Selects which requests of a connection are treated as plain HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainHttp {
    /// Every request is treated as gRPC.
    Never,
    /// A request is plain HTTP unless it has a gRPC content type.
    ByContentType,
    /// Every request is treated as plain HTTP.
    Always,
}

impl PlainHttp {
    /// Whether a request with this content type is plain HTTP.
    pub(super) fn takes(self, content_type: &[u8]) -> bool {
        match self {
            PlainHttp::Never => false,
            PlainHttp::ByContentType => !content_type.starts_with(b"application/grpc"),
            PlainHttp::Always => true,
        }
    }
}

#[derive(Debug)]
pub(super) struct Exchange {
    /// `None` once the request has been emitted as an event.
    pub(super) request: Option<HttpRequest>,
    pub(super) body: RequestBody,
    /// The method is HEAD, so the response has no body.
    pub(super) head_only: bool,
    pub(super) sent_bytes: SentBytes,
}

impl Exchange {
    pub(super) fn new(request: &HttpRequest) -> Exchange {
        Exchange {
            head_only: request.method == "HEAD",
            request: Some(request.clone()),
            body: RequestBody::default(),
            sent_bytes: SentBytes::default(),
        }
    }

    /// Whether the request has been emitted as an event.
    pub(super) fn announced(&self) -> bool {
        self.request.is_none()
    }

    /// Bytes received of an incomplete body.
    pub(super) fn buffered_bytes(&self) -> usize {
        self.body.bytes.len()
    }
}

/// The memory of an exchange while it is open. Any of them may be a stream of the JSON gateway.
pub(super) fn stream_bytes(request: &HttpRequest) -> usize {
    let headers = request.headers.iter().map(|header| size_of_val(header) + header.0.len() + header.1.len());
    call::JSON_STREAM_BYTES
        + request.method.len()
        + request.path.len()
        + request.query.len()
        + headers.sum::<usize>()
}

/// Builds a request with an empty body from the header fields.
pub(super) fn request(fields: &Fields) -> HttpRequest {
    let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
    let mut request = HttpRequest {
        method: String::new(),
        path: String::new(),
        query: String::new(),
        headers: Vec::new(),
        body: Bytes::new(),
    };

    for (name, value) in fields.iter() {
        match name {
            b":method" => request.method = text(value),
            b":path" => {
                let target = text(value);
                let (path, query) = target.split_once('?').unwrap_or((&target, ""));
                request.path = path.to_owned();
                request.query = query.to_owned();
            }
            b":scheme" => {}
            b":authority" => request.headers.push(("host".into(), Bytes::copy_from_slice(value))),
            _ => request.headers.push((text(name), Bytes::copy_from_slice(value))),
        }
    }
    request
}
