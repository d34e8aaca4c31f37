//! Asks a running cluster about a member without a WAL that joins it: which member it is, whether the cluster's version is
//! compatible, and whether its database fits into the quota. Error texts match etcd's.

use crate::Error;
use config::Config;
use initial_cluster::{InitialMembers, Mismatch, resolver, same_addresses};
use notation::Url;
use peer::{
    Dialer,
    bootstrap::{self, Cluster, Member, Versions},
};
use start::{Fit, Listing};
use state::{Version, version::UNDECIDED};
use std::{collections::BTreeSet, io, net::SocketAddr, ops::RangeInclusive, time::Duration};
use units::MemberId;

/// Timeout for fetching the member list from each peer.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(10);

/// How a running cluster differs from `--initial-cluster`.
#[derive(Debug, thiserror::Error)]
enum Difference {
    #[error("member count is unequal")]
    Count,
    #[error(
        "PeerURLs: no match found for existing member ({id:x}, [{}]), last resolver error ({})",
        .urls.join(" "),
        .last.as_ref().map(ToString::to_string).unwrap_or_default()
    )]
    Unmatched { id: MemberId, urls: Vec<String>, last: Option<Mismatch> },
}

/// A member of `--initial-cluster`, with its ID in the running cluster.
#[derive(Debug, PartialEq, Eq)]
struct MatchedMember<'a> {
    name: &'a str,
    urls: &'a [Url],
    id: MemberId,
}

/// Finds this member in the running cluster: by its entry of `--initial-cluster`, or if that flag is stale, by its advertised URLs.
pub(super) fn listing(config: &Config, dialer: &Dialer) -> Result<Listing, Error> {
    let name = &config.member.name;
    let members = config.cluster.initial_members()?;
    members.urls_of(name)?;
    members.check_duplicates()?;

    let mut cluster = match bootstrap::members(&members.urls_without(name), dialer, MEMBERS_TIMEOUT, true) {
        Ok(cluster) => cluster,
        Err(error) => return Ok(Listing::Silent(error)),
    };
    cluster.members.sort_by_key(|member| member.id);

    let own_id = match find_all(&cluster, &members, resolver()) {
        Ok(known) => known.iter().find(|member| member.name == name).expect("all entries are matched").id,
        Err(_) if let Some(own) = member_at(&cluster, &config.advertise.peer_urls) => {
            log::warn!(
                "initial-cluster" = initial_cluster(&cluster, Some((own.id, name))),
                action = "set the flag to the value in `initial-cluster`";
                "--initial-cluster does not match the running cluster; using that cluster's member list"
            );
            own.id
        }
        Err(difference) => {
            advise_to_add(config, &cluster);
            return Ok(Listing::Unlisted(format!("{}: {difference}", show(&cluster))));
        }
    };
    Ok(Listing::Listed { cluster, own_id })
}

/// Checks the versions of the other members, and the quota against the database of the first that tells its size.
pub(super) fn fit(others: &[Member], config: &Config, dialer: &Dialer) -> Fit {
    if !is_compatible(others, dialer, config.cluster.release, config.timing.request_timeout()) {
        return Fit::Incompatible;
    }

    let mut urls = others.iter().flat_map(|member| &member.peer_urls);
    let sizes = urls.find_map(|url| bootstrap::database_size(url, dialer, config.timing.election_timeout()));
    let check = |(size, quota)| state::space::check_new_quota(config.storage.quota_bytes, size, quota).err();
    sizes.and_then(check).map_or(Fit::Fits, Fit::Quota)
}

/// Logs the command that adds this member to the running cluster.
fn advise_to_add(config: &Config, cluster: &Cluster) {
    let name = &config.member.name;
    let endpoints: Vec<&str> =
        cluster.members.iter().flat_map(|m| &m.client_urls).map(String::as_str).collect();
    let urls: Vec<&str> = config.advertise.peer_urls.iter().map(Url::as_str).collect();
    log::warn!(
        members = initial_cluster(cluster, None),
        run = format!("etcdctl --endpoints={} member add {name} --peer-urls={}", endpoints.join(","), urls.join(",")),
        see = "docs/static.md#add-a-member";
        "the running cluster has no member at --initial-advertise-peer-urls; correct that flag, or add the member first"
    );
}

