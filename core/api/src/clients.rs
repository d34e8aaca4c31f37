//! Counts calls by the API version that their clients announce.

use super::{metadata, status};
use call::{Metadata, Status};

/// Maximum number of versions that get their own counters. A limit is needed because clients can send any string.
const VERSIONS_MAX: usize = 64;

/// A longer version counts as none, since each is kept for good.
const VERSION_BYTES_MAX: usize = 64;

/// The label of calls that announce no version.
const UNKNOWN: &str = "unknown";
/// The metrics label shared by all client API versions that appear after [`VERSIONS_MAX`] different ones have been seen.
const OTHER: &str = "other";

/// The call counts of one version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCalls {
    pub version: String,
    pub unary: u64,
    pub streams: u64,
}

/// The call counts for each client API version. The first element counts the calls that announce no version.
#[derive(Debug)]
pub struct Clients(Vec<ClientCalls>);

impl Default for Clients {
    fn default() -> Clients {
        Clients(vec![ClientCalls { version: UNKNOWN.to_owned(), unary: 0, streams: 0 }])
    }
}

impl Clients {
    /// Counts a call, or refuses it if its version is not UTF-8.
    #[inline]
    pub fn count(&mut self, metadata: &Metadata, stream: bool) -> Result<(), Status> {
        let at = match metadata::client_version(metadata) {
            None => 0,
            Some(version) => match self.0.iter().position(|calls| calls.version.as_bytes() == version) {
                Some(at) => at,
                None => self.add(version)?,
            },
        };

        let calls = &mut self.0[at];
        if stream {
            calls.streams += 1;
        } else {
            calls.unary += 1;
        }
        Ok(())
    }

    fn add(&mut self, version: &[u8]) -> Result<usize, Status> {
        let Ok(version) = std::str::from_utf8(version) else {
            return Err(status::new(status::INVALID_ARGUMENT, "etcdserver: invalid client api version"));
        };

        if version.len() > VERSION_BYTES_MAX {
            return Ok(0);
        }

        // The list is full. Count the call in its last element, which is labeled "other".
        if self.0.len() > VERSIONS_MAX {
            return Ok(VERSIONS_MAX);
        }
        let version = if self.0.len() == VERSIONS_MAX { OTHER } else { version };
        self.0.push(ClientCalls { version: version.to_owned(), unary: 0, streams: 0 });
        Ok(self.0.len() - 1)
    }

    pub fn calls(&self) -> &[ClientCalls] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_counted_up_to_a_bound() {
        let of = |version: &[u8]| {
            let header = ("client-api-version".into(), version.to_vec().into());
            Metadata { headers: vec![header].into(), ..Metadata::default() }
        };
        let mut clients = Clients::default();
        clients.count(&Metadata::default(), true).unwrap();
        clients.count(&of(b"3.7"), false).unwrap();
        clients.count(&of(b"3.7"), false).unwrap();
        assert!(clients.count(&of(b"\xff"), false).is_err());
        let calls = |version: &str, unary, streams| ClientCalls { version: version.into(), unary, streams };
        assert_eq!(clients.calls(), [calls("unknown", 0, 1), calls("3.7", 2, 0)]);
        for n in 0..100 {
            clients.count(&of(format!("{n}").as_bytes()), false).unwrap();
        }
        assert_eq!(clients.calls().len(), VERSIONS_MAX + 1);
        assert_eq!(clients.calls().last(), Some(&calls("other", 38, 0)));
    }
}
