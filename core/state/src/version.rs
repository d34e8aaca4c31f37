//! Cluster versions, storage schema versions, and the minimum version that a log entry requires.
//!
//! The cluster version is the lowest major.minor that any member runs, and each member's schema follows it. Migrating
//! from 3.5 to 3.6 adds `meta/storageVersion`; from 3.6 to 3.7 only that value changes.

use bytes::Bytes;
use proto::{Message, etcdserverpb as pb, raftpb};
use std::fmt;
use units::Term;

/// The etcd release that this server implements.
pub const SERVER: Version = Version { major: 3, minor: 7, patch: 5 };
/// The releases that a member reports under a version cap. Clients enable features by the patch number: kube-apiserver
/// serves lists from its cache only from 3.4.31 and 3.5.13 on.
pub const CAPPED: [Version; 3] = [
    Version { major: 3, minor: 4, patch: 45 },
    Version { major: 3, minor: 5, patch: 37 },
    Version { major: 3, minor: 6, patch: 18 },
];
/// Proposed as the cluster version while members' versions are unknown.
pub const UNDECIDED: Version = Version::new(3, 0);
pub const V3_4: Version = Version::new(3, 4);
pub const V3_5: Version = Version::new(3, 5);
pub const V3_6: Version = Version::new(3, 6);
pub const V3_7: Version = Version::new(3, 7);

/// Why a version is unusable: it is malformed, unsupported, or not a valid downgrade target.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{0:?} is not a version")]
    Syntax(String),
    #[error("version \"{0}\" is not supported")]
    Unsupported(Version),
    #[error("invalid downgrade target")]
    DowngradeTarget,
}

/// Why the storage schema cannot be migrated. The texts are etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MigrationError {
    #[error("cannot detect storage schema version")]
    Undetected,
    #[error("cannot create migration plan: changing major storage version is not supported")]
    MajorChange,
    #[error("cannot create migration plan: version \"{0}\" is not supported")]
    Unsupported(Version),
    #[error(
        "cannot downgrade storage, WAL contains newer entries, as the target version ({to}) is lower than the \
         version ({log}) detected from WAL logs"
    )]
    NewerEntries { to: Version, log: Version },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    pub major: u64,
    pub minor: u64,
    pub patch: u64,
}

impl Version {
    pub const fn new(major: u64, minor: u64) -> Version {
        Version { major, minor, patch: 0 }
    }

    /// Parses `X.Y.Z`. An optional pre-release or build suffix is dropped.
    pub fn parse(text: &str) -> Result<Version, Error> {
        let numbers = text.split(['-', '+']).next().unwrap_or_default();
        let mut parts = numbers.split('.').map(|part| {
            let is_digits = part.bytes().all(|b| b.is_ascii_digit());
            if is_digits { part.parse::<u64>().ok() } else { None }
        });

        match (parts.next(), parts.next(), parts.next(), parts.next()) {
            (Some(Some(major)), Some(Some(minor)), Some(Some(patch)), None) => {
                Ok(Version { major, minor, patch })
            }
            _ => Err(Error::Syntax(text.to_owned())),
        }
    }

    /// Parses the target of a downgrade request, `X.Y` or `X.Y.Z`. The patch number is ignored.
    pub fn parse_target(text: &str) -> Result<Version, Error> {
        let version = Version::parse(text).or_else(|_| Version::parse(&format!("{text}.0")))?;
        Ok(version.minor_only())
    }

    /// Returns this version with the patch number set to 0.
    pub const fn minor_only(self) -> Version {
        Version::new(self.major, self.minor)
    }

    /// Formats the version as `X.Y`, as in Downgrade responses and log messages.
    pub fn short(self) -> String {
        format!("{}.{}", self.major, self.minor)
    }

    /// The only version to which a cluster at this version may be downgraded.
    pub fn downgrade_target(self) -> Option<Version> {
        Some(Version::new(self.major, self.minor.checked_sub(1)?))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

/// The cluster version may rise within its major version, or fall by one minor version.
pub fn cluster_version_may_change(from: Version, to: Version) -> bool {
    let from = from.minor_only();
    let to = to.minor_only();
    from.downgrade_target() == Some(to) || (from.major == to.major && from < to)
}

/// Detects the schema version. Without a `storageVersion` row it is 3.5 if a term is stored, and otherwise unknown
/// (3.4, or 3.5 before its first snapshot).
pub fn detect_storage(row: Option<Version>, term: Term) -> Option<Version> {
    row.or_else(|| (term != Term::ZERO).then_some(V3_5))
}

/// The schema version to migrate to: the cluster version, if that is decided and differs from `storage`.
pub(crate) fn storage_target(storage: Option<Version>, cluster: Option<Version>) -> Option<Version> {
    let cluster = cluster.filter(|version| *version != UNDECIDED)?.minor_only();
    (storage.map(Version::minor_only) != Some(cluster)).then_some(cluster)
}

/// Plans a schema migration, and returns the version after each step. `log` is the oldest etcd version that understands all
/// log entries since the last snapshot (see [`entry_version`]).
pub fn migration(from: Version, to: Version, log: Option<Version>) -> Result<Vec<Version>, MigrationError> {
    let from = from.minor_only();
    let to = to.minor_only();
    if from.major != to.major {
        return Err(MigrationError::MajorChange);
    }

    let mut steps = Vec::new();
    let mut at = from;
    while at != to {
        let up = at < to;
        let next = Version::new(at.major, if up { at.minor + 1 } else { at.minor - 1 });
        // Each step between adjacent versions applies or reverts the schema changes of the newer version. Only the changes
        // of 3.6 and 3.7 are known.
        let changed = at.max(next);
        if !(V3_6..=V3_7).contains(&changed) {
            return Err(MigrationError::Unsupported(changed));
        }

        steps.push(next);
        at = next;
    }

    match log {
        Some(log) if to < from && to < log => Err(MigrationError::NewerEntries { to, log }),
        _ => Ok(steps),
    }
}

/// The value of the `storageVersion` row; `None` before 3.6, which has no such row.
pub fn storage_row(version: Version) -> Option<Bytes> {
    let version = version.minor_only();
    (version >= V3_6).then(|| version.to_string().into())
}

/// Checks that this server can open a backend with this schema.
pub(crate) fn storage_supported(storage: Version) -> Result<(), Error> {
    if storage.minor_only() < V3_5 || storage.minor_only() > SERVER.minor_only() {
        return Err(Error::Unsupported(storage));
    }
    Ok(())
}

/// Returns the oldest release that understands `entry`. Returns `None` if etcd 3.5 understands it. Older releases do
/// not matter, because storage is never downgraded below 3.5.
pub fn entry_version(entry: &raftpb::Entry) -> Option<Version> {
    if entry.r#type() != raftpb::EntryType::EntryNormal {
        return None;
    }

    let data = entry.data.clone().unwrap_or_default();
    let test = pb::InternalRaftRequest::decode(data).ok()?.downgrade_version_test?;
    let version = Version::parse(&test.ver).unwrap_or(V3_6);
    Some(version.max(V3_6))
}

#[cfg(test)]
mod tests {
    use super::*;
    use units::Index;

