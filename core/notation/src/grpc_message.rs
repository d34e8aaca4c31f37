//! The trailer `grpc-message`, as grpc-go writes it. Some clients compare its text without decoding it.

/// Encodes a `grpc-message`: the percent sign and bytes outside printable ASCII become `%XX`.
pub fn grpc_message(message: &str) -> Vec<u8> {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    let mut out = Vec::with_capacity(message.len());
    for byte in message.bytes() {
        if matches!(byte, b' '..=b'~') && byte != b'%' {
            out.push(byte);
        } else {
            out.extend_from_slice(&[b'%', HEX[byte as usize >> 4], HEX[byte as usize & 15]]);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_percent_encoded() {
        assert_eq!(grpc_message("100% \u{e4}\n~"), b"100%25 %C3%A4%0A~");
    }
}
