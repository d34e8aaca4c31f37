//! Parses `traceparent` (W3C Trace Context) and decides which calls are sampled.
//!
//! A call with a valid `traceparent` header follows the client's sampling decision. Any other call gets a random trace
//! ID. The decision then depends only on that ID and the sampling rate.

use bytes::Bytes;

/// The trace context of a sampled call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Context {
    pub trace_id: [u8; 16],
    /// The client's span ID; `None` for a root span.
    pub parent: Option<[u8; 8]>,
    /// The `tracestate` header, unchanged.
    pub state: String,
}

/// A parsed `traceparent` header.
#[derive(Debug, PartialEq, Eq)]
struct Parent {
    trace_id: [u8; 16],
    span_id: [u8; 8],
    /// The header's `sampled` flag.
    exported: bool,
}

#[derive(Debug)]
pub struct Sampler {
    /// A trace is sampled if the low 64 bits of its ID, shifted right by one, are below this.
    below: u64,
}

impl Sampler {
    pub fn new(samples_per_million: u32) -> Sampler {
        let below = (u128::from(samples_per_million) << 63) / 1_000_000;
        Sampler { below: below as u64 }
    }

    /// Decides whether to sample a call with these headers. Returns its trace context, or `None` if it is not sampled.
    pub fn sample(&mut self, headers: &[(Bytes, Bytes)]) -> Option<Context> {
        let header = |wanted: &[u8]| headers.iter().find(|(name, _)| name == wanted).map(|(_, value)| value);
        if let Some(parent) = header(b"traceparent").and_then(|value| Parent::parse(value)) {
            let state =
                header(b"tracestate").map_or_else(String::new, |v| String::from_utf8_lossy(v).into_owned());
            let Parent { trace_id, span_id, exported } = parent;
            return exported.then_some(Context { trace_id, parent: Some(span_id), state });
        }

        if self.below == 0 {
            return None;
        }

        let high = random_id();
        let low = random_id();
        let mut trace_id = [0; 16];
        trace_id[..8].copy_from_slice(&high);
        trace_id[8..].copy_from_slice(&low);

        let exported = u64::from_be_bytes(low) >> 1 < self.below;
        exported.then_some(Context { trace_id, parent: None, state: String::new() })
    }
}

impl Parent {
    /// Parses `00-<32 digits>-<16 digits>-<2 digits>`. Later versions may append fields.
    fn parse(value: &[u8]) -> Option<Parent> {
        let text = std::str::from_utf8(value).ok()?.trim();
        let mut parts = text.split('-');
        let version = digits::<1>(parts.next()?)?;
        let trace_id = digits::<16>(parts.next()?)?;
        let span_id = digits::<8>(parts.next()?)?;
        let flags = digits::<1>(parts.next()?)?;

        // Version 0 has exactly four fields and two flags. Version 0xff and IDs of only zeros are invalid.
        let ends = parts.next().is_none() && flags[0] <= 3;
        let known = version[0] != 0xff && (version[0] != 0 || ends);
        let valid = known && trace_id != [0; 16] && span_id != [0; 8];
        valid.then_some(Parent { trace_id, span_id, exported: flags[0] & 1 == 1 })
    }
}

/// Parses exactly `BYTES` bytes of lowercase hexadecimal.
fn digits<const BYTES: usize>(text: &str) -> Option<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    hex::decode_to_slice(text, &mut bytes).ok()?;
    (!text.bytes().any(|digit| digit.is_ascii_uppercase())).then_some(bytes)
}

/// Returns a random ID that is not zero.
pub fn random_id() -> [u8; 8] {
    fastrand::u64(1..).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    fn sample(rate: u32, parent: Option<String>) -> Option<Context> {
        let header = |value: String| (Bytes::from_static(b"traceparent"), Bytes::from(value));
        Sampler::new(rate).sample(&parent.map(header).into_iter().collect::<Vec<_>>())
    }

    #[test]
    fn the_client_decides() {
        let parent = |flags: &str| Some(format!("00-{TRACE}-00f067aa0ba902b7-{flags}"));
        let context = sample(0, parent("01")).expect("exported");
        assert_eq!(context.trace_id[..3], [0x4b, 0xf9, 0x2f]);
        assert_eq!(context.parent, Some([0, 0xf0, 0x67, 0xaa, 0x0b, 0xa9, 0x02, 0xb7]));
        assert_eq!(sample(1_000_000, parent("00")), None);
    }

    #[test]
    fn an_invalid_traceparent_is_ignored() {
        for text in [
            "".to_owned(),
            format!("00-{TRACE}-00f067aa0ba902b7"),
            format!("00-{TRACE}-00f067aa0ba902b7-01-more"),
            format!("ff-{TRACE}-00f067aa0ba902b7-01"),
            format!("00-{}-00f067aa0ba902b7-01", TRACE.to_uppercase()),
            format!("00-{TRACE}-0000000000000000-01"),
            format!("00-{}-00f067aa0ba902b7-01", "0".repeat(32)),
        ] {
            assert_eq!(Parent::parse(text.as_bytes()), None, "{text}");
            assert_eq!(sample(0, Some(text)), None);
        }
        let later = format!("01-{TRACE}-00f067aa0ba902b7-01-more");
        assert!(Parent::parse(later.as_bytes()).is_some_and(|parent| parent.exported));
    }

    #[test]
    fn as_many_as_asked_for_are_exported() {
        let share = |rate| {
            let mut sampler = Sampler::new(rate);
            std::iter::repeat_with(|| sampler.sample(&[])).take(100_000).flatten().count()
        };
        assert_eq!((share(0), share(1_000_000)), (0, 100_000));
        assert!((24_000..26_000).contains(&share(250_000)), "a quarter, give or take ten deviations");
    }
}