/// Formats the cluster as Go prints its struct.
fn show(cluster: &Cluster) -> String {
    let members: Vec<String> = cluster
        .members
        .iter()
        .map(|m| {
            format!(
                "&{{ID:{:x} RaftAttributes:{{PeerURLs:[{}] IsLearner:{}}} Attributes:{{Name:{} ClientURLs:[{}]}}}}",
                m.id,
                m.peer_urls.join(" "),
                m.is_learner,
                m.name,
                m.client_urls.join(" ")
            )
        })
        .collect();
    format!("{{ClusterID:{:x} Members:[{}] RemovedMemberIDs:[]}}", cluster.id, members.join(" "))
}

/// Formats the members as `--initial-cluster`; `own` is the local member's ID and name. The flag needs distinct names,
/// so a member whose name is empty or already taken is listed under its ID.
fn initial_cluster(cluster: &Cluster, own: Option<(MemberId, &str)>) -> String {
    let mut taken = BTreeSet::from(["", own.map_or("", |(_, name)| name)]);
    let mut pairs = Vec::new();
    for member in &cluster.members {
        let name = match own {
            Some((id, name)) if id == member.id => name.to_owned(),
            _ if taken.insert(&member.name) => member.name.clone(),
            _ => notation::hex(member.id),
        };
        pairs.extend(member.peer_urls.iter().map(|url| format!("{name}={url}")));
    }

    pairs.sort();
    pairs.join(",")
}

/// Gives each entry of `--initial-cluster` its own running member. Fails if the counts differ or a member has no match.
///
/// Equal URLs are matched before any name is resolved, because a stale record can give two names one address.
fn find_all<'a>(
    cluster: &Cluster,
    members: &'a InitialMembers,
    resolve: impl Fn(&Url) -> io::Result<Vec<SocketAddr>>,
) -> Result<Vec<MatchedMember<'a>>, Difference> {
    if cluster.members.len() != members.0.len() {
        return Err(Difference::Count);
    }

    let mut known: Vec<MatchedMember<'a>> =
        members.0.iter().map(|(name, urls)| MatchedMember { name, urls, id: MemberId::NONE }).collect();
    let mut unequal = Vec::new();
    for running in &cluster.members {
        match known.iter_mut().find(|known| is_equal(&running.peer_urls, known.urls)) {
            Some(known) if known.id == MemberId::NONE => known.id = running.id,
            _ => unequal.push(running),
        }
    }

    for running in unequal {
        let mut last = None;
        let mut unused = known.iter_mut().filter(|known| known.id == MemberId::NONE);
        let found = unused.find(|known| {
            same(&running.peer_urls, known.urls, &resolve).map_err(|it| last = Some(it)).is_ok()
        });

        match found {
            Some(known) => known.id = running.id,
            None => {
                return Err(Difference::Unmatched { id: running.id, urls: running.peer_urls.clone(), last });
            }
        }
    }
    Ok(known)
}

/// Finds the running member with these peer URLs, or else with their addresses.
pub(super) fn member_at<'a>(cluster: &'a Cluster, urls: &[Url]) -> Option<&'a Member> {
    let resolve = resolver();
    let equal = cluster.members.iter().find(|member| is_equal(&member.peer_urls, urls));
    equal.or_else(|| cluster.members.iter().find(|member| same(&member.peer_urls, urls, &resolve).is_ok()))
}

fn is_equal(running: &[String], given: &[Url]) -> bool {
    running.iter().map(String::as_str).collect::<BTreeSet<_>>() == given.iter().map(Url::as_str).collect()
}

/// Checks that a running member's peer URLs refer to the same addresses as the `given` URLs.
fn same(
    running: &[String],
    given: &[Url],
    resolve: impl Fn(&Url) -> io::Result<Vec<SocketAddr>>,
) -> Result<(), Mismatch> {
    let parse = |text: &String| Url::parse(text).map_err(|_| Mismatch::NoUrl(text.clone()));
    let mut running = running.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    running.sort();
    same_addresses(&running, given, resolve)
}

