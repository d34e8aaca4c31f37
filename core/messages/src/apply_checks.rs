//! The checks that a request meets when its entry is applied. Go etcd has changed some in patch releases.
//!
//! Members that apply one entry with different checks get different keys. So below the cluster version 3.7, Quorate uses
//! the checks of its Go peers.

use serde::{Deserialize, Serialize};

/// For each minor release of etcd 3, the first patch release of each variant after [`ApplyChecks::AnyGrant`].
const FIRST_PATCHES: [(u64, [u64; 4]); 3] = [(4, [25, 27, 42, 44]), (5, [8, 10, 28, 30]), (6, [0, 0, 9, 11])];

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
        let (minor, patch) = minor_and_patch(version)?;
        use ApplyChecks::{All, AnyGrant, CurrentRoot, Nested, Outer};
        let Some((of, patches)) = FIRST_PATCHES.iter().find(|(of, _)| *of >= minor) else { return Some(All) };
        Some(
            [AnyGrant, CurrentRoot, Outer, Nested, All]
                [patches.partition_point(|first| (*of, *first) <= (minor, patch))],
        )
    }

    pub fn is_all(&self) -> bool {
        *self == ApplyChecks::All
    }
}

fn minor_and_patch(version: &str) -> Option<(u64, u64)> {
    let mut numbers = version.strip_prefix("3.")?.split(['.', '-', '+']).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Takes the names and versions of the Go members. If their checks of transactions differ, says which release to install
/// where. Only root can meet the other differences.
pub fn conflict<'a>(members: impl IntoIterator<Item = (&'a str, &'a str)>) -> Option<String> {
    let members: Vec<_> = members
        .into_iter()
        .filter_map(|(name, version)| {
            Some((name, version, ApplyChecks::of_go(version)?.max(ApplyChecks::Outer)))
        })
        .collect();
    if members.iter().all(|(.., checks)| *checks == members[0].2) {
        return None;
    }
    let step = |(name, version, _): &(&str, &str, ApplyChecks)| {
        let (minor, _) = minor_and_patch(version)?;
        let (minor, [.., patch]) = FIRST_PATCHES.iter().find(|(of, ..)| *of >= minor)?;
        Some(format!("3.{minor}.{patch} or later on {name} (now {version})"))
    };
    let steps: Vec<String> =
        members.iter().filter(|(.., checks)| !checks.is_all()).filter_map(step).collect();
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
    pub seen_at: u64,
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
