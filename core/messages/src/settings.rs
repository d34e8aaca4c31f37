//! Some of the settings that are in force on a member, whether they come from flags, variables or a file.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use units::MemberId;

/// `GET` returns [`Settings`].
pub const PATH: &str = "/quorate/settings";

/// A member tells no other flags. None of these holds a secret.
pub const FLAGS: [&str; 14] = [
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
    /// The values of the [`FLAGS`], as on a command line. Empty ones are left out.
    pub flags: BTreeMap<String, String>,
    pub peer_tls: PeerTls,
}

/// The peer URLs with which a member can work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerTls {
    /// It has no TLS settings for peers, so it trusts only the system's CAs.
    Unset,
    #[default]
    Optional,
    /// A secret guards its peer port, and it refuses a member at an `http` URL.
    Required,
}

impl Settings {
    pub fn flag(&self, name: &str) -> Option<&str> {
        debug_assert!(FLAGS.contains(&name), "no member tells --{name}");
        self.flags.get(name).map(String::as_str)
    }
}
