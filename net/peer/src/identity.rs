//! The headers that identify the local member, and the compatibility checks on the headers of other members.
//!
//! The checks, their messages and their order are etcd's: versions first, then the cluster ID.

use crate::{
    Config,
    throttle::{Throttle, throttled},
};
use link::http1::find;
use std::fmt;
use units::MemberId;

/// The oldest cluster version that this member can join. It is the same for every etcd release since 3.0.
pub(crate) const CLUSTER_VERSION_MIN: &str = "3.0.0";
/// The header with [`Config::token_digest`].
pub(crate) const TOKEN: &str = "X-Quorate-Token";
/// The version that etcd assumes when a version header is missing.
const VERSION_WITHOUT_HEADER: &str = "2.0.0";

/// Formats a member or cluster ID for headers, paths and log lines.
pub(crate) fn hex(id: impl fmt::LowerHex) -> String {
    format!("{id:x}")
}

pub(crate) fn parse_id(text: &str) -> Option<u64> {
    // `from_str_radix` alone would accept a leading `+`.
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if digits { u64::from_str_radix(text, 16).ok() } else { None }
}

pub(crate) fn parse_member_id(text: &str) -> Option<MemberId> {
    parse_id(text).map(MemberId)
}

/// The first two numbers of a version `X.Y.Z`, which may have a pre-release or build suffix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MajorMinor {
    major: u64,
    minor: u64,
}

impl MajorMinor {
    pub(crate) fn parse(text: &str) -> Option<MajorMinor> {
        let core = text.split(['-', '+']).next()?;
        let mut numbers = core.split('.').map(|part| {
            let digits = !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
            if digits { part.parse().ok() } else { None }
        });

        let major = numbers.next()??;
        let minor = numbers.next()??;
        let _patch = numbers.next()??;
        numbers.next().is_none().then_some(MajorMinor { major, minor })
    }
}

/// The reason for a 412 response. Its `Display` text is the response body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Incompatible {
    Version,
    ClusterId,
    Token,
}

impl fmt::Display for Incompatible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Incompatible::Version => "incompatible version",
            Incompatible::ClusterId => "cluster ID mismatch",
            Incompatible::Token => "cluster token mismatch",
        })
    }
}

#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) member_id: MemberId,
    /// Formatted by [`hex`], because etcd compares cluster IDs as strings.
    pub(crate) cluster_id: String,
    pub(crate) version: String,
    major_minor: MajorMinor,
    /// The header lines sent with every raft request.
    pub(crate) headers: String,
    pub(crate) throttle: Throttle,
}

impl Identity {
    /// # Panics
    /// See [`crate::Transport::start`].
    pub(crate) fn new(config: &Config) -> Identity {
        let major_minor = MajorMinor::parse(&config.server_version).expect("the announced version is X.Y.Z");
        let urls = config.peer_urls.join(",");
        assert!(urls.bytes().all(|byte| byte.is_ascii_graphic()), "our own URLs fit into a header");

        let version = config.server_version.clone();
        let cluster_id = hex(config.cluster_id);
        let mut headers = format!(
            "X-Server-From: {:x}\r\nX-Server-Version: {version}\r\nX-Min-Cluster-Version: {CLUSTER_VERSION_MIN}\r\n\
             X-Etcd-Cluster-ID: {cluster_id}\r\nX-PeerURLs: {urls}\r\n",
            config.member_id
        );
        if let Some(digest) = config.token_digest {
            headers += &format!("{TOKEN}: {digest:x}\r\n");
        }

        Identity {
            member_id: config.member_id,
            cluster_id,
            version,
            major_minor,
            headers,
            throttle: Throttle::default(),
        }
    }

    /// Checks the versions and the cluster ID in a request's headers, and logs a mismatch.
    pub(crate) fn check(&self, headers: &[(String, String)]) -> Result<(), Incompatible> {
        let header = |name| find(headers, name);
        let name = header("X-Server-From").unwrap_or_default();
        let sender = parse_member_id(name).unwrap_or_default();
        let version = header("X-Server-Version").unwrap_or(VERSION_WITHOUT_HEADER);
        let minimum = header("X-Min-Cluster-Version").unwrap_or(VERSION_WITHOUT_HEADER);

        if let Err(error) = self.check_versions(name, version, minimum) {
            throttled!(
                self.throttle,
                sender,
                warn!(
                    "local-member-id":% = hex(self.member_id), "local-member-cluster-id" = self.cluster_id,
                    "local-member-server-version" = self.version,
                    "local-member-server-minimum-cluster-version" = CLUSTER_VERSION_MIN,
                    "remote-peer-server-name" = name, "remote-peer-server-version" = version,
                    "remote-peer-server-minimum-cluster-version" = minimum, error:% = error;
                    "failed version compatibility check"
                )
            );
            return Err(Incompatible::Version);
        }

        let cluster_id = header("X-Etcd-Cluster-ID").unwrap_or_default();
        if cluster_id != self.cluster_id {
            throttled!(
                self.throttle,
                sender,
                warn!(
                    "local-member-id":% = hex(self.member_id), "local-member-cluster-id" = self.cluster_id,
                    "local-member-server-version" = self.version,
                    "local-member-server-minimum-cluster-version" = CLUSTER_VERSION_MIN,
                    "remote-peer-server-name" = name, "remote-peer-server-version" = version,
                    "remote-peer-server-minimum-cluster-version" = minimum, "remote-peer-cluster-id" = cluster_id;
                    "request cluster ID mismatch"
                )
            );
            return Err(Incompatible::ClusterId);
        }
        Ok(())
    }

