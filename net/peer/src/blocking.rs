//! A blocking HTTP client for bootstrap requests and snapshot threads. Every socket operation has a deadline.

use crate::{Dialer, LookupError, ReceivedResponse, endpoint::Endpoint};
use bytes::BytesMut;
use link::{Address, Blocking, http1::response_head};
use std::{
    io::{self, Read},
    time::{Duration, Instant},
};

/// Size of one socket read, in bytes.
const READ_BYTES: usize = 64 << 10;

/// Resolves the host and connects to the first address that accepts, with TLS if the URL's scheme requires it. Also returns
/// the deadline, which is `timeout` after the end of the lookup.
///
/// # Errors
/// The DNS lookup failed, no address accepted the connection, or the TLS handshake failed. The error is worded as in
/// Go.
pub(crate) fn connect(
    endpoint: &Endpoint,
    dialer: &Dialer,
    timeout: Duration,
) -> Result<(Blocking, Instant), String> {
    let addresses = dialer.addresses(endpoint).map_err(|error| lookup_error(&endpoint.host, &error))?;
    let deadline = Instant::now() + timeout;

    let stream = connect_plain(endpoint, addresses, dialer, deadline)?;
    let stream =
        if endpoint.secure { stream.secure(&dialer.connector, &endpoint.host, deadline)? } else { stream };
    Ok((stream, deadline))
}

/// Connects to the first of an endpoint's addresses that accepts, without TLS.
pub(crate) fn connect_plain(
    endpoint: &Endpoint,
    addresses: Vec<Address>,
    dialer: &Dialer,
    deadline: Instant,
) -> Result<Blocking, String> {
    let mut last_error = lookup_error(&endpoint.host, &LookupError::NoSuchHost);
    for (untried, address) in (1..=addresses.len() as u32).rev().zip(addresses) {
        // Divide the remaining time among the untried addresses, so that an unresponsive address does not use it all.
        let left = deadline.saturating_duration_since(Instant::now()) / untried;
        if left.is_zero() {
            return Err(dial_error(&address, &io::ErrorKind::TimedOut.into()));
        }

        match dialer.connect(&address, left) {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = dial_error(&address, &error),
        }
    }
    Err(last_error)
}

/// Words the error as Go does for a dial.
pub(crate) fn lookup_error(host: &str, error: &LookupError) -> String {
    format!("dial tcp: lookup {host}: {error}")
}

pub(crate) fn dial_error(address: &Address, error: &io::Error) -> String {
    let network = address.network();
    if matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock) {
        return format!("dial {network} {address}: i/o timeout");
    }
    format!("dial {network} {address}: connect: {}", error_text(error))
}

/// Formats an I/O error like Go: with a lower-case first letter and without the ` (os error N)` suffix.
pub(crate) fn error_text(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or(&text);
    let mut chars = text.chars();
    chars.next().map(|first| first.to_lowercase().chain(chars).collect()).unwrap_or_default()
}

/// Reads a complete response.
///
/// # Errors
/// The connection failed, the deadline passed, or the response is malformed or too large.
pub(crate) fn read_response(
    stream: &mut Blocking,
    deadline: Instant,
    body_bytes_max: usize,
) -> Result<ReceivedResponse, String> {
    let mut input = BytesMut::new();
    let head = loop {
        match response_head(&mut input).map_err(|error| error.to_string())? {
            Some(head) => break head,
            None if read_some(stream, &mut input, deadline)? == 0 => return Err("unexpected EOF".into()),
            None => {}
        }
    };

    let mut body = head.body();
    let mut body_bytes = BytesMut::new();
    loop {
        body.advance(&mut input, &mut body_bytes).map_err(|error| error.to_string())?;
        if body_bytes.len() > body_bytes_max {
            return Err("http: response body too large".into());
        }
        if body.is_done() {
            break;
        }

        if read_some(stream, &mut input, deadline)? == 0 {
            if body.ends_with_connection() {
                break;
            }
            return Err("unexpected EOF".into());
        }
    }

    Ok(ReceivedResponse { status: head.status, headers: head.headers, body: body_bytes.freeze() })
}

fn read_some(stream: &mut Blocking, input: &mut BytesMut, deadline: Instant) -> Result<usize, String> {
    let left = deadline.saturating_duration_since(Instant::now());
    if left.is_zero() {
        return Err("i/o timeout".into());
    }
    stream.set_timeout(left).map_err(|error| error_text(&error))?;

    let start = input.len();
    input.resize(start + READ_BYTES, 0);
    let result = loop {
        match stream.read(&mut input[start..]) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => break result,
        }
    };
    input.truncate(start + result.as_ref().copied().unwrap_or(0));

    result.map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => "i/o timeout".to_owned(),
        _ => error_text(&error),
    })
}
