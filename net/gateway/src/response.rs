//! Builds the gateway's HTTP responses from gRPC messages and statuses.

use crate::json::{Escape, print, put_text};
use crate::schema::MessageDescriptor;
use call::{HttpResponse, Status, code};

const JSON: (&str, &str) = ("Content-Type", "application/json");
/// The gRPC server's only response header, as Go's gateway forwards it.
const METADATA: (&str, &str) = ("Grpc-Metadata-Content-Type", "application/grpc");

/// The response to a unary call.
pub(crate) fn reply(message: &MessageDescriptor, bytes: &[u8]) -> HttpResponse {
    let mut body = Vec::with_capacity(bytes.len() / 2 * 3);
    print(message, bytes, Escape::Needed, &mut body);
    response(200, &[JSON, METADATA], body)
}

/// The head of a streaming response, with its first chunk unless that is empty.
pub(crate) fn opening(line: Vec<u8>) -> HttpResponse {
    response(200, &[JSON, METADATA], line)
}

/// The head of a stream that has ended without a message.
pub(crate) fn empty_opening() -> HttpResponse {
    response(200, &[], Vec::new())
}

/// The response to a failed call or a rejected request.
pub(crate) fn failure(status: &Status) -> HttpResponse {
    let mut failure = response(http_status(status.code), &[JSON], status_text(status, Escape::Needed));
    if status.code == code::UNAUTHENTICATED {
        failure.headers.push(("WWW-Authenticate", status.message.clone()));
    }
    failure
}

/// The response to a stream that failed before its first message.
pub(crate) fn failed_opening(status: &Status) -> HttpResponse {
    response(http_status(status.code), &[JSON], failure_line(status))
}

/// The last line of a stream that failed.
pub(crate) fn failure_line(status: &Status) -> Vec<u8> {
    let mut line = b"{\"error\":".to_vec();
    line.extend_from_slice(&status_text(status, Escape::Html));
    line.extend_from_slice(b"}\n");
    line
}

fn status_text(status: &Status, escape: Escape) -> Vec<u8> {
    let mut text = format!("{{\"code\":{}", status.code).into_bytes();
    if !status.message.is_empty() {
        text.extend_from_slice(b",\"message\":");
        put_text(&status.message, escape, &mut text);
    }
    text.push(b'}');
    text
}

fn response(status: u16, headers: &[(&'static str, &str)], body: Vec<u8>) -> HttpResponse {
    let headers = headers.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
    HttpResponse { status, headers, body: body.into() }
}

fn http_status(code: u8) -> u16 {
    match code {
        code::OK => 200,
        code::CANCELLED => 499,
        code::INVALID_ARGUMENT | code::FAILED_PRECONDITION | code::OUT_OF_RANGE => 400,
        code::DEADLINE_EXCEEDED => 504,
        code::NOT_FOUND => 404,
        code::ALREADY_EXISTS | code::ABORTED => 409,
        code::PERMISSION_DENIED => 403,
        code::RESOURCE_EXHAUSTED => 429,
        code::UNIMPLEMENTED => 501,
        code::UNAVAILABLE => 503,
        code::UNAUTHENTICATED => 401,
        _ => 500,
    }
}