    fn check_versions(&self, name: &str, version: &str, minimum: &str) -> Result<(), String> {
        let oldest = MajorMinor::parse(CLUSTER_VERSION_MIN);
        let server = MajorMinor::parse(version);
        let cluster = MajorMinor::parse(minimum);

        // etcd's handler panics on an unparsable version. Here it counts as incompatible.
        if server.is_none() || server < oldest {
            return Err(format!(
                "remote version is too low: remote[{name}]={version}, local={}",
                self.version
            ));
        }
        if cluster.is_none() || cluster > Some(self.major_minor) {
            return Err(format!(
                "local version is too low: remote[{name}]={version}, local={}",
                self.version
            ));
        }
        Ok(())
    }

    /// True if a remote member of this version supports our stream types. That holds for every version in etcd's table
    /// of supported streams (2.1 to 2.3 and 3.0 to 3.7), and for any version at least as new as the local member's.
    pub(crate) fn supports_streams(&self, version: Option<&str>) -> bool {
        let Some(version) = MajorMinor::parse(version.unwrap_or(VERSION_WITHOUT_HEADER)) else {
            return false;
        };

        version >= self.major_minor
            || matches!(
                version,
                MajorMinor { major: 2, minor: 1..=3 } | MajorMinor { major: 3, minor: 0..=7 }
            )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn identity() -> Identity {
        Identity::new(&Config {
            member_id: MemberId(0xab),
            cluster_id: 0xcd,
            server_version: "3.7.1".into(),
            peer_urls: vec!["http://a:1".into(), "http://b:2".into()],
            dial_timeout: Duration::from_secs(1),
            snap_dir: "snap".into(),
            sync_snap_dir: |_| Ok(()),
            make_room: |_| {},
            mode: crate::Mode::Manual,
            token_digest: None,
            seed_urls: Vec::new(),
            queued_bytes_max: usize::MAX,
            non_member_connections_max: 1,
            dialer: crate::Dialer {
                resolve: crate::resolve,
                from: None,
                connector: tls::Connector::new(tls::Settings::default(), &[]).unwrap().into(),
            },
            read_timeout: Duration::from_secs(5),
            write_timeout: Duration::from_secs(5),
        })
    }

    #[test]
    fn remote_headers_are_checked() {
        let check = |version: Option<&str>, minimum: Option<&str>, cluster: &str| {
            let mut headers = vec![("x-etcd-cluster-id".to_owned(), cluster.to_owned())];
            headers.extend(version.map(|version| ("X-Server-Version".to_owned(), version.to_owned())));
            headers.extend(minimum.map(|minimum| ("X-Min-Cluster-Version".to_owned(), minimum.to_owned())));
            identity().check(&headers)
        };
        assert_eq!(check(Some("3.4.23"), Some("3.0.0"), "cd"), Ok(()));
        assert_eq!(check(Some("3.8.0-alpha.1"), Some("3.7.9"), "cd"), Ok(()));
        assert_eq!(check(Some("3.7.1"), None, "cd"), Ok(()), "2.0.0 is low enough as a minimum");
        assert_eq!(
            check(None, Some("3.0.0"), "0"),
            Err(Incompatible::Version),
            "the version is tested first"
        );
        assert_eq!(check(Some("2.9.9"), Some("3.0.0"), "cd"), Err(Incompatible::Version));
        assert_eq!(check(Some("3.9.0"), Some("3.8.0"), "cd"), Err(Incompatible::Version));
        assert_eq!(check(Some("x"), Some("3.0.0"), "cd"), Err(Incompatible::Version));
        assert_eq!(check(Some("3.7.1"), Some("3.0.0"), "0cd"), Err(Incompatible::ClusterId));
        assert_eq!(check(Some("3.7.1"), Some("3.0.0"), "CD"), Err(Incompatible::ClusterId));
    }

    #[test]
    fn streams_of_known_releases_are_read() {
        let identity = identity();
        for version in ["2.1.0", "2.3.8", "3.0.0", "3.4.23", "3.6.14", "3.7.0", "3.8.0", "4.0.0"] {
            assert!(identity.supports_streams(Some(version)), "{version}");
        }
        for version in [None, Some("2.0.5"), Some("2.4.0"), Some("3.7"), Some("three")] {
            assert!(!identity.supports_streams(version), "{version:?}");
        }
    }

    #[test]
    fn our_headers_and_ids() {
        assert_eq!(
            identity().headers,
            "X-Server-From: ab\r\nX-Server-Version: 3.7.1\r\nX-Min-Cluster-Version: 3.0.0\r\n\
             X-Etcd-Cluster-ID: cd\r\nX-PeerURLs: http://a:1,http://b:2\r\n"
        );
        assert_eq!(parse_id("8e9e05c52164694d"), Some(0x8e9e_05c5_2164_694d));
        for text in ["", "+1", "-1", "0x1", "1ffffffffffffffff", "g"] {
            assert_eq!(parse_id(text), None, "{text}");
        }
    }
}
