//! The frame in which Kubernetes 1.38 stores a compressed value (`pkg/storage/value/compression` of `k8s.io/apiserver`).
//!
//! | bytes | content |
//! |---|---|
//! | 4 | `\0k8s` |
//! | 1 | the algorithm |
//! | 4 | the CRC32C of all other bytes, little-endian |
//! | the rest | algorithm 0: the value; algorithm 1: its length as a varint, and then raw DEFLATE |

use std::{borrow::Cow, io::Read};

use flate2::bufread::DeflateDecoder;

const MAGIC: &[u8] = b"\0k8s";
const STORED: u8 = 0;
const DEFLATE: u8 = 1;
/// Limits the length to 2 MiB, so that a small frame cannot take more memory than that.
const LENGTH_BYTES_MAX: usize = 3;

/// Returns the value inside a frame, or a value without a frame as it is. Returns `None` for a damaged or unknown frame.
#[must_use]
pub fn unframe(value: &[u8]) -> Option<Cow<'_, [u8]>> {
    let Some(rest) = value.strip_prefix(MAGIC) else { return Some(value.into()) };
    let (algorithm, rest) = rest.split_first()?;
    let (checksum, body) = rest.split_first_chunk()?;
    if crc32c::crc32c_append(crc32c::crc32c(&value[..=MAGIC.len()]), body) != u32::from_le_bytes(*checksum) {
        return None;
    }

    match *algorithm {
        STORED => Some(body.into()),
        DEFLATE => inflate(body).map(Cow::Owned),
        _ => None,
    }
}

fn inflate(body: &[u8]) -> Option<Vec<u8>> {
    let mut stream = body;
    let length = prost::encoding::decode_varint(&mut stream)
        .ok()
        .filter(|length| length >> (7 * LENGTH_BYTES_MAX) == 0)?;

    let mut value = Vec::new();
    // One byte more reveals a stream that is longer than its stated length.
    DeflateDecoder::new(&mut stream).take(length + 1).read_to_end(&mut value).ok()?;
    (value.len() as u64 == length && stream.is_empty()).then_some(value)
}

#[cfg(test)]
mod tests {
    use base64::{Engine, engine::general_purpose::STANDARD};

    use super::*;
    use crate::{Secrets, Stored, decode};

    /// A Secret as JSON, from `storedFrame` and `deflateFrame` of `k8s.io/apiserver` 0.38.0.
    const FRAMES: [&str; 2] = [
        "AGs4cwDNfJj7eyJhcGlWZXJzaW9uIjoidjEiLCJraW5kIjoiU2VjcmV0IiwiZGF0YSI6eyJhIjoiZUhoNGVIaDRlSGg0ZUhoNGVIaDRlSGg0ZUhoNGVIaDRlSGg0ZUhoNGVIaDRlSGg0ZUhoNGVIaDRlSGg0ZUhoNGVIaDRlSGg0ZUhoNGVIaDQifX0=",
        "AGs4cwEy7rf7gwGsw7EJgDAQheFd/jqNYHUT2Av2h3ngIUSJwSZkd5ew+Dp+x6b6xFUw3onEGSVjrNqrGonszbGOY2g55j8xxhcAAP//",
    ];

    fn frames() -> [Vec<u8>; 2] {
        FRAMES.map(|frame| STANDARD.decode(frame).unwrap())
    }

    #[test]
    fn the_frames_of_kubernetes_are_decoded_and_their_secrets_hidden() {
        for frame in frames() {
            for (secrets, is_shown) in [(Secrets::Show, true), (Secrets::Hide, false)] {
                let Some(Stored::Object(object)) = decode(&frame, secrets) else { panic!("{frame:?}") };
                assert_eq!(object.json()["data"]["a"] == "eHh4".repeat(20), is_shown);
            }
        }
    }

    #[test]
    fn a_damaged_frame_is_refused() {
        for frame in frames() {
            for at in MAGIC.len()..frame.len() {
                let mut changed = frame.clone();
                changed[at] ^= 1;
                assert_eq!((unframe(&changed), unframe(&frame[..at])), (None, None), "{at}");
            }
        }
    }

    #[test]
    fn a_stream_must_have_its_declared_length_and_end_with_the_frame() {
        let frame = &frames()[1];
        let (length, stream) = frame[9..].split_at(2);
        assert!(inflate(&[length, stream].concat()).is_some());
        assert_eq!(inflate(&[length, stream, b"x"].concat()), None);
        for wrong in [&[1][..], &[0xff, 0x7f], &[0xff, 0xff, 0xff, 0x7f]] {
            assert_eq!(inflate(&[wrong, stream].concat()), None);
        }
    }
}
