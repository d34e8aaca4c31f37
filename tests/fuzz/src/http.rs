//! Bytes on connections: HTTP/2, HTTP/1.1, streams between members, certificates. Whatever comes in pieces must mean the
//! same as the whole.

use crate::{head, parts};
use bytes::BytesMut;
use link::http1::{Body, request_head, response_head};
use rpc::fuzz::{Beside, Service};
use std::{fmt::Write, net::Ipv4Addr};
use tls::{Origin, Subject};

/// One client's connection, after the preface.
pub(crate) fn http2(input: &[u8]) {
    let (how, input) = head(input);
    let beside = [Beside::Nothing, Beside::Others, Beside::Everything][how % 3];
    let pieces: Vec<&[u8]> = input.chunks(1 + how).collect();
    match how % 4 {
        0 => drop(rpc::fuzz::run(&[input], Service::Answers, beside)),
        1 => drop(rpc::fuzz::run(&pieces, Service::Fails, beside)),
        _ => {
            let whole = rpc::fuzz::run(&[input], Service::Silent, beside);
            assert_eq!(whole, rpc::fuzz::run(&pieces, Service::Silent, beside));
        }
    }
}

pub(crate) fn hpack(input: &[u8]) {
    rpc::fuzz::header_blocks(parts(input));
}

/// The clients' side.
pub(crate) fn http1(input: &[u8]) {
    let (how, input) = head(input);
    let pieces: Vec<&[u8]> = input.chunks(1 + how).collect();
    // Whether a client is told to go on depends on what he has sent already; what he asks for must not.
    assert_eq!(rpc::fuzz::http1(&[input]).0, rpc::fuzz::http1(&pieces).0);
}

/// The members' side: requests and responses.
pub(crate) fn links(input: &[u8]) {
    let (how, input) = head(input);
    let requests = how % 2 == 0;
    assert_eq!(messages(requests, [input]), messages(requests, input.chunks(1 + how)));
}

/// Heads and bodies in turn, and why it ended.
fn messages<'a>(requests: bool, pieces: impl IntoIterator<Item = &'a [u8]>) -> String {
    let (mut input, mut out, mut read) = (BytesMut::new(), BytesMut::new(), String::new());
    let mut body: Option<Body> = None;
    for piece in pieces {
        input.extend_from_slice(piece);
        loop {
            if let Some(under_way) = &mut body {
                if let Err(broken) = under_way.advance(&mut input, &mut out) {
                    return format!("{read}{broken:?}");
                }
                if !under_way.is_done() {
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
                Err(broken) => return format!("{read}{broken:?}"),
            }
        }
    }
    read
}

/// What another member streams. The message in front of a snapshot is read like one of a stream.
pub(crate) fn streams(input: &[u8]) {
    let (how, input) = head(input);
    let appends = how % 2 == 0;
    assert_eq!(peer::fuzz::stream(appends, [input]), peer::fuzz::stream(appends, input.chunks(1 + how)));
}

/// What somebody shows in his handshake.
pub(crate) fn certificates(input: &[u8]) {
    let certificate = input.into();
    let origin = Origin::of(&certificate, Ipv4Addr::LOCALHOST.into());
    assert!(Subject::of(&certificate).is_some() || matches!(origin, Origin::Wrong(..)));
}
