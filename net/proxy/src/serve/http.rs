//! Builds plain HTTP responses in the format of Go's `net/http`.

use super::Response;
use bytes::Bytes;
use http::{
    StatusCode,
    header::{CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS},
};
use http_body_util::Full;
use tonic::body::Body;

pub const TEXT: &str = "text/plain; charset=utf-8";

pub fn respond(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let response = http::Response::builder().status(status).header(CONTENT_TYPE, content_type);
    response.body(Body::new(Full::new(body.into()))).expect("constant headers are valid")
}

/// Builds an error response, as Go's `http.Error` does.
pub fn error(status: StatusCode, text: &str) -> Response {
    let mut response = respond(status, TEXT, format!("{text}\n"));
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
