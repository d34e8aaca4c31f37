//! The request headers of a call.

use bytes::Bytes;
use std::{
    ops::Deref,
    sync::{Arc, Mutex, PoisonError},
};

/// A header's name in lower case, and its raw value.
pub type Header = (Bytes, Bytes);

/// Headers in the order received.
///
/// The header lists that most clients send are interned for the life of the process, so they need no reference count.
/// Headers cross threads with every call, and contention on a shared count would cost a tenth of the time of a read
/// request.
#[derive(Clone, Debug)]
pub struct Headers(Storage);

#[derive(Clone, Debug)]
enum Storage {
    Interned(&'static [Header]),
    Shared(Arc<[Header]>),
}

/// The interned header lists. Their number and size are bounded, because any client can add to them.
static INTERNED: Mutex<Vec<&[Header]>> = Mutex::new(Vec::new());
/// Maximum number of distinct header lists that are interned (stored once and shared by all calls). They are never freed.
const INTERNED_MAX: usize = 64;
/// Maximum number of headers in an interned header list. Only two headers are interned: `client-api-version` and `hasleader`.
const HEADERS_MAX: usize = 2;
/// Maximum bytes of a header value in an interned list.
const VALUE_BYTES_MAX: usize = 16;

/// Whether the list may be interned: it is short and contains no credentials.
fn is_common(headers: &[Header]) -> bool {
    let common = |(name, value): &Header| {
        matches!(&name[..], b"client-api-version" | b"hasleader") && value.len() <= VALUE_BYTES_MAX
    };
    headers.len() <= HEADERS_MAX && headers.iter().all(common)
}

impl Headers {
    /// The memory that a call with these headers keeps alive, in bytes.
    pub fn bytes(&self) -> usize {
        match &self.0 {
            Storage::Interned(_) => 0,
            Storage::Shared(headers) => {
                headers.iter().map(|(name, value)| size_of::<Header>() + name.len() + value.len()).sum()
            }
        }
    }
}

impl Default for Headers {
    fn default() -> Headers {
        Headers(Storage::Interned(&[]))
    }
}

impl From<Vec<Header>> for Headers {
    fn from(headers: Vec<Header>) -> Headers {
        if headers.is_empty() {
            return Headers::default();
        }

        if is_common(&headers) {
            let mut common = INTERNED.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(same) = common.iter().find(|known| ***known == headers[..]) {
                return Headers(Storage::Interned(same));
            }

            if common.len() < INTERNED_MAX {
                // Copy the bytes: as slices they could keep a large request buffer alive.
                let copy =
                    |(name, value): &Header| (Bytes::copy_from_slice(name), Bytes::copy_from_slice(value));
                let kept = headers.iter().map(copy).collect::<Vec<_>>().leak();
                common.push(kept);
                return Headers(Storage::Interned(kept));
            }
        }

        Headers(Storage::Shared(headers.into()))
    }
}

impl Deref for Headers {
    type Target = [Header];

    fn deref(&self) -> &[Header] {
        match &self.0 {
            Storage::Interned(headers) => headers,
            Storage::Shared(headers) => headers,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(name: &'static str, value: &str) -> Headers {
        vec![(name.into(), value.as_bytes().to_vec().into())].into()
    }

    #[test]
    fn interning_is_bounded_and_excludes_secrets() {
        let [one, other] = [(); 2].map(|()| of("client-api-version", "3.7.1"));
        assert_eq!(one.as_ptr(), other.as_ptr());
        assert_eq!(one[0], ("client-api-version".into(), "3.7.1".into()));
        for (name, value) in [("token", "abc.7"), ("hasleader", "a value longer than any")] {
            assert!(matches!(of(name, value).0, Storage::Shared(_)), "{name}");
        }
        let request = Bytes::from(vec![b'7'; 1 << 20]);
        let part: Headers = vec![("client-api-version".into(), request.slice(..3))].into();
        assert!(
            matches!(part.0, Storage::Interned(_)) && request.is_unique(),
            "the request is held for good"
        );
        for n in 0..3 * INTERNED_MAX {
            assert_eq!(of("client-api-version", &n.to_string())[0].1, n.to_string());
        }
        assert!(INTERNED.lock().unwrap().len() <= INTERNED_MAX);
    }
}
