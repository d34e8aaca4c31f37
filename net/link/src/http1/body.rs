//! Decodes bodies incrementally: fixed-length, chunked (RFC 9112, section 7.1), or delimited by the end of the
//! connection.
//!
//! The decoder buffers nothing. It moves body bytes from the connection's buffer to the caller's, so a body can be
//! endless. Chunk extensions and trailers are skipped.

use super::ParseError;
use bytes::{Buf, BytesMut};

/// Maximum length of a chunk size line or a trailer line, in bytes.
const LINE_BYTES_MAX: usize = 4096;
/// Maximum number of trailer lines.
const TRAILERS_MAX: usize = 64;

/// The way a body is delimited, as declared by its head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    Length(u64),
    Chunked,
    /// The body ends when the connection closes. Only responses can be delimited this way.
    UntilClose,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    FixedLength(u64),
    ChunkSize,
    Chunk(u64),
    /// The CRLF after a chunk's data.
    ChunkEnd,
    /// Holds the number of trailer lines read so far.
    Trailers(usize),
    UntilClose,
    Done,
}

#[derive(Debug)]
pub struct Body {
    next: Next,
}

impl Body {
    pub fn new(framing: Framing) -> Body {
        let next = match framing {
            Framing::Length(0) => Next::Done,
            Framing::Length(length) => Next::FixedLength(length),
            Framing::Chunked => Next::ChunkSize,
            Framing::UntilClose => Next::UntilClose,
        };
        Body { next }
    }

    /// True once the whole body is decoded.
    pub fn is_done(&self) -> bool {
        self.next == Next::Done
    }

    /// True if the body is delimited by the end of the connection.
    pub fn ends_with_connection(&self) -> bool {
        self.next == Next::UntilClose
    }

    /// Moves body bytes from `input` to `out`. Bytes after the end of the body stay in `input`.
    pub fn advance(&mut self, input: &mut BytesMut, out: &mut BytesMut) -> Result<(), ParseError> {
        loop {
            match &mut self.next {
                Next::Done => return Ok(()),
                Next::UntilClose => {
                    out.extend_from_slice(input);
                    input.clear();
                    return Ok(());
                }
                Next::FixedLength(left) => {
                    move_bytes(input, out, left);
                    if *left > 0 {
                        return Ok(());
                    }
                    self.next = Next::Done;
                }
                Next::Chunk(left) => {
                    move_bytes(input, out, left);
                    if *left > 0 {
                        return Ok(());
                    }
                    self.next = Next::ChunkEnd;
                }
                Next::ChunkSize => {
                    let Some(size) = line(input, chunk_size)? else { return Ok(()) };
                    let size = size?;
                    self.next = if size == 0 { Next::Trailers(0) } else { Next::Chunk(size) };
                }
                Next::ChunkEnd => {
                    let Some(empty) = line(input, <[u8]>::is_empty)? else { return Ok(()) };
                    if !empty {
                        return Err(ParseError::Malformed);
                    }
                    self.next = Next::ChunkSize;
                }
                Next::Trailers(seen) => {
                    let Some(empty) = line(input, <[u8]>::is_empty)? else { return Ok(()) };
                    *seen += 1;
                    if empty {
                        self.next = Next::Done;
                    } else if *seen > TRAILERS_MAX {
                        return Err(ParseError::Malformed);
                    }
                }
            }
        }
    }
}

fn move_bytes(input: &mut BytesMut, out: &mut BytesMut, left: &mut u64) {
    let taken = usize::try_from(*left).unwrap_or(usize::MAX).min(input.len());
    out.extend_from_slice(&input[..taken]);
    input.advance(taken);
    *left -= taken as u64;
}

/// Passes the next line, without its CRLF, to `read` and consumes it. Returns `None` if the line is incomplete.
fn line<T>(input: &mut BytesMut, read: impl FnOnce(&[u8]) -> T) -> Result<Option<T>, ParseError> {
    let Some(end) = input.iter().take(LINE_BYTES_MAX).position(|&byte| byte == b'\n') else {
        return if input.len() < LINE_BYTES_MAX { Ok(None) } else { Err(ParseError::TooLarge) };
    };

    let line = input[..end].strip_suffix(b"\r").ok_or(ParseError::Malformed)?;
    let value = read(line);
    input.advance(end + 1);
    Ok(Some(value))
}

/// Parses a hexadecimal chunk size and ignores any extension.
fn chunk_size(line: &[u8]) -> Result<u64, ParseError> {
    let digits = line.split(|&byte| byte == b';').next().unwrap_or_default().trim_ascii_end();
    if digits.is_empty() || digits.len() > 15 {
        return Err(ParseError::Malformed);
    }

    let add = |size: u64, digit: &u8| Some(size << 4 | u64::from(char::from(*digit).to_digit(16)?));
    digits.iter().try_fold(0, add).ok_or(ParseError::Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decodes `text` with several read sizes. `expected` is (body complete, decoded body, remaining input).
    fn check(framing: Framing, text: &str, expected: Result<(bool, &str, &str), ParseError>) {
        for read_size in [1, 3, text.len().max(1)] {
            let mut body = Body::new(framing);
            let mut input = BytesMut::new();
            let mut out = BytesMut::new();
            let mut result = body.advance(&mut input, &mut out);
            for bytes in text.as_bytes().chunks(read_size) {
                input.extend_from_slice(bytes);
                result = body.advance(&mut input, &mut out);
                if result.is_err() {
                    break;
                }
            }
            let result = result.map(|()| (body.is_done(), &out[..], &input[..]));
            let expected = expected.map(|(done, out, rest)| (done, out.as_bytes(), rest.as_bytes()));
            assert_eq!(result, expected, "{text:?} by {read_size}");
        }
    }

    #[test]
    fn lengths() {
        check(Framing::Length(0), "GET", Ok((true, "", "GET")));
        check(Framing::Length(3), "abcGET", Ok((true, "abc", "GET")));
        check(Framing::Length(4), "abc", Ok((false, "abc", "")));
        check(Framing::UntilClose, "abc", Ok((false, "abc", "")));
    }

    #[test]
    fn chunks() {
        check(Framing::Chunked, "0\r\n\r\nGET", Ok((true, "", "GET")));
        check(
            Framing::Chunked,
            "3\r\nabc\r\n0000000A;x=y\r\n0123456789\r\n0\r\nt: v\r\n\r\n",
            Ok((true, "abc0123456789", "")),
        );
        check(Framing::Chunked, "3\r\nab", Ok((false, "ab", "")));
        check(Framing::Chunked, "3\r\nabcd\r\n", Err(ParseError::Malformed));
        check(Framing::Chunked, "x\r\n", Err(ParseError::Malformed));
        check(Framing::Chunked, "-1\r\n", Err(ParseError::Malformed));
        check(Framing::Chunked, "\r\n", Err(ParseError::Malformed));
        check(Framing::Chunked, "3\nabc", Err(ParseError::Malformed));
        check(Framing::Chunked, "fffffffffffffff\r\nab", Ok((false, "ab", "")));
        check(Framing::Chunked, "1000000000000000\r\n", Err(ParseError::Malformed));
        check(Framing::Chunked, &"1".repeat(LINE_BYTES_MAX), Err(ParseError::TooLarge));
        check(Framing::Chunked, &format!("0\r\n{}", "a: b\r\n".repeat(65)), Err(ParseError::Malformed));
    }
}
