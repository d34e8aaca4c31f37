//! Classifies a request by its headers: a gRPC call, a plain HTTP request, or a rejection.
//!
//! The result depends only on the fields, the method table and the kind of connection, so it can be cached per header
//! block.

use super::{
    message::{Encoding, no_decompressor},
    metadata,
    methods::{Methods, split},
    status, timeout, web,
    web::PlainHttp,
};
use crate::http2::Fields;
use crate::{HttpRequest, HttpResponse, Status};
use bytes::Bytes;
use call::{GRPC_STREAM_BYTES, Header, Headers, code};
use notation::quote;
use std::{sync::Arc, time::Duration};

#[derive(Debug)]
pub(super) enum Head {
    Call(CallHead),
    /// A plain HTTP request.
    Web(Box<HttpRequest>),
    /// The header block of a trailers-only error response.
    Refusal(Vec<u8>),
}

impl Head {
    /// The memory that a stream with this head takes while it is open.
    #[inline]
    pub(super) fn stream_bytes(&self) -> usize {
        match self {
            Head::Call(head) => head.stream_bytes,
            Head::Web(request) => web::stream_bytes(request),
            Head::Refusal(_) => 0,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct CallHead {
    pub(super) method: usize,
    pub(super) encoding: Encoding,
    /// The response headers of a call that uses gzip or a content subtype, such as `application/grpc+proto`. All other
    /// calls have `None` and get [`status::RESPONSE_HEADERS`].
    pub(super) response_headers: Option<Arc<ResponseHeaders>>,
    pub(super) headers: Headers,
    /// The unparsed value of `grpc-timeout`. A `CallHead` is cached and reused for later calls, which may send a
    /// different timeout. [`timeout_of`] therefore parses the timeout separately for each call.
    pub(super) timeout: Option<Vec<u8>>,
    /// The memory of an open call with this head.
    pub(super) stream_bytes: usize,
}

#[derive(Debug)]
pub(super) struct ResponseHeaders {
    pub(super) block: Vec<u8>,
    pub(super) subtype: Vec<u8>,
}

/// The relevant header fields, before validation.
#[derive(Default)]
struct RawHead<'a> {
    method: &'a [u8],
    path: &'a [u8],
    content_type: &'a [u8],
    encoding: &'a [u8],
    timeout: Option<&'a [u8]>,
    /// The number of `host` headers.
    hosts: usize,
    /// The last `-bin` header that is not valid base64.
    bad_binary: Option<BadBinary<'a>>,
    headers: Vec<Header>,
}

#[derive(Clone, Copy)]
struct BadBinary<'a> {
    name: &'a [u8],
    value: &'a [u8],
    /// The position of the error in `value`.
    offset: usize,
}

pub(super) fn interpret(fields: &Fields, methods: &Methods, plain_http: PlainHttp) -> Head {
    let raw = collect(fields);
    if plain_http.takes(raw.content_type) {
        return Head::Web(Box::new(web::request(fields)));
    }

    let subtype = subtype(raw.content_type);
    match validate(&raw, subtype, methods) {
        Ok(call) => Head::Call(call),
        Err((http_status, status)) => {
            Head::Refusal(status::trailers_only(http_status, subtype.unwrap_or_default(), &status))
        }
    }
}

fn collect<'a>(fields: &'a Fields) -> RawHead<'a> {
    let mut raw = RawHead::default();
    for (name, value) in fields.iter() {
        match name {
            b":method" => raw.method = value,
            b":path" => raw.path = value,
            b"content-type" => raw.content_type = value,
            b"grpc-encoding" => raw.encoding = value,
            b"grpc-timeout" => raw.timeout = Some(value),
            b"host" => raw.hosts += 1,
            _ if metadata::is_reserved(name) => {}
            _ => {
                if name.ends_with(b"-bin")
                    && let Some(offset) = metadata::base64_error(value)
                {
                    raw.bad_binary = Some(BadBinary { name, value, offset });
                }
                raw.headers.push((known_name(name), Bytes::copy_from_slice(value)));
            }
        }
    }
    raw
}

