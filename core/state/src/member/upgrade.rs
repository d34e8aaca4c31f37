//! Rules for the cluster version: which one the leader proposes, and which downgrades are allowed.
//!
//! The caller collects the members' versions from their `/version` endpoints.

use super::Membership;
use crate::{Version, version};
use call::code;

/// Why a downgrade is refused. The texts are etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DowngradeRefusal {
    #[error("etcdserver: wrong downgrade target version format")]
    WrongFormat,
    #[error("etcdserver: cluster version not found during downgrade")]
    VersionUnavailable,
    /// The target is not exactly one minor version below the cluster version, or the cluster version is 3.4.
    #[error("etcdserver: invalid downgrade target version")]
    InvalidTarget,
    #[error("etcdserver: cluster has a downgrade job in progress")]
    InProcess,
}

impl DowngradeRefusal {
    /// The numeric gRPC code and the message.
    pub fn status(self) -> (u8, String) {
        let code = match self {
            DowngradeRefusal::WrongFormat | DowngradeRefusal::InvalidTarget => code::INVALID_ARGUMENT,
            DowngradeRefusal::VersionUnavailable | DowngradeRefusal::InProcess => code::FAILED_PRECONDITION,
        };
        (code, self.to_string())
    }
}

impl Membership {
    /// Parses the target of a downgrade request. The caller then waits for a read index before it calls
    /// [`Membership::validate_downgrade`].
    pub fn downgrade_target(&self, text: &str) -> Result<Version, DowngradeRefusal> {
        let target = Version::parse_target(text).map_err(|_| DowngradeRefusal::WrongFormat)?;
        if self.version().is_none() {
            return Err(DowngradeRefusal::VersionUnavailable);
        }
        Ok(target)
    }

    /// Checks that the cluster can be downgraded to `target` now.
    pub fn validate_downgrade(&self, target: Version) -> Result<(), DowngradeRefusal> {
        let cluster = self.version().ok_or(DowngradeRefusal::VersionUnavailable)?;
        // A 3.4 cluster is never downgraded: etcd 3.4 does not know the downgrade request, and its log entry would
        // crash every member.
        if cluster.downgrade_target() != Some(target) || cluster == version::V3_4 {
            return Err(DowngradeRefusal::InvalidTarget);
        }
        if self.downgrade().enabled { Err(DowngradeRefusal::InProcess) } else { Ok(()) }
    }

    /// Returns the cluster version to propose, if it should change. `servers` has each member's version, with `None`
    /// for a member that gave no valid response. Fails if the downgrade in progress has an invalid target.
    pub fn decide_version(&self, servers: &[Option<Version>]) -> Result<Option<Version>, version::Error> {
        // `None` orders first, so the lowest version is unknown if any member's is.
        let lowest = servers.iter().copied().min().flatten().map(Version::minor_only);
        let Some(cluster) = self.version() else {
            return Ok(Some(lowest.unwrap_or(version::UNDECIDED)));
        };
        let Some(lowest) = lowest else {
            return Ok(None);
        };

        if !self.downgrade().enabled {
            let rises = cluster < lowest && version::cluster_version_may_change(cluster, lowest);
            return Ok(rises.then_some(lowest));
        }

        let target = Version::parse(&self.downgrade().target)?;
        if target == cluster {
            return Ok(None);
        }
        if cluster.downgrade_target() != Some(target) || lowest.downgrade_target() != Some(target) {
            return Err(version::Error::DowngradeTarget);
        }
        Ok(Some(target))
    }

    /// True when a downgrade is in progress and every member runs the target version. The leader then ends the downgrade.
    pub fn downgrade_finished(&self, servers: &[Option<Version>]) -> bool {
        let Ok(target) = Version::parse(&self.downgrade().target) else { return false };
        self.downgrade().enabled
            && servers.iter().all(|server| server.map(Version::minor_only) == Some(target))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Downgrade;
    use super::*;

    fn membership(version: &str, downgrade: &str) -> Membership {
        Membership {
            version: Version::parse(version).ok(),
            downgrade: Downgrade { enabled: !downgrade.is_empty(), target: downgrade.into() },
            ..Membership::default()
        }
    }

    #[test]
    fn which_downgrades_are_refused() {
        use DowngradeRefusal::{InProcess, InvalidTarget, VersionUnavailable, WrongFormat};
        for (cluster, running, target, expected) in [
            ("3.7.0", "", "3.6", Ok(())),
            ("3.7.0", "", "3.6.4", Ok(())),
            ("3.7.0", "", "three", Err(WrongFormat)),
            ("", "", "three", Err(WrongFormat)),
            ("", "", "3.6", Err(VersionUnavailable)),
            ("3.7.0", "", "3.5", Err(InvalidTarget)),
            ("3.7.0", "3.6.0", "3.7", Err(InvalidTarget)),
            ("3.7.0", "3.6.0", "3.6", Err(InProcess)),
        ] {
            let membership = membership(cluster, running);
            let found =
                membership.downgrade_target(target).and_then(|target| membership.validate_downgrade(target));
            assert_eq!(found, expected, "{cluster} {running} {target}");
        }
    }

    #[test]
    fn the_leader_decides_the_cluster_version() {
        for (cluster, downgrade, servers, expected) in [
            ("", "", "3.7.1 3.6.4", Ok(Some("3.6.0"))),
            ("", "", "3.7.1 ?", Ok(Some("3.0.0"))),
            ("", "", "", Ok(Some("3.0.0"))),
            ("3.0.0", "", "3.7.1 3.7.0", Ok(Some("3.7.0"))),
            ("3.6.0", "", "3.7.1 ?", Ok(None)),
            ("3.7.0", "", "3.7.1", Ok(None)),
            ("3.7.0", "", "3.6.1", Ok(None)),
            ("3.7.0", "3.6.0", "3.7.1 3.7.1", Ok(Some("3.6.0"))),
            ("3.6.0", "3.6.0", "3.7.1 3.6.1", Ok(None)),
            ("3.7.0", "3.5.0", "3.7.1", Err(())),
            ("3.7.0", "3.6.0", "3.6.1", Err(())),
        ] {
            let servers: Vec<_> = servers.split_whitespace().map(|text| Version::parse(text).ok()).collect();
            let found = membership(cluster, downgrade).decide_version(&servers).map_err(drop);
            let expected = expected.map(|text: Option<&str>| text.map(|text| Version::parse(text).unwrap()));
            assert_eq!(found, expected, "{cluster} {downgrade} {servers:?}");
        }
    }

    #[test]
    fn when_a_downgrade_is_over() {
        let runs = |text: &str| Version::parse(text).ok();
        let running = membership("3.6.0", "3.6.0");
        assert!(running.downgrade_finished(&[runs("3.6.1"), runs("3.6.4")]));
        assert!(!running.downgrade_finished(&[runs("3.6.1"), runs("3.7.1")]));
        assert!(!running.downgrade_finished(&[runs("3.6.1"), None]));
        assert!(!membership("3.6.0", "").downgrade_finished(&[runs("3.6.1")]));
    }
}
