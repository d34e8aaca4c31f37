//! Some of the settings that are in force on a member, whether they come from flags, variables or a file.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use units::MemberId;

/// `GET` returns [`Settings`].
pub const PATH: &str = "/quorate/settings";

/// The only flags whose values a member reports. None of them holds a secret.
pub const FLAGS: [&str; 15] = [
    "auto-compaction-mode",
    "auto-compaction-retention",
    "cert-file",
    "data-dir",
    "election-timeout",
    "heartbeat-interval",
    "initial-advertise-peer-urls",
    "initial-cluster-state",
    "listen-client-http-urls",
    "listen-client-urls",
    "listen-peer-urls",
    "max-learners",
    "peer-cert-file",
    "strict-reconfig-check",
    "wal-dir",
];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub member_id: MemberId,
    /// The values of the reportable flags ([`FLAGS`]) by name, written as on a command line. Flags with an empty value
    /// are left out.
    pub flags: BTreeMap<String, String>,
    pub peer_tls: PeerTls,
}

/// Whether a member can use TLS with its peers, and whether it insists on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerTls {
    /// The member has no TLS settings for peers, so it trusts only the system's CAs.
    Unset,
    #[default]
    Optional,
    /// The member verifies its peers' certificates, so it refuses a peer with an `http` URL.
    Required,
}

impl Settings {
    pub fn flag(&self, name: &str) -> Option<&str> {
        debug_assert!(FLAGS.contains(&name), "no member tells --{name}");
        self.flags.get(name).map(String::as_str)
    }
}
