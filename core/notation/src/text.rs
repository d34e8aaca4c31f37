//! Turns the bytes of a text file into text. A file is UTF-8, unless its byte order mark says UTF-16. No encoding is guessed.

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the text is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8")]
pub struct UnknownEncoding;

/// Decodes a file in which every character matters, such as a password file. Malformed bytes are an error, and are not replaced.
pub fn decode(bytes: &[u8]) -> Result<String, UnknownEncoding> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // Reject zero bytes too. UTF-16 without a byte order mark can pass as valid UTF-8, and its zero bytes give it away.
    if is_malformed || text.contains('\0') { Err(UnknownEncoding) } else { Ok(text.into_owned()) }
}

/// Decodes a file whose meaningful content is ASCII. Malformed bytes are replaced, so the file's comments may be in any
/// 8-bit encoding.
pub fn decode_ascii(bytes: &[u8]) -> Result<String, UnknownEncoding> {
    Some(decode_lossy(bytes)).filter(|text| !text.contains('\0')).ok_or(UnknownEncoding)
}

/// Decodes a file, replacing malformed bytes with U+FFFD. Also drops the byte order marks that concatenating files leaves
/// in the middle.
pub fn decode_lossy(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.replace('\u{feff}', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_tells_the_encoding() {
        for bytes in [&b"\xff\xfea\0\xe9\0"[..], b"\xfe\xff\0a\0\xe9", b"\xef\xbb\xbfa\xc3\xa9"] {
            assert_eq!(decode(bytes).as_deref(), Ok("aé"));
            assert_eq!(decode_ascii(bytes).as_deref(), Ok("aé"));
            assert_eq!(decode(&bytes[..5]), Err(UnknownEncoding));
        }
    }

    #[test]
    fn no_encoding_is_guessed() {
        for bytes in [b"a\0b\0", b"\0a\0b"] {
            assert_eq!([decode(bytes), decode_ascii(bytes)], [Err(UnknownEncoding), Err(UnknownEncoding)]);
        }
        assert_eq!(decode(b"a # caf\xe9"), Err(UnknownEncoding));
        assert_eq!(decode_ascii(b"a # caf\xe9").as_deref(), Ok("a # caf\u{fffd}"));
    }
}