/// True if at least one peer reports a compatible cluster version, and none reports an incompatible one.
fn is_compatible(others: &[Member], dialer: &Dialer, release: Version, timeout: Duration) -> bool {
    let versions: Vec<(MemberId, Versions)> =
        others.iter().filter_map(|member| Some((member.id, version_of(member, dialer, timeout)?))).collect();
    let downgrade = others.iter().find_map(|member| downgrade_by(member, dialer, timeout)).unwrap_or(false);
    accepts(&versions, allowed(release, downgrade))
}

/// The cluster versions that this release may join.
fn allowed(release: Version, downgrade: bool) -> RangeInclusive<Version> {
    let own = release.minor_only();
    if downgrade {
        // During a downgrade the cluster still has the next higher minor version.
        let next = Version::new(own.major, own.minor + 1);
        next..=next
    } else {
        UNDECIDED..=own
    }
}

fn accepts(versions: &[(MemberId, Versions)], allowed: RangeInclusive<Version>) -> bool {
    let (lowest, highest) = allowed.into_inner();

    let mut fits = false;
    for (id, versions) in versions {
        let id = format!("{id:x}");
        let shown = versions.cluster.as_str();
        match Version::parse(shown) {
            Err(error) => log::warn!(
                "remote-member-id":% = id, "remote-member-cluster-version" = shown, error:% = error;
                "failed to parse cluster version of remote member"
            ),
            Ok(version) if version < lowest => {
                log::warn!(
                    "remote-member-id":% = id, "remote-member-cluster-version" = shown,
                    "minimum-cluster-version-supported":% = lowest;
                    "cluster version of remote member is not compatible; too low"
                );
                return false;
            }
            Ok(version) if version > highest => {
                log::warn!(
                    "remote-member-id":% = id, "remote-member-cluster-version" = shown,
                    "maximum-cluster-version-supported":% = highest;
                    "cluster version of remote member is not compatible; too high"
                );
                return false;
            }
            Ok(_) => fits = true,
        }
    }
    fits
}

fn version_of(member: &Member, dialer: &Dialer, timeout: Duration) -> Option<Versions> {
    let versions = try_each_url(member, |url| bootstrap::version(url, dialer, timeout));
    if let Err(error) = &versions {
        log::warn!("remote-member-id":% = format!("{:x}", member.id), error:%; "failed to get version");
    }
    versions.ok()
}

/// Asks `member` whether a downgrade is enabled. Returns `None` if the request fails.
fn downgrade_by(member: &Member, dialer: &Dialer, timeout: Duration) -> Option<bool> {
    let enabled = try_each_url(member, |url| bootstrap::downgrade_enabled(url, dialer, timeout));
    if let Err(error) = &enabled {
        log::warn!(
            "remote-member-id":% = format!("{:x}", member.id), error:%;
            "failed to get downgrade enabled status"
        );
    }
    enabled.ok()
}