    #[test]
    fn parsing() {
        assert_eq!(Version::parse("3.7.5"), Ok(SERVER));
        assert_eq!(Version::parse("3.8.0-alpha.0+git"), Ok(Version::new(3, 8)));
        assert_eq!(Version::parse_target("3.6"), Ok(V3_6));
        assert_eq!(Version::parse_target("3.6.9"), Ok(V3_6));
        for bad in ["", "3", "3.6", "3.6.x", "3.6.0.0", "+3.6.0", "v3.6.0"] {
            assert!(Version::parse(bad).is_err(), "{bad:?}");
        }
        assert!(Version::parse_target("3").is_err());
        assert_eq!((SERVER.to_string(), SERVER.short()), ("3.7.5".to_owned(), "3.7".to_owned()));
    }

    #[test]
    fn the_schema_follows_the_cluster() {
        assert_eq!(detect_storage(None, Term::ZERO), None);
        assert_eq!(detect_storage(None, Term(2)), Some(V3_5));
        assert_eq!(detect_storage(Some(V3_7), Term(2)), Some(V3_7));
        assert_eq!(storage_target(Some(V3_5), None), None);
        assert_eq!(storage_target(Some(V3_5), Some(UNDECIDED)), None);
        assert_eq!(storage_target(Some(V3_5), Some(V3_7)), Some(V3_7));
        assert_eq!(storage_target(Some(V3_7), Some(V3_7)), None);
        assert_eq!(storage_target(None, Some(V3_7)), Some(V3_7));
    }

    #[test]
    fn migrations() {
        assert_eq!(migration(V3_5, V3_7, None), Ok(vec![V3_6, V3_7]));
        assert_eq!(migration(V3_7, V3_6, Some(V3_5)), Ok(vec![V3_6]));
        assert_eq!(migration(V3_7, V3_5, None), Ok(vec![V3_6, V3_5]));
        assert_eq!(migration(V3_6, V3_7, Some(Version::new(3, 9))), Ok(vec![V3_7]));
        assert!(migration(V3_7, V3_6, Some(V3_7)).is_err());
        for (from, to, unknown) in
            [((3, 6), (3, 9), "3.8.0"), ((3, 9), (3, 7), "3.9.0"), ((3, 5), (3, 4), "3.5.0")]
        {
            let version = |(major, minor)| Version::new(major, minor);
            let error = migration(version(from), version(to), None).unwrap_err().to_string();
            assert_eq!(
                error,
                format!("cannot create migration plan: version \"{unknown}\" is not supported")
            );
        }
        assert!(migration(V3_7, Version::new(4, 0), None).unwrap_err().to_string().contains("major"));
        assert_eq!((storage_row(V3_6), storage_row(V3_5)), (Some("3.6.0".into()), None));
        assert!(storage_supported(Version::new(3, 8)).is_err());
        assert!(storage_supported(V3_7).is_ok());
    }

    #[test]
    fn cluster_version_steps() {
        for (from, to, may) in [
            (V3_6, V3_7, true),
            (UNDECIDED, V3_7, true),
            (V3_7, V3_6, true),
            (V3_7, V3_5, false),
            (V3_7, V3_7, false),
            (V3_7, Version::new(4, 0), false),
        ] {
            assert_eq!(cluster_version_may_change(from, to), may, "{from} to {to}");
        }
    }

    #[test]
    fn entries_need_no_more_than_3_5_but_the_test_marker() {
        let entry = |request: pb::InternalRaftRequest| {
            raftpb::Entry::new(
                raftpb::EntryType::EntryNormal,
                Term(1),
                Index(1),
                request.encode_to_vec().into(),
            )
        };
        let put = pb::InternalRaftRequest { put: Some(pb::PutRequest::default()), ..Default::default() };
        assert_eq!(entry_version(&entry(put)), None);
        let marker = pb::DowngradeVersionTestRequest { ver: "3.8.0".into() };
        let marked = pb::InternalRaftRequest { downgrade_version_test: Some(marker), ..Default::default() };
        assert_eq!(entry_version(&entry(marked)), Some(Version::new(3, 8)));
    }
}
