//! Encodes response header blocks. The blocks use only static indices and literals without indexing (RFC 7541, 6.2.2).
//! Because no block depends on the dynamic table, the common blocks can be constants.

use crate::{HttpResponse, Status};

/// `:status: 200`, `content-type: application/grpc`.
pub(super) const RESPONSE_HEADERS: &[u8] = b"\x88\x0f\x10\x10application/grpc";
/// `grpc-status: 0` and an empty `grpc-message`. Erlang's eetcd knows a success only by both.
pub(super) const OK: &[u8] = b"\x00\x0bgrpc-status\x010\x00\x0cgrpc-message\x00";
/// `grpc-status: 0`.
pub(super) const OK_WITHOUT_MESSAGE: &[u8] = b"\x00\x0bgrpc-status\x010";

const STATUS_200: u8 = 0x88;
/// The first byte of a `:status` field, encoded as a literal without indexing whose name is in the static table.
const STATUS_NAME: u8 = 0x08;
/// Like [`STATUS_NAME`], for `content-type`. Its index, 31, overflows the 4-bit prefix into a second byte.
const CONTENT_TYPE_NAME: [u8; 2] = [0x0f, 31 - 15];
/// The first byte of a literal without indexing whose name follows as a string.
const NEW_NAME: u8 = 0;

/// The headers of a gRPC response. `subtype` is the request's content type after `application/grpc+`.
pub(super) fn response_headers(subtype: &[u8], gzip: bool) -> Vec<u8> {
    let mut block = Vec::with_capacity(64);
    put_http(&mut block, 200, subtype);
    if gzip {
        put_field(&mut block, b"grpc-encoding", b"gzip");
    }
    block
}

/// The headers of a plain HTTP response.
pub(super) fn web(response: &HttpResponse) -> Vec<u8> {
    let mut block = Vec::with_capacity(64);
    put_http_status(&mut block, response.status);
    for (name, value) in &response.headers {
        let value: Vec<u8> = value.bytes().filter(|byte| !matches!(byte, b'\r' | b'\n')).collect();
        put_field(&mut block, name.to_ascii_lowercase().as_bytes(), &value);
    }
    block
}

/// The trailers of a response whose headers have been sent.
pub(super) fn trailers(status: &Status) -> Vec<u8> {
    let mut block = Vec::with_capacity(40 + status.message.len());
    put_status(&mut block, status);
    block
}

/// A trailers-only response: headers and status in one block.
pub(super) fn trailers_only(http_status: u16, subtype: &[u8], status: &Status) -> Vec<u8> {
    let mut block = Vec::with_capacity(80 + status.message.len());
    put_http(&mut block, http_status, subtype);
    put_status(&mut block, status);
    block
}

fn put_http(block: &mut Vec<u8>, status: u16, subtype: &[u8]) {
    put_http_status(block, status);
    block.extend_from_slice(&CONTENT_TYPE_NAME);
    if subtype.is_empty() {
        put_string(block, b"application/grpc");
    } else {
        put_string(block, &[b"application/grpc+", subtype].concat());
    }
}

fn put_http_status(block: &mut Vec<u8>, status: u16) {
    if status == 200 {
        block.push(STATUS_200);
    } else {
        block.push(STATUS_NAME);
        put_string(block, status.to_string().as_bytes());
    }
}

fn put_status(block: &mut Vec<u8>, status: &Status) {
    put_field(block, b"grpc-status", status.code.to_string().as_bytes());
    put_field(block, b"grpc-message", &notation::grpc_message(&status.message));
}

pub(super) fn put_field(block: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    block.push(NEW_NAME);
    put_string(block, name);
    put_string(block, value);
}

/// A string literal, not Huffman coded: its length as an integer with a prefix of seven bits, then its bytes.
fn put_string(block: &mut Vec<u8>, text: &[u8]) {
    if text.len() < 0x7f {
        block.push(text.len() as u8);
    } else {
        block.push(0x7f);
        let mut rest = text.len() - 0x7f;
        while rest >= 0x80 {
            block.push(rest as u8 & 0x7f | 0x80);
            rest >>= 7;
        }
        block.push(rest as u8);
    }

    block.extend_from_slice(text);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_constants_are_what_the_encoder_makes() {
        assert_eq!(response_headers(b"", false), RESPONSE_HEADERS);
        assert_eq!(trailers(&Status { code: 0, message: String::new() }), OK);
        assert!(OK.starts_with(OK_WITHOUT_MESSAGE));
    }

    #[test]
    fn long_strings_have_long_lengths() {
        let mut block = Vec::new();
        put_string(&mut block, &[b'x'; 300]);
        assert_eq!(block[..3], [0x7f, 0xad, 0x01]);
        assert_eq!(block.len(), 303);
    }
}
