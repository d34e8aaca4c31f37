//! The HTTP route on the peer port of an empty host, by which an operator permits one bootstrap under `auto`.
//!
//! A member does not have this route.

use serde::{Deserialize, Serialize};

/// `GET` returns the [`EmptyHost`]. `POST` with the query `host=ID&host=ID…` also permits a bootstrap with exactly the hosts
/// of these IDs. Either fails with 403 if the peer port verifies no certificates, and with 409 if the host knows of a cluster.
pub const PATH: &str = "/quorate/assembly/bootstrap";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EmptyHost {
    /// Identifies the host until it becomes a member, or loses its disk.
    pub id: u64,
    /// The peer URLs of each host in its list. Empty until it has read the list.
    pub listed: Vec<Vec<String>>,
    /// Why it waits.
    pub reason: String,
    /// How long a permission lasts.
    pub permission_ms: u64,
}
