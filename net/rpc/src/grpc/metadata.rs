//! Decides which request headers are call metadata. Values of `-bin` headers are validated but not decoded.

/// Whether the header belongs to HTTP or gRPC itself, and so is not metadata.
pub(super) fn is_reserved(name: &[u8]) -> bool {
    name.starts_with(b":")
        || matches!(
            name,
            b"content-type"
                | b"user-agent"
                | b"te"
                | b"grpc-accept-encoding"
                | b"grpc-encoding"
                | b"grpc-message"
                | b"grpc-message-type"
                | b"grpc-status"
                | b"grpc-timeout"
                | b"host"
        )
}

/// If the value is not standard base64, returns the error offset that Go's decoder reports. Padding is allowed only if
/// the length is a multiple of 4.
pub(super) fn base64_error(value: &[u8]) -> Option<usize> {
    let padded = value.len().is_multiple_of(4);
    let symbol = |byte: &u8| matches!(byte, b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'+' | b'/');
    let Some(end) = value.iter().position(|byte| !symbol(byte)) else {
        // A single trailing symbol does not encode a full byte.
        return (value.len() % 4 == 1).then(|| value.len() - 1);
    };

    // Padding may fill only the last one or two places of a group of four.
    if !padded || value[end] != b'=' || end % 4 < 2 {
        return Some(end);
    }

    let pads = 4 - end % 4;
    if pads == 2 && value[end + 1] != b'=' {
        return Some(end);
    }
    (end + pads < value.len()).then_some(end + pads)
}

#[cfg(test)]
mod tests {
    use super::base64_error;

    #[test]
    fn base64_with_and_without_padding() {
        for (text, error) in [
            ("", None),
            ("AA", None),
            ("AAA", None),
            ("AA==", None),
            ("AAA=", None),
            ("AAAA", None),
            ("A", Some(0)),
            ("AAAAA", Some(4)),
            ("AA=", Some(2)),
            ("A===", Some(1)),
            ("AA=A", Some(2)),
            ("A-_A", Some(1)),
            ("====", Some(0)),
            ("AA==AAAA", Some(4)),
        ] {
            assert_eq!(base64_error(text.as_bytes()), error, "{text:?}");
        }
    }
}
