//! Parses and serializes HTTP/1.1 requests and responses, without I/O. The caller limits body sizes and time.

mod body;
mod head;

pub use body::{Body, Framing};
pub use head::{
    Manner, RequestHead, ResponseHead, in_words, put_request, put_response, put_response_head, reason,
    request_head, response_head,
};

use std::fmt;

pub fn find<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
}

/// The reason why an HTTP message cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broken {
    Malformed,
    /// A head, line or body exceeds its size limit.
    TooLarge,
    /// The transfer coding is not supported.
    Unsupported,
}

impl Broken {
    /// Returns the response status for a request head that has this error.
    pub fn status(self) -> u16 {
        match self {
            Broken::Malformed => 400,
            Broken::TooLarge => 431,
            Broken::Unsupported => 501,
        }
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Broken::Malformed => "malformed HTTP",
            Broken::TooLarge => "HTTP message too large",
            Broken::Unsupported => "unsupported transfer encoding",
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
        const PIECES: [&str; 16] = [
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
        let piece = prop_oneof![
            6 => prop::sample::select(&PIECES[..]).prop_map(|piece| piece.as_bytes().to_vec()),
            1 => vec(any::<u8>(), 1..4),
        ];
        vec(piece, 0..12).prop_map(|pieces| pieces.concat())
    }

    /// Parses `bytes` in chunks of the given size. Returns the heads and bodies in order, and the error, if any.
    fn read(bytes: &[u8], piece: usize, requests: bool) -> (Vec<String>, Option<Broken>) {
        let (mut input, mut body, mut read) = (BytesMut::new(), None::<Body>, Vec::new());
        let mut out = BytesMut::new();
        for bytes in bytes.chunks(piece) {
            input.extend_from_slice(bytes);
            loop {
                if let Some(under_way) = &mut body {
                    if let Err(broken) = under_way.advance(&mut input, &mut out) {
                        return (read, Some(broken));
                    }
                    if !under_way.is_done() {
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
                    Err(broken) => return (read, Some(broken)),
                }
            }
        }
        (read, None)
    }

    proptest! {
        /// Arbitrary input causes no panic, and the result does not depend on how the input is split.
        #[test]
        fn hostile_bytes_are_read_the_same_however_they_are_cut(bytes in http_like(), piece in 1..40usize) {
            for requests in [true, false] {
                prop_assert_eq!(read(&bytes, piece, requests), read(&bytes, bytes.len().max(1), requests));
            }
        }
    }
}