/// Runs grpc-go's checks in grpc-go's order. The error holds the HTTP status and the gRPC status.
fn validate(raw: &RawHead, subtype: Option<&[u8]>, methods: &Methods) -> Result<CallHead, (u16, Status)> {
    let refuse = |http, code, message| Err((http, Status { code, message }));

    if raw.hosts > 1 {
        let hosts = raw.hosts;
        let message = format!(
            "num values of :authority: 1, num values of host: {hosts}, both must only have 1 value as per HTTP/2 spec"
        );
        return refuse(400, code::INTERNAL, message);
    }

    let Some(subtype) = subtype else {
        let quoted = quote(raw.content_type);
        return refuse(415, code::INVALID_ARGUMENT, format!("invalid gRPC request content-type {quoted}"));
    };

    if let Some(BadBinary { name, value, offset }) = raw.bad_binary {
        let name = quote(name);
        let value = quote(value);
        let message = format!(
            "malformed binary metadata {value} in header {name}: illegal base64 data at input byte {offset}"
        );
        return refuse(400, code::INTERNAL, message);
    }

    if raw.method != b"POST" {
        let method = quote(raw.method);
        let message = format!("Received a HEADERS frame with :method {method} which should be POST");
        return refuse(405, code::INTERNAL, message);
    }

    let Some(method) = methods.find(raw.path) else {
        return refuse(200, code::UNIMPLEMENTED, unknown(raw.path, methods));
    };
    let encoding = match raw.encoding {
        b"" | b"identity" => Encoding::Identity,
        b"gzip" => Encoding::Gzip,
        other => return Err((200, no_decompressor(other))),
    };

    let plain = subtype.is_empty() && encoding == Encoding::Identity;
    let response_headers = (!plain).then(|| {
        let block = status::response_headers(subtype, encoding == Encoding::Gzip);
        Arc::new(ResponseHeaders { block, subtype: subtype.to_vec() })
    });
    let headers = Headers::from(raw.headers.clone());
    Ok(CallHead {
        // `response_headers` has the subtype twice.
        stream_bytes: GRPC_STREAM_BYTES + headers.bytes() + 2 * subtype.len(),
        method,
        encoding,
        response_headers,
        headers,
        timeout: raw.timeout.map(<[u8]>::to_vec),
    })
}

/// Parses a call's timeout. The error is the header block of a trailers-only response.
pub(super) fn timeout_of(
    text: &[u8],
    response_headers: Option<&ResponseHeaders>,
) -> Result<Duration, Vec<u8>> {
    let refuse = |http, code, message| {
        let subtype = response_headers.map_or(&[][..], |response_headers| &response_headers.subtype);
        Err(status::trailers_only(http, subtype, &Status { code, message }))
    };

    match timeout::parse(text) {
        Ok(Duration::ZERO) => refuse(200, code::DEADLINE_EXCEEDED, "context deadline exceeded".into()),
        Ok(timeout) => Ok(timeout),
        Err(why) => refuse(400, code::INTERNAL, format!("malformed grpc-timeout: {why}")),
    }
}

/// The header block that refuses a stream for lack of memory.
#[cold]
pub(super) fn too_many_streams(head: &Head) -> Vec<u8> {
    match head {
        Head::Call(CallHead { response_headers, .. }) => {
            let subtype =
                response_headers.as_ref().map_or(&[][..], |response_headers| &response_headers.subtype);
            status::trailers_only(200, subtype, &Status::too_many_streams())
        }
        Head::Web(_) => status::web(&HttpResponse { status: 429, headers: Vec::new(), body: Bytes::new() }),
        Head::Refusal(block) => block.clone(),
    }
}

fn unknown(path: &[u8], methods: &Methods) -> String {
    let text = String::from_utf8_lossy;
    match split(path) {
        None => format!("malformed method name: {}", quote(path)),
        Some((service, method)) if methods.knows_service(service) => {
            format!("unknown method {} for service {}", text(method), text(service))
        }
        Some((service, _)) => format!("unknown service {}", text(service)),
    }
}

/// The text after `application/grpc+` or `application/grpc;`. `None` if the content type is not gRPC.
fn subtype(content_type: &[u8]) -> Option<&[u8]> {
    match content_type.strip_prefix(b"application/grpc")? {
        [] => Some(b""),
        [b'+' | b';', subtype @ ..] => Some(subtype),
        _ => None,
    }
}

/// Copies a header name, without allocating for the common ones.
fn known_name(name: &[u8]) -> Bytes {
    const KNOWN: [&str; 4] = ["token", "authorization", "hasleader", "client-api-version"];
    match KNOWN.iter().find(|known| known.as_bytes() == name) {
        Some(known) => Bytes::from_static(known.as_bytes()),
        None => Bytes::copy_from_slice(name),
    }
}
