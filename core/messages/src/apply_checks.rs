//! The permission checks that a member makes when it applies an entry. Go etcd has changed some of them in patch releases.
//!
//! Members that apply one entry with different checks end up with different data. So while the cluster version is below
//! 3.7, Quorate uses the checks of its Go peers.

use serde::{Deserialize, Serialize};
use units::Index;

/// For one minor release of Go etcd (3.`minor`), the patch releases that changed the permission checks made when applying
/// an entry.
struct MinorRelease {
    minor: u64,
    /// The patch release that introduced each set of permission checks, in the order of the [`ApplyChecks`] variants. The
    /// oldest variant, [`ApplyChecks::AnyGrant`], has no element.
    first_patches: [u64; 4],
}

const MINOR_RELEASES: [MinorRelease; 3] = [
    MinorRelease { minor: 4, first_patches: [25, 27, 42, 44] },
    MinorRelease { minor: 5, first_patches: [8, 10, 28, 30] },
    MinorRelease { minor: 6, first_patches: [0, 0, 9, 11] },
];

impl MinorRelease {
    /// Returns the oldest entry of `MINOR_RELEASES` whose minor version is at least `minor`. Returns `None` from etcd 3.7
    /// on, where every patch release makes all permission checks.
    fn at_least(minor: u64) -> Option<&'static MinorRelease> {
        MINOR_RELEASES.iter().find(|release| release.minor >= minor)
    }
}

/// The sets of permission checks that releases of Go etcd make when they apply an entry, oldest first. Each variant's
/// comment says how it differs from the one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ApplyChecks {
    /// The oldest behavior: a role can be granted a permission on an empty key range.
    AnyGrant,
    /// Granting a permission on an empty key range is refused. A request to revoke a lease that has keys must carry the
    /// current auth revision, even if it comes from root.
    CurrentRoot,
    /// Root may always revoke a lease. In a transaction, permissions are checked only for the keys at the outermost level.
    Outer,
    /// Permissions are also checked for the keys of nested transactions, not only for those of the outermost one.
    Nested,
    /// Each put in a transaction also needs the permissions for its lease and its `prev_kv` option, as in etcd 3.7.
    #[default]
    All,
}

impl ApplyChecks {
    /// Returns the permission checks that a Go etcd version, such as `3.5.16`, makes when it applies an entry.
    pub fn of_go(version: &str) -> Option<ApplyChecks> {
        use ApplyChecks::{All, AnyGrant, CurrentRoot, Nested, Outer};

        let (minor, patch) = minor_and_patch(version)?;
        let Some(release) = MinorRelease::at_least(minor) else { return Some(All) };

        // Count the changes of the checks that this version includes. For a version before 3.4, `release` is 3.4, so
        // compare the minor number too: the count is then 0.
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

/// Takes the name and version of each member that runs Go etcd. If these versions check the permissions of transactions
/// differently, returns a message that says which release to install on which member. Differences in other permission
/// checks are ignored, because they affect only root's requests.
pub fn conflict<'a>(members: impl IntoIterator<Item = (&'a str, &'a str)>) -> Option<String> {
    let members: Vec<_> = members
        .into_iter()
        .filter_map(|(name, version)| {
            // `Outer` and all older variants check transactions in the same way, so treat them as equal.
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

/// The permission checks that a member has chosen to make when it applies entries, to match its Go etcd peers. Values are
/// ordered by `seen_at`, so the greater of two is based on the more recent observation of those peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Choice {
    /// The approximate log index at which Go etcd members were first seen to use the permission checks in `checks`; 0 if
    /// no Go member was ever seen.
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
