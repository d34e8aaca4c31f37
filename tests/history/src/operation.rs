//! A client operation: its request, its start and end times, and its outcome as the client received it.

use bytes::Bytes;
use std::fmt;

/// A timestamp from a monotonic clock shared by all clients. The caller chooses the unit.
pub type Timestamp = u64;

/// The key or key range of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Keys {
    One(Bytes),
    /// A range with an inclusive start and an exclusive end.
    Between(Bytes, Bytes),
    /// This key and all after it.
    From(Bytes),
}

impl Keys {
    pub fn one(key: &str) -> Keys {
        Keys::One(Bytes::copy_from_slice(key.as_bytes()))
    }

    pub fn all() -> Keys {
        Keys::From(Bytes::from_static(b"\0"))
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Keys::One(one) => one[..] == *key,
            Keys::Between(first, end) => first[..] <= *key && *key < end[..],
            Keys::From(first) => first[..] <= *key,
        }
    }
}

/// A key-value pair returned by a read.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Kv {
    pub key: Bytes,
    pub value: Bytes,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub lease: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    Put {
        key: Bytes,
        value: Bytes,
        /// The lease ID, or 0 for none.
        lease: i64,
    },
    Delete {
        keys: Keys,
    },
    /// A get or a range.
    Get {
        keys: Keys,
        /// The revision to read at, or 0 for the current one.
        revision: i64,
        serializable: bool,
    },
    /// Compare-and-swap: puts the value if the key's mod revision is `expected` (0 if absent), else gets the key.
    Swap {
        key: Bytes,
        expected: i64,
        value: Bytes,
    },
}

/// The result that a response reports.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Observed {
    Put,
    /// How many keys were deleted.
    Deleted(u64),
    /// The pairs read, sorted by key.
    Found(Vec<Kv>),
    Swapped,
    /// The comparison failed. Holds the key's current state.
    NotSwapped(Option<Kv>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Response {
    /// The revision in the response header.
    pub revision: i64,
    pub observed: Observed,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    Succeeded(Response),
    /// The operation had no effect and cannot have one later.
    Failed,
    /// The operation may take effect at any time after its call, even after the client gave up.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Operation {
    pub client: u64,
    pub call: Call,
    pub called: Timestamp,
    /// When the outcome was known, or the client gave up.
    pub ended: Timestamp,
    pub outcome: Outcome,
}

impl Operation {
    pub fn response(&self) -> Option<&Response> {
        match &self.outcome {
            Outcome::Succeeded(answer) => Some(answer),
            Outcome::Failed | Outcome::Unknown => None,
        }
    }

    /// The revision that this operation created; `None` if it changed nothing or its outcome is unknown.
    pub fn wrote_at(&self) -> Option<i64> {
        let answer = self.response()?;
        match answer.observed {
            Observed::Put | Observed::Swapped | Observed::Deleted(1..) => Some(answer.revision),
            Observed::Deleted(0) | Observed::Found(_) | Observed::NotSwapped(_) => None,
        }
    }

    /// Whether this is a serializable read, which may return stale data.
    pub fn is_serializable(&self) -> bool {
        matches!(self.call, Call::Get { serializable: true, .. })
    }

    /// The key and value of a put or compare-and-swap.
    pub fn puts(&self) -> Option<(&Bytes, &Bytes)> {
        match &self.call {
            Call::Put { key, value, .. } | Call::Swap { key, value, .. } => Some((key, value)),
            Call::Delete { .. } | Call::Get { .. } => None,
        }
    }
}

/// Displays bytes, escaping those that are not printable ASCII.
pub(crate) struct Escaped<'a>(pub &'a [u8]);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.escape_ascii().fmt(f)
    }
}

impl fmt::Display for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Keys::One(key) => write!(f, "{}", Escaped(key)),
            Keys::Between(first, end) => write!(f, "[{}, {})", Escaped(first), Escaped(end)),
            Keys::From(first) => write!(f, "[{}, ..)", Escaped(first)),
        }
    }
}

impl fmt::Display for Kv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Kv { key, value, create_revision, mod_revision, version, lease } = self;
        write!(f, "{}={} (", Escaped(key), Escaped(value))?;
        write!(f, "created {create_revision}, modified {mod_revision}, version {version}")?;
        if *lease != 0 {
            write!(f, ", lease {lease}")?;
        }
        write!(f, ")")
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Call::Put { key, value, lease: 0 } => write!(f, "put {}={}", Escaped(key), Escaped(value)),
            Call::Put { key, value, lease } => {
                write!(f, "put {}={} with lease {lease}", Escaped(key), Escaped(value))
            }
            Call::Delete { keys } => write!(f, "delete {keys}"),
            Call::Get { keys, revision, serializable } => {
                write!(f, "get {keys}")?;
                if *revision != 0 {
                    write!(f, " at {revision}")?;
                }
                write!(f, "{}", if *serializable { " (serializable)" } else { "" })
            }
            Call::Swap { key, expected, value } => {
                write!(f, "if {} has mod revision {expected} put {}", Escaped(key), Escaped(value))
            }
        }
    }
}

impl fmt::Display for Observed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Observed::Put => write!(f, "done"),
            Observed::Deleted(count) => write!(f, "{count} deleted"),
            Observed::Found(found) if found.is_empty() => write!(f, "nothing"),
            Observed::Found(found) => {
                let list: Vec<String> = found.iter().map(Kv::to_string).collect();
                write!(f, "{}", list.join(", "))
            }
            Observed::Swapped => write!(f, "put"),
            Observed::NotSwapped(None) => write!(f, "not put, there is none"),
            Observed::NotSwapped(Some(kv)) => write!(f, "not put, it is {kv}"),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Operation { client, call, called, ended, outcome } = self;
        write!(f, "client {client} [{called}, {ended}] {call} -> ")?;
        match outcome {
            Outcome::Succeeded(answer) => write!(f, "{} at revision {}", answer.observed, answer.revision),
            Outcome::Failed => write!(f, "failed"),
            Outcome::Unknown => write!(f, "unknown"),
        }
    }
}
