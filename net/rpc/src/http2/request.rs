//! Checks that a header list is a well-formed request (RFC 9113, sections 8.2 and 8.3).

use super::hpack::Fields;

/// The request body as the headers describe it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Body {
    pub(super) content_length: Option<u64>,
}

/// Returns `None` if the request is malformed.
pub(super) fn check(fields: &Fields) -> Option<Body> {
    let mut method = false;
    let mut scheme = false;
    let mut path = false;
    let mut authority = false;
    let mut regular = false;
    let mut content_length = None;

    for (name, value) in fields.iter() {
        if !is_value(value) || (name == b":path" && value.is_empty()) {
            return None;
        }

        if name.first() == Some(&b':') {
            let seen = match name {
                b":method" => &mut method,
                b":scheme" => &mut scheme,
                b":path" => &mut path,
                b":authority" => &mut authority,
                _ => return None,
            };
            // A pseudo-header may appear only once, and only before all regular fields.
            if regular || std::mem::replace(seen, true) {
                return None;
            }
            continue;
        }

        regular = true;
        if name.is_empty() || !name.iter().all(|&byte| is_name(byte)) || is_connection_specific(name, value) {
            return None;
        }
        if name == b"content-length" {
            let bytes = std::str::from_utf8(value).ok()?.parse().ok()?;
            if content_length.replace(bytes).is_some_and(|before: u64| before != bytes) {
                return None;
            }
        }
    }

    (method && scheme && path).then_some(Body { content_length })
}

pub(super) fn is_value(text: &[u8]) -> bool {
    !text.iter().any(|byte| matches!(byte, 0 | b'\r' | b'\n'))
}

/// Whether the byte may occur in a field name: it is a token character of RFC 9110, and not an upper-case letter.
fn is_name(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'!' | b'#' | b'$' | b'%' | b'&' | b'\'' | b'*' | b'+' | b'-' | b'.'
        | b'^' | b'_' | b'`' | b'|' | b'~')
}

fn is_connection_specific(name: &[u8], value: &[u8]) -> bool {
    match name {
        b"connection" | b"proxy-connection" | b"keep-alive" | b"transfer-encoding" | b"upgrade" => true,
        b"te" => !value.eq_ignore_ascii_case(b"trailers"),
        _ => false,
    }
}
