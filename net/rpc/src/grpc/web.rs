//! Requests beside gRPC on an HTTP/2 connection. A client that agrees on HTTP/2 by TLS uses it for everything: scrapes,
//! health, versions. It never knows an endpoint.

use crate::{HttpRequest, http2::Fields, sent_bytes::SentBytes};
use bytes::{Bytes, BytesMut};

/// Whether a connection has such requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beside {
    /// All is gRPC.
    Nothing,
    /// What is not gRPC.
    Others,
    /// Everything.
    Everything,
}

impl Beside {
    /// Whether a request with this content type is for here.
    pub(super) fn takes(self, content_type: &[u8]) -> bool {
        match self {
            Beside::Nothing => false,
            Beside::Others => !content_type.starts_with(b"application/grpc"),
            Beside::Everything => true,
        }
    }
}

#[derive(Debug)]
pub(super) struct Exchange {
    /// Until it is whole.
    pub(super) request: Option<HttpRequest>,
    pub(super) body: BytesMut,
    /// The answer has no body.
    pub(super) head_only: bool,
    /// Of the answer's parts.
    pub(super) sent_bytes: SentBytes,
}

impl Exchange {
    pub(super) fn new(request: &HttpRequest) -> Exchange {
        Exchange {
            head_only: request.method == "HEAD",
            request: Some(request.clone()),
            body: BytesMut::new(),
            sent_bytes: SentBytes::default(),
        }
    }

    /// The request was handed up.
    pub(super) fn announced(&self) -> bool {
        self.request.is_none()
    }

    /// Bytes held of a request that is not complete.
    pub(super) fn buffered_bytes(&self) -> usize {
        self.body.len()
    }
}

/// What the header fields ask for, without a body.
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
                (request.path, request.query) = (path.to_owned(), query.to_owned());
            }
            b":scheme" => {}
            b":authority" => request.headers.push(("host".into(), Bytes::copy_from_slice(value))),
            _ => request.headers.push((text(name), Bytes::copy_from_slice(value))),
        }
    }
    request
}
