//! The checks that a request meets when its entry is applied. Go etcd has changed some in patch releases.
//!
//! Members that apply one entry with different checks get different keys. So below the cluster version 3.7, Quorate uses
//! the checks of its Go peers.

use serde::{Deserialize, Serialize};
use units::Index;

/// The patch releases in which a minor release of etcd 3 has changed its checks.
struct MinorRelease {
    minor: u64,
    /// The first patch release of each variant after [`ApplyChecks::AnyGrant`].
    first_patches: [u64; 4],
}

const MINOR_RELEASES: [MinorRelease; 3] = [
    MinorRelease { minor: 4, first_patches: [25, 27, 42, 44] },
    MinorRelease { minor: 5, first_patches: [8, 10, 28, 30] },
    MinorRelease { minor: 6, first_patches: [0, 0, 9, 11] },
];

impl MinorRelease {
    /// The oldest listed release from `minor` on. Returns `None` from 3.7 on, where every patch has all checks.
    fn at_least(minor: u64) -> Option<&'static MinorRelease> {
        MINOR_RELEASES.iter().find(|release| release.minor >= minor)
    }
}

/// Each variant differs from the one before as its comment says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ApplyChecks {
    /// A role can be granted a range that holds no key.
    AnyGrant,
    /// Such a grant is refused. Even root needs the current auth revision to revoke a lease with keys.
    CurrentRoot,
    /// Root may always revoke a lease. Only the keys of the outermost transaction are checked so far.
    Outer,
    /// The keys of nested transactions are checked too.
    Nested,
    /// So are the lease and the `prev_kv` of each put, as in etcd 3.7.
    #[default]
    All,
}

impl ApplyChecks {
    /// The checks of a version of Go etcd, such as `3.5.16`.
    pub fn of_go(version: &str) -> Option<ApplyChecks> {
        use ApplyChecks::{All, AnyGrant, CurrentRoot, Nested, Outer};

        let (minor, patch) = minor_and_patch(version)?;
        let Some(release) = MinorRelease::at_least(minor) else { return Some(All) };

        // The minor numbers differ for a version before 3.4, which has none of the changes.
        let changes =
            release.first_patches.partition_point(|first| (release.minor, *first) <= (minor, patch));
        Some([AnyGrant, CurrentRoot, Outer, Nested, All][changes])
    }

    pub fn is_all(&self) -> bool {
        *self == ApplyChecks::All
    }
}

fn minor_and_patch(version: &str) -> Option<(u64, u64)> {
    let mut numbers = version.strip_prefix("3.")?.split(['.', '-', '+']).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

struct GoMember<'a> {
    name: &'a str,
    version: &'a str,
    checks: ApplyChecks,
}

/// Takes the names and versions of the Go members. If their checks of transactions differ, says which release to install
/// where. Only root can meet the other differences.
pub fn conflict<'a>(members: impl IntoIterator<Item = (&'a str, &'a str)>) -> Option<String> {
    let members: Vec<_> = members
        .into_iter()
        .filter_map(|(name, version)| {
            // The variants up to `Outer` check transactions alike.
            let checks = ApplyChecks::of_go(version)?.max(ApplyChecks::Outer);
            Some(GoMember { name, version, checks })
        })
        .collect();
    if members.iter().all(|member| member.checks == members[0].checks) {
        return None;
    }

    let step = |GoMember { name, version, .. }: &GoMember<'_>| {
        let (minor, _) = minor_and_patch(version)?;
        let MinorRelease { minor, first_patches: [.., patch] } = MinorRelease::at_least(minor)?;
        Some(format!("3.{minor}.{patch} or later on {name} (now {version})"))
    };
    let steps: Vec<String> =
        members.iter().filter(|member| !member.checks.is_all()).filter_map(step).collect();

    Some(format!(
        "the Go members check different permissions in a transaction, so with authentication their keys can come to \
         differ; first install etcd {}",
        steps.join(", and ")
    ))
}

/// The checks that a member has chosen. The greater of two choices rests on the later evidence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Choice {
    /// About the log index at which Go members were first seen to have these checks; 0 if none was ever seen.
    pub seen_at: Index,
    pub checks: ApplyChecks,
}

#[cfg(test)]
mod tests {
    use super::{ApplyChecks::*, *};

    #[test]
    fn each_release_has_its_checks() {
        for (checks, versions) in [
            (Some(AnyGrant), "3.3.27 3.4.23 3.5.0 3.5.7"),
            (Some(CurrentRoot), "3.4.25 3.4.26 3.5.8 3.5.9"),
            (Some(Outer), "3.4.27 3.4.41 3.5.10 3.5.27 3.6.0-rc.1 3.6.8"),
            (Some(Nested), "3.4.42 3.4.43 3.5.28 3.5.29 3.6.9 3.6.10"),
            (Some(All), "3.4.44 3.5.30 3.6.11 3.7.0 3.8.0-alpha.0"),
            (None, "3.5 not_decided"),
        ] {
            versions
                .split(' ')
                .for_each(|version| assert_eq!(ApplyChecks::of_go(version), checks, "{version}"));
        }
    }

    #[test]
    fn a_conflict_names_every_member_that_lacks_a_check() {
        assert_eq!(conflict([]), None);
        assert_eq!(conflict([("a", "3.4.23"), ("b", "3.5.16")]), None);
        let advice = conflict([("a", "3.5.16"), ("b", "3.6.9"), ("c", "3.7.5")]).unwrap();
        assert!(advice.ends_with("3.5.30 or later on a (now 3.5.16), and 3.6.11 or later on b (now 3.6.9)"));
    }
}
