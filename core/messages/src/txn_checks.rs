//! The permission checks that a transaction meets when its entry is applied. Go etcd has added some in patch releases.
//!
//! Members that apply one entry with different checks get different keys. So below the cluster version 3.7, Quorate uses
//! the checks of its Go peers.

use serde::{Deserialize, Serialize};

/// For each minor release of etcd 3, the first patch releases with [`TxnChecks::Nested`] and with [`TxnChecks::All`].
const FIRST_PATCHES: [(u64, u64, u64); 3] = [(4, 42, 44), (5, 28, 30), (6, 9, 11)];

/// Each variant includes the checks of the one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TxnChecks {
    /// The keys of the outermost transaction.
    Outer,
    /// The keys of nested transactions.
    Nested,
    /// The lease and the `prev_kv` of each put, as in etcd 3.7.
    #[default]
    All,
}

impl TxnChecks {
    /// The checks of a version of Go etcd, such as `3.5.16`.
    pub fn of_go(version: &str) -> Option<TxnChecks> {
        let (minor, patch) = minor_and_patch(version)?;
        Some(match FIRST_PATCHES.iter().find(|(of, ..)| *of >= minor) {
            Some((of, nested, _)) if *of > minor || patch < *nested => TxnChecks::Outer,
            Some((.., all)) if patch < *all => TxnChecks::Nested,
            _ => TxnChecks::All,
        })
    }

    pub fn is_all(&self) -> bool {
        *self == TxnChecks::All
    }
}

fn minor_and_patch(version: &str) -> Option<(u64, u64)> {
    let mut numbers = version.strip_prefix("3.")?.split(['.', '-', '+']).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Takes the names and versions of the Go members. If their checks differ, says which release to install where.
pub fn conflict<'a>(members: impl IntoIterator<Item = (&'a str, &'a str)>) -> Option<String> {
    let members: Vec<_> = members
        .into_iter()
        .filter_map(|(name, version)| Some((name, version, TxnChecks::of_go(version)?)))
        .collect();
    if members.iter().all(|(.., checks)| *checks == members[0].2) {
        return None;
    }
    let step = |(name, version, _): &(&str, &str, TxnChecks)| {
        let (minor, _) = minor_and_patch(version)?;
        let (minor, _, patch) = FIRST_PATCHES.iter().find(|(of, ..)| *of >= minor)?;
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

/// The checks that a member has chosen. Of two choices, the greater rests on the later evidence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Choice {
    /// About the log index at which Go members were first seen to have these checks; 0 if none was ever seen.
    pub seen_at: u64,
    pub checks: TxnChecks,
}

#[cfg(test)]
mod tests {
    use super::{TxnChecks::*, *};

    #[test]
    fn each_release_has_its_checks() {
        for (checks, versions) in [
            (Some(Outer), "3.3.27 3.4.23 3.4.41 3.5.0 3.5.27 3.6.0-rc.1 3.6.8"),
            (Some(Nested), "3.4.42 3.4.43 3.5.28 3.5.29 3.6.9 3.6.10"),
            (Some(All), "3.4.44 3.5.30 3.6.11 3.7.0 3.8.0-alpha.0"),
            (None, "3.5 not_decided"),
        ] {
            versions
                .split(' ')
                .for_each(|version| assert_eq!(TxnChecks::of_go(version), checks, "{version}"));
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
