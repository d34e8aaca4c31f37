//! HTTP requests and responses, with constructors that match the responses of Go's HTTP server.
//!
//! Response headers are sorted by name. The transport adds `Content-Length` and `Connection`.

use bytes::Bytes;
use serde::Serialize;

#[derive(Clone, Debug)]
pub struct HttpRequest {
    pub method: String,
    pub path: String,
    /// The query string without the question mark; empty if there is none.
    pub query: String,
    pub headers: Vec<(String, Bytes)>,
    pub body: Bytes,
}

/// How much of an HTTP request's body is in [`HttpRequest::body`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyState {
    Whole,
    /// The rest of the body follows in [`crate::Event::HttpBody`] events.
    Open,
    /// The body had this many bytes, which is too large, so it was discarded. It was still read to its end, because
    /// many clients read no response until they have sent the whole request.
    Dropped(usize),
}

#[derive(Clone, Debug, Default)]
pub struct HttpResponse {
    pub status: u16,
    pub headers: Vec<(&'static str, String)>,
    pub body: Bytes,
}

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";
pub const NO_SNIFF: (&str, &str) = ("X-Content-Type-Options", "nosniff");

pub fn plain(status: u16, content_type: &str, body: String) -> HttpResponse {
    HttpResponse { status, headers: vec![("Content-Type", content_type.to_string())], body: body.into() }
}

/// A plain-text 200 response. Its content type is the one that Go detects when a handler sets no content type.
pub fn sniffed_text(body: String) -> HttpResponse {
    plain(200, TEXT, body)
}

/// A plain-text response that forbids content sniffing.
pub fn declared_text(status: u16, body: String) -> HttpResponse {
    let (name, value) = NO_SNIFF;
    with_headers(plain(status, TEXT, body), vec![(name, value.to_string())])
}

/// An error response as Go's `http.Error` writes it: the message and a newline.
pub fn text_error(status: u16, message: &str) -> HttpResponse {
    declared_text(status, format!("{message}\n"))
}

pub fn not_found() -> HttpResponse {
    text_error(404, "404 page not found")
}

pub fn method_not_allowed(allowed: &str) -> HttpResponse {
    with_headers(text_error(405, "Method Not Allowed"), vec![("Allow", allowed.to_string())])
}

pub fn json(value: &impl Serialize) -> HttpResponse {
    plain(200, JSON, json_text(value))
}

/// Serializes to JSON as Go does, with `<`, `>`, `&`, U+2028 and U+2029 escaped.
pub fn json_text(value: &impl Serialize) -> String {
    notation::json::escape_html(&serde_json::to_string(value).expect("plain structures are JSON"))
}

/// Redirects to `clean`, the normalized form of the request's path, and keeps the query.
pub fn redirect(request: &HttpRequest, clean: &str) -> HttpResponse {
    let query = if request.query.is_empty() { String::new() } else { format!("?{}", request.query) };
    let location = format!("{clean}{query}");

    let mut headers = vec![("Location", location.clone())];
    if matches!(request.method.as_str(), "GET" | "HEAD") {
        headers.push(("Content-Type", "text/html; charset=utf-8".to_string()));
    }

    let mut body = String::new();
    if request.method == "GET" {
        let shown = location.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let shown = shown.replace('"', "&#34;").replace('\'', "&#39;");
        body = format!("<a href=\"{shown}\">Temporary Redirect</a>.\n\n");
    }

    with_headers(HttpResponse { status: 307, headers: Vec::new(), body: body.into() }, headers)
}

/// Adds headers to the response and sorts all of them by name.
pub fn with_headers(mut response: HttpResponse, added: Vec<(&'static str, String)>) -> HttpResponse {
    response.headers.extend(added);
    response.headers.sort_by_key(|(name, _)| *name);
    response
}