/// Returns the first successful response, or the last error.
fn try_each_url<T>(member: &Member, request: impl Fn(&str) -> Result<T, String>) -> Result<T, String> {
    let mut last = String::new();
    for url in &member.peer_urls {
        match request(url.as_str()) {
            Ok(answer) => return Ok(answer),
            Err(error) => {
                log::warn!(
                    address:% = url, "remote-member-id":% = format!("{:x}", member.id), error:%;
                    "failed to reach the peer URL"
                );
                last = error;
            }
        }
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(members: &[(u64, &[&str])]) -> Cluster {
        let members = members.iter().map(|(id, urls)| bootstrap::Member {
            id: MemberId(*id),
            name: format!("m{id}"),
            peer_urls: urls.iter().map(|url| (*url).to_owned()).collect(),
            ..Default::default()
        });
        Cluster { id: 0xc, members: members.collect() }
    }

    fn no_dns(_: &Url) -> io::Result<Vec<SocketAddr>> {
        Err(io::Error::other("no such host"))
    }

    #[test]
    fn running_members_are_found_in_the_flags_by_their_urls() {
        let running =
            cluster(&[(3, &["http://127.0.0.1:3"]), (4, &["http://127.0.0.1:41", "http://127.0.0.1:40"])]);
        let flags = "a=http://127.0.0.1:40,a=http://127.0.0.1:41,b=http://127.0.0.1:3";
        let flags = InitialMembers::parse(flags).expect("valid");
        let found = find_all(&running, &flags, no_dns).expect("all are there");
        assert_eq!(
            found.iter().map(|k| (k.name, k.id)).collect::<Vec<_>>(),
            [("a", MemberId(4)), ("b", MemberId(3))]
        );
    }

    #[test]
    fn a_stale_address_gives_no_entry_to_two_members() {
        let one_address = |_: &Url| Ok(vec!["10.0.0.1:2380".parse().expect("an address")]);
        let running =
            cluster(&[(1, &["http://b:2380"]), (2, &["http://a:2380"]), (3, &["http://alias:2380"])]);
        let flags = InitialMembers::parse("a=http://a:2380,b=http://b:2380,c=http://c:2380").expect("valid");

        let found = find_all(&running, &flags, one_address).expect("all are there");
        assert_eq!(found.iter().map(|known| known.id.0).collect::<Vec<_>>(), [2, 1, 3]);
    }

    #[test]
    fn a_running_member_that_the_flags_do_not_know_is_named() {
        let running = cluster(&[(0x1f, &["http://127.0.0.1:3"]), (0x2f, &["http://there:4"])]);
        let outcome = |flags: &str| {
            find_all(&running, &InitialMembers::parse(flags).expect("valid"), no_dns)
                .expect_err("refused")
                .to_string()
        };
        assert_eq!(outcome("a=http://127.0.0.1:3"), "member count is unequal");
        assert_eq!(
            outcome("a=http://127.0.0.1:3,b=http://127.0.0.1:4"),
            "PeerURLs: no match found for existing member (2f, [http://there:4]), last resolver error (failed to \
             resolve \"http://there:4\" (no such host))"
        );
        assert_eq!(
            outcome("a=http://127.0.0.1:2,b=http://127.0.0.1:4"),
            "PeerURLs: no match found for existing member (1f, [http://127.0.0.1:3]), last resolver error (failed to \
             resolve \"http://127.0.0.1:3\" (no such host))"
        );
    }

    #[test]
    fn the_advised_flag_is_accepted_although_names_are_missing_or_shared() {
        let mut running =
            cluster(&[(1, &["http://a:1", "http://a:2"]), (2, &["http://b:1"]), (3, &["http://c:1"])]);
        running.members[1].name.clear();
        let flag = initial_cluster(&running, Some((MemberId(3), "m1")));
        assert_eq!(flag, "1=http://a:1,1=http://a:2,2=http://b:1,m1=http://c:1");
        assert!(find_all(&running, &InitialMembers::parse(&flag).expect("valid"), no_dns).is_ok());
    }

    #[test]
    fn the_running_cluster_is_shown_as_go_shows_it() {
        assert_eq!(
            show(&cluster(&[(0x1f, &["http://a:1", "http://a:2"])])),
            "{ClusterID:c Members:[&{ID:1f RaftAttributes:{PeerURLs:[http://a:1 http://a:2] IsLearner:false} \
             Attributes:{Name:m31 ClientURLs:[]}}] RemovedMemberIDs:[]}"
        );
    }

    #[test]
    fn which_clusters_may_be_joined() {
        for (release, downgrade, clusters, expected) in [
            ("3.7.1", false, "3.7.0", true),
            ("3.7.1", false, "3.0.0 3.7.0", true),
            ("3.7.1", false, "not_decided 3.4.0", true),
            ("3.7.1", false, "not_decided", false),
            ("3.7.1", false, "", false),
            ("3.7.1", false, "3.7.0 3.8.0", false),
            ("3.7.1", true, "3.8.0", true),
            ("3.7.1", true, "3.7.0", false),
            ("3.5.0", false, "3.5.0", true),
            ("3.5.0", false, "3.6.0", false),
        ] {
            let answers: Vec<_> = (1..)
                .zip(clusters.split_whitespace())
                .map(|(id, cluster)| {
                    (MemberId(id), Versions { cluster: cluster.to_owned(), ..Default::default() })
                })
                .collect();
            let release = Version::parse(release).expect("a version");
            assert_eq!(accepts(&answers, allowed(release, downgrade)), expected, "{release} {clusters}");
        }
    }
}
