//! Parses and serializes HTTP/1.1 requests and responses, without I/O. The caller limits body sizes and time.

mod body;
pub mod gzip;
mod head;

pub use body::{Body, Framing};
pub use head::{
    RequestHead, ResponseHead, ResponseMode, put_request, put_response, put_response_head, reason,
    request_head, response_head, status_response,
};

use std::fmt;

pub fn find<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
}

/// The reason why an HTTP message cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParseError {
    Malformed,
    /// A head, line or body exceeds its size limit.
    TooLarge,
    /// The transfer coding is not supported.
    Unsupported,
}

impl ParseError {
    /// Returns the response status for a request head that has this error.
    pub fn status(self) -> u16 {
        match self {
            ParseError::Malformed => 400,
            ParseError::TooLarge => 431,
            ParseError::Unsupported => 501,
        }
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ParseError::Malformed => "malformed HTTP",
            ParseError::TooLarge => "HTTP message too large",
            ParseError::Unsupported => "unsupported transfer encoding",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use proptest::{collection::vec, prelude::*};

    /// Generates fragments of requests and responses in random order, mixed with random bytes.
    fn http_like() -> impl Strategy<Value = Vec<u8>> {
        const FRAGMENTS: [&str; 16] = [
            "GET / HTTP/1.1\r\n",
            "POST /raft?x HTTP/1.0\r\n",
            "HTTP/1.1 200 OK\r\n",
            "HTTP/1.1 100 Continue\r\n\r\n",
            "Content-Length: 3\r\n",
            "Content-Length: 18446744073709551615\r\n",
            "Transfer-Encoding: chunked\r\n",
            "Connection: close\r\n",
            "Expect: 100-continue\r\n",
            "\r\n",
            "3\r\nabc\r\n",
            "0\r\n\r\n",
            "fffffffffffffff\r\n",
            "a: b\r\n",
            "\n",
            "abc",
        ];
        let chunk = prop_oneof![
            6 => prop::sample::select(&FRAGMENTS[..]).prop_map(|chunk| chunk.as_bytes().to_vec()),
            1 => vec(any::<u8>(), 1..4),
        ];
        vec(chunk, 0..12).prop_map(|chunks| chunks.concat())
    }

    /// Parses `bytes` in chunks of the given size. Returns the heads and bodies in order, and the error, if any.
    fn read(bytes: &[u8], chunk: usize, requests: bool) -> (Vec<String>, Option<ParseError>) {
        let mut input = BytesMut::new();
        let mut body = None::<Body>;
        let mut read = Vec::new();
        let mut out = BytesMut::new();
        for bytes in bytes.chunks(chunk) {
            input.extend_from_slice(bytes);
            loop {
                if let Some(decoder) = &mut body {
                    if let Err(error) = decoder.advance(&mut input, &mut out) {
                        return (read, Some(error));
                    }
                    if !decoder.is_done() {
                        break;
                    }
                    read.push(format!("{:?}", out.split()));
                    body = None;
                }
                let head = if requests {
                    request_head(&mut input).map(|head| head.map(|head| (format!("{head:?}"), head.framing)))
                } else {
                    response_head(&mut input).map(|head| head.map(|head| (format!("{head:?}"), head.framing)))
                };
                match head {
                    Ok(None) => break,
                    Ok(Some((text, framing))) => {
                        read.push(text);
                        body = Some(Body::new(framing));
                    }
                    Err(error) => return (read, Some(error)),
                }
            }
        }
        (read, None)
    }

    proptest! {
        /// Arbitrary input causes no panic, and the result does not depend on how the input is split.
        #[test]
        fn parsing_does_not_depend_on_read_boundaries(bytes in http_like(), chunk in 1..40usize) {
            for requests in [true, false] {
                prop_assert_eq!(read(&bytes, chunk, requests), read(&bytes, bytes.len().max(1), requests));
            }
        }
    }
}
