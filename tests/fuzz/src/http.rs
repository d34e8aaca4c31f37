//! Fuzzes the wire parsers: HTTP/2, HTTP/1.1, peer streams and certificates. Input that arrives in chunks must give the
//! same result as input that arrives at once.

use crate::{parts, split_mode};
use bytes::BytesMut;
use link::http1::{Body, request_head, response_head};
use rpc::fuzz::{PlainHttp, Service};
use std::{fmt::Write, net::Ipv4Addr};
use tls::{Origin, Subject};

/// Fuzzes the HTTP/2 server. The first byte selects the mode and the chunk size; the rest is what a client sends after
/// the connection preface.
pub(crate) fn http2(input: &[u8]) {
    let (mode, input) = split_mode(input);
    let beside = [PlainHttp::Never, PlainHttp::ByContentType, PlainHttp::Always][mode % 3];
    let chunks: Vec<&[u8]> = input.chunks(1 + mode).collect();
    match mode % 4 {
        0 => drop(rpc::fuzz::run(&[input], Service::Responds, beside)),
        1 => drop(rpc::fuzz::run(&chunks, Service::Fails, beside)),
        _ => {
            let whole = rpc::fuzz::run(&[input], Service::Silent, beside);
            assert_eq!(whole, rpc::fuzz::run(&chunks, Service::Silent, beside));
        }
    }
}

pub(crate) fn hpack(input: &[u8]) {
    rpc::fuzz::header_blocks(parts(input));
}

/// Fuzzes the HTTP/1.1 parser of the client port.
pub(crate) fn http1(input: &[u8]) {
    let (mode, input) = split_mode(input);
    let chunks: Vec<&[u8]> = input.chunks(1 + mode).collect();
    // Compare only the requests: whether `100 Continue` is sent depends on how much of the body has arrived.
    assert_eq!(rpc::fuzz::http1(&[input]).0, rpc::fuzz::http1(&chunks).0);
}

/// Fuzzes the HTTP/1.1 request and response parsers for peer connections.
pub(crate) fn links(input: &[u8]) {
    let (mode, input) = split_mode(input);
    let requests = mode % 2 == 0;
    assert_eq!(messages(requests, [input]), messages(requests, input.chunks(1 + mode)));
}

/// Returns the parsed heads and bodies as text, followed by the error, if any.
fn messages<'a>(requests: bool, chunks: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut input = BytesMut::new();
    let mut out = BytesMut::new();
    let mut read = String::new();
    let mut body: Option<Body> = None;
    for chunk in chunks {
        input.extend_from_slice(chunk);
        loop {
            if let Some(current) = &mut body {
                if let Err(error) = current.advance(&mut input, &mut out) {
                    return format!("{read}{error:?}");
                }
                if !current.is_done() {
                    break;
                }
                let _ = writeln!(read, "{:?}", out.split());
                body = None;
            }
            let head =
                match requests {
                    true => request_head(&mut input)
                        .map(|head| head.map(|head| (head.framing, format!("{head:?}")))),
                    false => response_head(&mut input)
                        .map(|head| head.map(|head| (head.framing, format!("{head:?}")))),
                };
            match head {
                Ok(None) => break,
                Ok(Some((framing, text))) => {
                    let _ = writeln!(read, "{text}");
                    body = Some(Body::new(framing));
                }
                Err(error) => return format!("{read}{error:?}"),
            }
        }
    }
    read
}

/// Fuzzes the decoders of peer streams. The message that precedes a snapshot is decoded in the same way.
pub(crate) fn streams(input: &[u8]) {
    let (mode, input) = split_mode(input);
    let appends = mode % 2 == 0;
    assert_eq!(peer::fuzz::stream(appends, [input]), peer::fuzz::stream(appends, input.chunks(1 + mode)));
}

/// Fuzzes certificate parsing. The input is a certificate in DER, as received in a handshake.
pub(crate) fn certificates(input: &[u8]) {
    let certificate = input.into();
    let origin = Origin::of(&certificate, Ipv4Addr::LOCALHOST.into());
    assert!(Subject::of(&certificate).is_some() || matches!(origin, Origin::Mismatch(..)));
}
