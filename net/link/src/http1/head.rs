//! Parses request and response heads with `httparse`, and serializes them.
//!
//! Ambiguous framing, which two parsers could read differently, is rejected: conflicting `Content-Length` headers, or a
//! length together with chunked encoding.

use super::{Body, Framing, ParseError, find};
use bytes::{Buf, Bytes, BytesMut};
use call::{HttpRequest, HttpResponse, http::plain};
use std::fmt::Write;

/// Maximum size of a head in bytes. Go's server allows 1 MiB; no member sends more than a few hundred bytes.
const HEAD_BYTES_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 100;

/// The request line and headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHead {
    pub method: String,
    pub path: String,
    pub query: String,
    pub headers: Vec<(String, String)>,
    pub framing: Framing,
    pub response_mode: ResponseMode,
    pub expects_continue: bool,
}

/// The properties of a request that determine how its response is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResponseMode {
    /// The response has no body, because the method is HEAD.
    pub head_only: bool,
    /// The connection closes after the response.
    pub close: bool,
    /// The client uses HTTP/1.0, which has no chunked encoding.
    pub is_http10: bool,
}

impl ResponseMode {
    pub fn with_close(self) -> ResponseMode {
        ResponseMode { close: true, ..self }
    }
}

impl RequestHead {
    pub fn header(&self, name: &str) -> Option<&str> {
        find(&self.headers, name)
    }

    /// True if the number of `Host` headers is valid: exactly one for HTTP/1.1, at most one for HTTP/1.0.
    pub fn has_valid_host(&self) -> bool {
        let hosts = self.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("host")).count();
        hosts == 1 || (hosts == 0 && self.response_mode.is_http10)
    }

    pub fn into_request(self, body: Bytes) -> HttpRequest {
        let headers = self.headers.into_iter().map(|(name, value)| (name, Bytes::from(value))).collect();
        HttpRequest { method: self.method, path: self.path, query: self.query, headers, body }
    }
}

/// The status line and headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResponseHead {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub framing: Framing,
    pub close: bool,
}

impl ResponseHead {
    pub fn body(&self) -> Body {
        Body::new(self.framing)
    }
}

/// Parses and consumes a request head. Returns `None` if it is incomplete.
pub fn request_head(input: &mut BytesMut) -> Result<Option<RequestHead>, ParseError> {
    let mut space = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut parsed = httparse::Request::new(&mut space);
    let Some(length) = head_length(parsed.parse(input), input)? else { return Ok(None) };

    let is_http10 = parsed.version == Some(0);
    let mut fields = Fields::read(parsed.headers)?;
    if is_http10 && fields.chunked {
        return Err(ParseError::Unsupported);
    }

    let target = parsed.path.unwrap_or_default();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let path = fields.take_authority(path);
    let method = parsed.method.unwrap_or_default();
    let head = RequestHead {
        method: method.to_owned(),
        path: path.to_owned(),
        query: query.to_owned(),
        framing: if fields.chunked { Framing::Chunked } else { Framing::Length(fields.length.unwrap_or(0)) },
        response_mode: ResponseMode {
            head_only: method == "HEAD",
            close: fields.closes_connection(is_http10),
            is_http10,
        },
        expects_continue: fields.expects_continue,
        headers: fields.headers,
    };

    input.advance(length);
    Ok(Some(head))
}

/// Parses and consumes a response head, skipping interim (1xx) responses. Returns `None` if it is incomplete.
pub fn response_head(input: &mut BytesMut) -> Result<Option<ResponseHead>, ParseError> {
    loop {
        let mut space = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut parsed = httparse::Response::new(&mut space);
        let Some(length) = head_length(parsed.parse(input), input)? else { return Ok(None) };

        let is_http10 = parsed.version == Some(0);
        let status = parsed.code.ok_or(ParseError::Malformed)?;
        let fields = Fields::read(parsed.headers)?;
        input.advance(length);
        if status < 200 {
            continue;
        }

        let framing = match (status, fields.chunked, fields.length) {
            (204 | 304, ..) => Framing::Length(0),
            (_, true, _) => Framing::Chunked,
            (_, false, Some(length)) => Framing::Length(length),
            (_, false, None) => Framing::UntilClose,
        };
        let close = fields.closes_connection(is_http10) || framing == Framing::UntilClose;
        return Ok(Some(ResponseHead { status, headers: fields.headers, framing, close }));
    }
}

