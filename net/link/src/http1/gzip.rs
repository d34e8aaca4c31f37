//! gzip as the content coding of a response.

use flate2::{Compression, write::GzEncoder};
use std::io::Write;

/// True if these values of `Accept-Encoding` allow gzip: it is listed, or else `*` is, with a weight above zero.
pub fn is_accepted<'a>(values: impl Iterator<Item = &'a [u8]>) -> bool {
    let mut named = None;
    let mut any = false;
    for item in values.filter_map(|value| str::from_utf8(value).ok()).flat_map(|value| value.split(',')) {
        let item = item.to_ascii_lowercase();
        let mut parts = item.split(';').map(str::trim);
        let coding = parts.next();
        let weight = parts.find_map(|part| part.strip_prefix("q="));
        let is_allowed = weight.is_none_or(|weight| weight.parse::<f32>().is_ok_and(|weight| weight > 0.0));

        match coding {
            Some("gzip") => named = Some(is_allowed),
            Some("*") => any = is_allowed,
            _ => {}
        }
    }

    named.unwrap_or(any)
}

/// Compresses a body. The time grows with the body's size, so this must not run on an event loop.
pub fn compress(body: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(body).and_then(|()| encoder.finish()).expect("a vector takes all bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_and_lists_are_understood() {
        let accepts = |values: &[&str]| is_accepted(values.iter().map(|value| value.as_bytes()));
        for values in [&["gzip"][..], &["br, GZIP ; q=0.5"], &["zstd", "gzip"], &["*"], &["*;q=0, gzip"]] {
            assert!(accepts(values), "{values:?}");
        }
        for values in [&[][..], &[""], &["identity"], &["gzip;q=0"], &["gzip;q=0.0, *"], &["gzipped"]] {
            assert!(!accepts(values), "{values:?}");
        }
    }
}
