//! Keeps a call with a huge token from ending the connection that other calls share.
//!
//! The token is the only header whose size a proxy's client chooses. HTTP/2 compresses headers with a state for the whole
//! connection, so a server that gives up on a header block must close that connection.

use h2::Reason;
use tonic::Code;

use crate::error::Error;

/// Limit on a token in bytes, both before and after its compression. A member allows 256 KiB for all headers, and Go etcd more.
const BYTES_MAX: usize = 252 << 10;
/// No server or balancer is expected to refuse a token of up to this many bytes. A JWT has about 1,000.
const ORDINARY_BYTES_MAX: usize = 4 << 10;

/// Refuses a token that a member could not receive.
pub(crate) fn check(token: &[u8]) -> Result<(), Error> {
    if token.len() <= ORDINARY_BYTES_MAX {
        return Ok(());
    }

    // h2 always uses HPACK's Huffman code. That has at most 8 bits for the characters of real tokens, and 30 for others.
    let bytes_of = |byte: &u8| if byte.is_ascii_alphanumeric() || b"-_.=".contains(byte) { 1 } else { 4 };
    match token.iter().map(bytes_of).sum::<usize>() {
        ..=BYTES_MAX => Ok(()),
        bytes => Err(too_large(&format!("{bytes} vs. {BYTES_MAX}"))),
    }
}

/// Refuses to repeat a call whose token may be the reason for a GOAWAY, as at a balancer with a lower limit.
pub(crate) fn check_after_goaway(token: &[u8], reason: Reason) -> Result<(), Error> {
    match token.len() {
        ..=ORDINARY_BYTES_MAX => Ok(()),
        bytes => {
            Err(too_large(&format!("{bytes} bytes; the server has closed the connection with {reason:?}")))
        }
    }
}

/// Neither this client nor clientv3 repeats a call after this code.
fn too_large(detail: &str) -> Error {
    Error::Status {
        code: Code::ResourceExhausted,
        message: format!("auth token is too large to send ({detail})"),
    }
}