fn head_length(
    parsed: Result<httparse::Status<usize>, httparse::Error>,
    input: &BytesMut,
) -> Result<Option<usize>, ParseError> {
    match parsed {
        Ok(httparse::Status::Complete(length)) if length <= HEAD_BYTES_MAX => Ok(Some(length)),
        Ok(httparse::Status::Partial) if input.len() < HEAD_BYTES_MAX => Ok(None),
        Ok(_) | Err(httparse::Error::TooManyHeaders) => Err(ParseError::TooLarge),
        Err(_) => Err(ParseError::Malformed),
    }
}

/// All headers, and the parsed values of those that control framing and connection reuse.
#[derive(Default)]
struct Fields {
    headers: Vec<(String, String)>,
    length: Option<u64>,
    chunked: bool,
    close: bool,
    keep_alive: bool,
    expects_continue: bool,
}

impl Fields {
    /// An HTTP/1.0 connection stays open only on request.
    fn closes_connection(&self, is_http10: bool) -> bool {
        self.close || (is_http10 && !self.keep_alive)
    }

    /// Returns the path of a request target. The host of an absolute URL overrides the `Host` header (RFC 9112, section
    /// 3.2.2).
    fn take_authority<'a>(&mut self, target: &'a str) -> &'a str {
        if target.starts_with('/') {
            return target;
        }
        let Some((_, rest)) = target.split_once("://") else { return target };

        let (authority, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
        for (_, value) in self.headers.iter_mut().filter(|(name, _)| name.eq_ignore_ascii_case("host")) {
            authority.rsplit('@').next().unwrap_or_default().clone_into(value);
        }
        path
    }

    fn read(headers: &[httparse::Header<'_>]) -> Result<Fields, ParseError> {
        let mut fields = Fields::default();
        for header in headers {
            let value = String::from_utf8_lossy(header.value).into_owned();
            let is = |name: &str| header.name.eq_ignore_ascii_case(name);
            if is("content-length") {
                let length = decimal(&value).ok_or(ParseError::Malformed)?;
                if fields.length.replace(length).is_some_and(|before| before != length) {
                    return Err(ParseError::Malformed);
                }
            } else if is("transfer-encoding") {
                if fields.chunked || !value.eq_ignore_ascii_case("chunked") {
                    return Err(ParseError::Unsupported);
                }
                fields.chunked = true;
            } else if is("connection") {
                let has = |token: &str| value.split(',').any(|part| part.trim().eq_ignore_ascii_case(token));
                fields.close |= has("close");
                fields.keep_alive |= has("keep-alive");
            } else if is("expect") {
                fields.expects_continue = value.eq_ignore_ascii_case("100-continue");
            }
            fields.headers.push((header.name.to_owned(), value));
        }

        if fields.chunked && fields.length.is_some() {
            return Err(ParseError::Malformed);
        }
        Ok(fields)
    }
}

fn decimal(text: &str) -> Option<u64> {
    // `parse` alone would accept a plus sign.
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if digits { text.parse().ok() } else { None }
}

/// Writes a request head. Each element of `headers` consists of complete lines, including their CRLF.
pub fn put_request(
    out: &mut BytesMut,
    method: &str,
    path: &str,
    authority: &str,
    headers: &[&str],
    framing: Framing,
) {
    let _ =
        write!(out, "{method} {path} HTTP/1.1\r\nHost: {authority}\r\nUser-Agent: Go-http-client/1.1\r\n");
    for lines in headers {
        out.extend_from_slice(lines.as_bytes());
    }

    match framing {
        Framing::Length(0) if method == "GET" => {}
        Framing::Length(length) => {
            let _ = write!(out, "Content-Length: {length}\r\n");
        }
        Framing::Chunked => out.extend_from_slice(b"Transfer-Encoding: chunked\r\n"),
        Framing::UntilClose => unreachable!("requests have an end of their own"),
    }
    out.extend_from_slice(b"\r\n");
}

/// Writes a whole response.
pub fn put_response(out: &mut BytesMut, response: &HttpResponse, mode: ResponseMode) {
    let length = Framing::Length(response.body.len() as u64);
    put_response_head(out, response.status, &response.headers, mode, length);
    if !is_bodiless(response.status) && !mode.head_only {
        out.extend_from_slice(&response.body);
    }
}

