//! Derives a call's metadata and timeout from the HTTP request headers.

use bytes::Bytes;
use call::{HttpRequest, Metadata, Status, code};
use notation::split_grpc_timeout;
use std::time::Duration;

/// Standard HTTP headers, which become metadata with the prefix `grpcgateway-`.
const STANDARD: [&str; 24] = [
    "accept",
    "accept-charset",
    "accept-language",
    "accept-ranges",
    "authorization",
    "cache-control",
    "content-type",
    "cookie",
    "date",
    "expect",
    "from",
    "host",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-schedule-tag-match",
    "if-unmodified-since",
    "max-forwards",
    "origin",
    "pragma",
    "referer",
    "user-agent",
    "via",
    "warning",
];

/// The value of the first header with this name, ignoring case.
pub(crate) fn header<'a>(request: &'a HttpRequest, name: &str) -> Option<&'a Bytes> {
    request.headers.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

/// Whether the header's value, in lower case, contains `word`.
pub(crate) fn header_contains(request: &HttpRequest, name: &str, word: &str) -> bool {
    header(request, name)
        .is_some_and(|value| String::from_utf8_lossy(value).to_ascii_lowercase().contains(word))
}

pub(crate) fn metadata(request: &HttpRequest) -> Result<Metadata, Status> {
    let mut headers = Vec::new();
    for (name, value) in &request.headers {
        let name = name.to_ascii_lowercase();
        if name == "authorization" {
            headers.push((Bytes::from_static(b"authorization"), value.clone()));
        }

        let name = match name.strip_prefix("grpc-metadata-") {
            Some(own) => own.to_owned(),
            None if STANDARD.contains(&name.as_str()) => format!("grpcgateway-{name}"),
            None => continue,
        };
        if value.iter().all(|byte| matches!(byte, b' '..=b'~')) {
            headers.push((name.into(), value.clone()));
        }
    }

    let timeout = match header(request, "grpc-timeout") {
        Some(text) if !text.is_empty() => timeout(&String::from_utf8_lossy(text))?,
        _ => None,
    };
    Ok(Metadata { headers: headers.into(), timeout, ..Metadata::default() })
}

/// Parses an integer and a unit. Zero means no timeout.
fn timeout(text: &str) -> Result<Option<Duration>, Status> {
    let invalid =
        || Status { code: code::INVALID_ARGUMENT, message: format!("invalid grpc-timeout: {text}") };
    let (number, unit) = split_grpc_timeout(text.as_bytes()).ok_or_else(invalid)?;
    let number: i64 = String::from_utf8_lossy(number).parse().map_err(|_| invalid())?;

    let Ok(number) = u32::try_from(number) else {
        // A huge value counts as no timeout; a negative one has already expired.
        return match number {
            0.. => Ok(None),
            _ => Err(deadline_exceeded()),
        };
    };
    Ok((number > 0).then(|| unit * number))
}

pub fn deadline_exceeded() -> Status {
    Status { code: code::DEADLINE_EXCEEDED, message: "context deadline exceeded".into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(headers: &[(&str, &'static str)]) -> HttpRequest {
        HttpRequest {
            method: "POST".into(),
            path: "/".into(),
            query: String::new(),
            headers: headers.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
            body: Bytes::new(),
        }
    }

    #[test]
    fn headers_become_metadata() {
        let request = request(&[
            ("Authorization", "t"),
            ("Accept", "*/*"),
            ("Grpc-Metadata-HasLeader", "true"),
            ("X-Other", "1"),
            ("Grpc-Metadata-Odd", "\u{e4}"),
        ]);
        let metadata = metadata(&request).unwrap();
        let names: Vec<_> = metadata.headers.iter().map(|(name, _)| &name[..]).collect();
        let expected: [&[u8]; 4] =
            [b"authorization", b"grpcgateway-authorization", b"grpcgateway-accept", b"hasleader"];
        assert_eq!(names, expected);
    }

    #[test]
    fn timeouts() {
        let timeout = |text| metadata(&request(&[("Grpc-Timeout", text)])).map(|metadata| metadata.timeout);
        assert_eq!(timeout("5S"), Ok(Some(Duration::from_secs(5))));
        assert_eq!(timeout("0m"), Ok(None));
        assert_eq!(timeout("9999999999H"), Ok(None));
        assert_eq!(timeout("-1S").unwrap_err().code, code::DEADLINE_EXCEEDED);
        for text in ["5", "S", "5x", "xS", "\u{e4}"] {
            assert_eq!(timeout(text).unwrap_err().message, format!("invalid grpc-timeout: {text}"));
        }
    }
}
