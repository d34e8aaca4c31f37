//! The available loads and their command-line names.

use crate::request::VALUE_BYTES;
use std::fmt;
use std::str::FromStr;

/// The number of keys that are written before a read load begins.
pub const READ_KEYS: u64 = 10_000;
/// The number of distinct keys that the write loads put.
pub const WRITE_KEYS: u64 = 100_000;
/// The default parameters of the `memory` load.
const MEMORY: Kind = Kind::Memory { keys: 1_000_000, value_bytes: VALUE_BYTES as u32 };

/// A load of unary calls in which each client keeps one call in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unary {
    Put,
    /// Linearizable get of one key.
    Get,
    /// Serializable get of one key.
    SerializableGet,
    /// Linearizable range of 1000 keys.
    Range,
    /// A transaction with one compare and one put.
    Txn,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Unary(Unary),
    /// One lease and one keep-alive stream for each client.
    Lease,
    /// All clients watch one key. Each delivered event counts as one operation.
    Watch,
    /// Four gets per put, at a fixed `rate` of calls per second.
    Mixed {
        rate: u32,
    },
    /// Opens `rate` connections per second.
    Connect {
        rate: u32,
    },
    /// Puts at a fixed rate, first alone, then during repeated bursts of `connections` new connections.
    Storm {
        connections: u32,
    },
    /// Authenticated puts at a fixed rate, first alone, then while `clients` other users log in.
    Logins {
        clients: u32,
    },
    /// Fills a database, and measures each job that goes through it.
    Large {
        gigabytes: u32,
    },
    /// Loads `keys` keys, then measures resident memory, restart time and the cost of puts and gets.
    Memory {
        keys: u32,
        value_bytes: u32,
    },
}

/// A load to run. Its `clients` are spread over its `connections`. In the watch load, each client is a watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    pub kind: Kind,
    pub connections: usize,
    pub clients: usize,
}

/// The default of `--loads`.
pub const DEFAULT: &str = "put-1-1,put-10-100,put-100-1000,get-1-1,get-10-100,get-100-1000,\
sget-1-1,sget-10-100,sget-100-1000,range-10-100,txn-10-100,txn-100-1000,watch-100-1000,lease-10-100,\
lease-100-1000,mixed-5000,memory";

/// The default of `--loads` with `--tls`.
pub const DEFAULT_SECURE: &str = "put-100-1000,get-100-1000,connect-1000,storm-2000";

const NAMES: [(&str, Kind); 7] = [
    ("put", Kind::Unary(Unary::Put)),
    ("get", Kind::Unary(Unary::Get)),
    ("sget", Kind::Unary(Unary::SerializableGet)),
    ("range", Kind::Unary(Unary::Range)),
    ("txn", Kind::Unary(Unary::Txn)),
    ("lease", Kind::Lease),
    ("watch", Kind::Watch),
];

impl Load {
    /// Whether the load reads existing keys. If so, they are written and the server is restarted first.
    pub fn needs_keys(&self) -> bool {
        match self.kind {
            Kind::Unary(Unary::Get | Unary::SerializableGet | Unary::Range) | Kind::Mixed { .. } => true,
            Kind::Unary(Unary::Put | Unary::Txn)
            | Kind::Lease
            | Kind::Watch
            | Kind::Connect { .. }
            | Kind::Storm { .. }
            | Kind::Logins { .. }
            | Kind::Large { .. }
            | Kind::Memory { .. } => false,
        }
    }
}

impl FromStr for Load {
    type Err = String;

    /// `NAME-CONNECTIONS-CLIENTS`, `mixed-RATE`, `connect-RATE`, `storm-CONNECTIONS`, `logins-CLIENTS`,
    /// `large-GB`, `memory` or `memory-KEYS-BYTES`.
    fn from_str(text: &str) -> Result<Load, String> {
        let wrong = || {
            format!("{text:?} is not a load: expected e.g. put-10-100, watch-10-1000, mixed-5000 or memory")
        };
        let number = |part: &str| part.parse::<u32>().ok().filter(|n| *n > 0).ok_or_else(wrong);
        match text.split('-').collect::<Vec<_>>()[..] {
            ["memory"] => Ok(Load { kind: MEMORY, connections: 1, clients: 1 }),
            ["memory", keys, bytes] => {
                let kind = Kind::Memory { keys: number(keys)?, value_bytes: number(bytes)? };
                Ok(Load { kind, connections: 1, clients: 1 })
            }
            ["mixed", rate] => {
                Ok(Load { kind: Kind::Mixed { rate: number(rate)? }, connections: 10, clients: 10_000 })
            }
            ["connect", rate] => {
                Ok(Load { kind: Kind::Connect { rate: number(rate)? }, connections: 1, clients: 1 })
            }
            ["storm", connections] => {
                let kind = Kind::Storm { connections: number(connections)? };
                Ok(Load { kind, connections: 10, clients: 1000 })
            }
            ["logins", clients] => {
                let kind = Kind::Logins { clients: number(clients)? };
                Ok(Load { kind, connections: 10, clients: 1000 })
            }
            ["large", size] => {
                Ok(Load { kind: Kind::Large { gigabytes: number(size)? }, connections: 1, clients: 1 })
            }
            [name, connections, clients] => {
                let (_, kind) = NAMES.into_iter().find(|(known, _)| *known == name).ok_or_else(wrong)?;
                let connections = number(connections)? as usize;
                let clients = number(clients)? as usize;
                if clients < connections {
                    return Err(format!("{text:?}: fewer clients than connections"));
                }
                Ok(Load { kind, connections, clients })
            }
            _ => Err(wrong()),
        }
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            MEMORY => write!(f, "memory"),
            Kind::Memory { keys, value_bytes } => write!(f, "memory-{keys}-{value_bytes}"),
            Kind::Large { gigabytes } => write!(f, "large-{gigabytes}"),
            Kind::Mixed { rate } => write!(f, "mixed-{rate}"),
            Kind::Connect { rate } => write!(f, "connect-{rate}"),
            Kind::Storm { connections } => write!(f, "storm-{connections}"),
            Kind::Logins { clients } => write!(f, "logins-{clients}"),
            kind => {
                let (name, _) =
                    NAMES.iter().find(|(_, known)| *known == kind).expect("every other kind is named");
                write!(f, "{name}-{}-{}", self.connections, self.clients)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        for name in
            DEFAULT.split(',').chain(DEFAULT_SECURE.split(',')).chain(["logins-7", "large-7", "memory-7-512"])
        {
            assert_eq!(name.parse::<Load>().unwrap().to_string(), name);
        }
        for wrong in ["", "put", "put-1", "put-0-1", "put-2-1", "mixed-x", "put-1-1-1"] {
            assert!(wrong.parse::<Load>().is_err(), "{wrong}");
        }
    }
}