/// Writes a response head with the header that declares `framing`. [`Framing::UntilClose`] needs no header.
pub fn put_response_head(
    out: &mut BytesMut,
    status: u16,
    headers: &[(&'static str, String)],
    mode: ResponseMode,
    framing: Framing,
) {
    let version = if mode.is_http10 { "1.0" } else { "1.1" };
    let _ = write!(out, "HTTP/{version} {status} {}\r\n", reason(status));
    for (name, value) in headers {
        out.extend_from_slice(name.as_bytes());
        out.extend_from_slice(b": ");
        // A line break in a value would begin another header.
        out.extend(value.bytes().filter(|byte| !matches!(byte, b'\r' | b'\n')));
        out.extend_from_slice(b"\r\n");
    }

    if mode.close || mode.is_http10 {
        let value = if mode.close { "close" } else { "keep-alive" };
        let _ = write!(out, "Connection: {value}\r\n");
    }

    match framing {
        Framing::Length(length) if !is_bodiless(status) => {
            let _ = write!(out, "Content-Length: {length}\r\n");
        }
        Framing::Chunked => out.extend_from_slice(b"Transfer-Encoding: chunked\r\n"),
        Framing::Length(_) | Framing::UntilClose => {}
    }
    out.extend_from_slice(b"\r\n");
}

fn is_bodiless(status: u16) -> bool {
    matches!(status, 204 | 304)
}

/// Returns a response whose body is the status code and reason phrase, for requests that cannot be parsed.
pub fn status_response(status: u16) -> HttpResponse {
    plain(status, "text/plain; charset=utf-8", format!("{status} {}\n", reason(status)))
}

/// Returns the reason phrase of a status, or an empty string for a status that this project never sends.
pub fn reason(status: u16) -> &'static str {
    match status {
        101 => "Switching Protocols",
        200 => "OK",
        201 => "Created",
        204 => "No Content",
        301 => "Moved Permanently",
        302 => "Found",
        304 => "Not Modified",
        307 => "Temporary Redirect",
        308 => "Permanent Redirect",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        408 => "Request Timeout",
        409 => "Conflict",
        410 => "Gone",
        412 => "Precondition Failed",
        413 => "Request Entity Too Large",
        415 => "Unsupported Media Type",
        421 => "Misdirected Request",
        422 => "Unprocessable Entity",
        429 => "Too Many Requests",
        431 => "Request Header Fields Too Large",
        499 => "Client Closed Request",
        500 => "Internal Server Error",
        501 => "Not Implemented",
        502 => "Bad Gateway",
        503 => "Service Unavailable",
        504 => "Gateway Timeout",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a head both at once and byte by byte. Checks that the results agree and that only the head is consumed.
    fn request(text: &str) -> Result<Option<RequestHead>, ParseError> {
        let mut whole = BytesMut::from(format!("{text}rest").as_bytes());
        let at_once = request_head(&mut whole);
        let mut cut = BytesMut::new();
        let mut last = Ok(None);
        for byte in text.bytes() {
            cut.extend_from_slice(&[byte]);
            last = request_head(&mut cut);
            if !matches!(last, Ok(None)) {
                break;
            }
        }
        assert_eq!(at_once, last, "{text:?}");
        if matches!(at_once, Ok(Some(_))) {
            assert_eq!((&whole[..], cut.len()), (&b"rest"[..], 0));
        }
        at_once
    }

    #[test]
    fn requests() {
        let head = request(
            "POST /raft?x=1 HTTP/1.1\r\nHost: a\r\nX-Raft-To: 1\r\ncontent-length: 5\r\nConnection: a, close\r\n\r\n",
        );
        let head = head.unwrap().unwrap();
        assert_eq!((head.method.as_str(), head.path.as_str(), head.query.as_str()), ("POST", "/raft", "x=1"));
        assert_eq!((head.framing, head.response_mode.close), (Framing::Length(5), true));
        assert_eq!((head.header("x-raft-to"), head.header("absent")), (Some("1"), None));
        let chunked = request("PUT / HTTP/1.1\r\nTransfer-Encoding: Chunked\r\nExpect: 100-continue\r\n\r\n");
        let chunked = chunked.unwrap().unwrap();
        assert_eq!(
            (chunked.framing, chunked.response_mode.close, chunked.expects_continue),
            (Framing::Chunked, false, true)
        );
        let manner = |text| request(text).unwrap().unwrap().response_mode;
        assert_eq!(
            manner("HEAD / HTTP/1.0\r\n\r\n"),
            ResponseMode { head_only: true, close: true, is_http10: true }
        );
        let kept = manner("GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n");
        assert_eq!(kept, ResponseMode { head_only: false, close: false, is_http10: true });
    }

    #[test]
    fn hostile_requests_are_refused() {
        for (text, expected) in [
            ("GET /\r\n\r\n", ParseError::Malformed),
            (
                "GET / HTTP/1.1\r\nTransfer-Encoding: chunked\r\nContent-Length: 1\r\n\r\n",
                ParseError::Malformed,
            ),
            ("GET / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n", ParseError::Malformed),
            ("GET / HTTP/1.1\r\nContent-Length: +1\r\n\r\n", ParseError::Malformed),
            ("GET / HTTP/1.1\r\nContent-Length: 99999999999999999999\r\n\r\n", ParseError::Malformed),
            ("GET / HTTP/1.1\r\nTransfer-Encoding: gzip\r\n\r\n", ParseError::Unsupported),
            ("GET / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n", ParseError::Unsupported),
        ] {
            assert_eq!(request(text), Err(expected), "{text:?}");
        }
        let mut endless = BytesMut::from(format!("GET /{}", "a".repeat(HEAD_BYTES_MAX)).as_bytes());
        assert_eq!(request_head(&mut endless), Err(ParseError::TooLarge));
        let many = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(HEADERS_MAX + 1));
        assert_eq!(request_head(&mut BytesMut::from(many.as_bytes())), Err(ParseError::TooLarge));
    }

    #[test]
    fn responses() {
        for (text, status, framing, close) in [
            ("HTTP/1.1 204 No Content\r\nContent-Length: 9\r\n\r\n", 204, Framing::Length(0), false),
            ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", 200, Framing::Chunked, false),
            ("HTTP/1.1 200 OK\r\n\r\n", 200, Framing::UntilClose, true),
            ("HTTP/1.0 412 P\r\nContent-Length: 2\r\n\r\n", 412, Framing::Length(2), true),
            (
                "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 500 E\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
                500,
                Framing::Length(0),
                true,
            ),
        ] {
            let head = response_head(&mut BytesMut::from(text)).unwrap().unwrap();
            assert_eq!((head.status, head.framing, head.close), (status, framing, close), "{text:?}");
        }
        assert_eq!(response_head(&mut BytesMut::from("HTTP/1.1 20")), Ok(None));
        assert_eq!(response_head(&mut BytesMut::from("SSH-2.0\r\n")), Err(ParseError::Malformed));
    }

    #[test]
    fn heads_are_written() {
        let mut out = BytesMut::new();
        put_request(&mut out, "POST", "/raft", "a:1", &["X-A: 1\r\n"], Framing::Length(3));
        let expected = "POST /raft HTTP/1.1\r\nHost: a:1\r\nUser-Agent: Go-http-client/1.1\r\nX-A: 1\r\nContent-Length: 3\r\n\r\n";
        assert_eq!(out, expected.as_bytes());
        let mut out = BytesMut::new();
        let response =
            HttpResponse { status: 412, headers: vec![("X-A", "b\r\nc".into())], body: Bytes::from("no\n") };
        put_response(&mut out, &response, ResponseMode::default().with_close());
        let expected = "HTTP/1.1 412 Precondition Failed\r\nX-A: bc\r\nConnection: close\r\nContent-Length: 3\r\n\r\nno\n";
        assert_eq!(out, expected.as_bytes());
    }

    #[test]
    fn an_absolute_url_overrides_the_host_header() {
        for (target, host, path) in
            [("http://u@b:1/x?y", "b:1", "/x"), ("https://b?/", "b", "/"), ("/x://b", "a", "/x://b")]
        {
            let head = request(&format!("GET {target} HTTP/1.1\r\nHost: a\r\n\r\n")).unwrap().unwrap();
            assert_eq!((head.header("host"), head.path.as_str()), (Some(host), path));
        }
    }
}
