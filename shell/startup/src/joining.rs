//! Checks before a member without a WAL joins a running cluster: the cluster's members must match `--initial-cluster`,
//! its version must be compatible, and its database must fit into the quota.

use super::{
    lost,
    refusal::{Difference, Refusal},
};
use config::Config;
use initial_cluster::{InitialMembers, Mismatch, resolver, same_addresses};
use member::restart::{self, Bootstrap};
use notation::Url;
use peer::{
    Dialer,
    bootstrap::{self, Cluster, Versions},
};
use state::{Version, version::UNDECIDED};
use std::{collections::BTreeSet, io, net::SocketAddr, ops::RangeInclusive, time::Duration};
use units::MemberId;

/// Timeout for fetching the member list from each peer.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(10);

/// Another member of the running cluster that this member joins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remote {
    pub id: MemberId,
    pub peer_urls: Vec<String>,
}

/// A member of `--initial-cluster`, with its ID in the running cluster.
#[derive(Debug, PartialEq, Eq)]
struct MatchedMember<'a> {
    name: &'a str,
    urls: &'a [Url],
    id: MemberId,
}

/// Returns the local member's and the cluster's IDs, and the other members. Error texts match etcd's.
pub(super) fn join(
    config: &Config,
    dialer: &Dialer,
    members: &InitialMembers,
) -> Result<(Bootstrap, Vec<Remote>), Refusal> {
    let name = &config.member.name;
    members.urls_of(name)?;
    members.check_duplicates()?;

    let mut cluster = bootstrap::members(&members.urls_without(name), dialer, MEMBERS_TIMEOUT, true)
        .map_err(Refusal::NoAnswer)?;
    cluster.members.sort_by_key(|member| member.id);
    let known = find_all(&cluster, members, resolver())
        .inspect_err(|_| advise_on_members(config, &cluster))
        .map_err(|difference| Refusal::OtherMembers {
            cluster: cluster.clone(),
            difference: difference.into(),
        })?;

    let member_id = known.iter().find(|member| member.name == name).expect("all entries are matched").id;
    let others: Vec<&MatchedMember<'_>> = known.iter().filter(|member| member.name != name).collect();
    if !is_compatible(&others, dialer, config.cluster.release, config.timing.request_timeout()) {
        return Err(Refusal::Incompatible);
    }

    let learners = cluster.members.iter().filter(|member| member.is_learner).count();
    if learners as i64 > config.cluster.learners_max {
        return Err(restart::Error::TooManyLearners.into());
    }
    check_quota(config, &others, dialer)?;
    if lost::has_published(&cluster, member_id) {
        return Err(restart::Error::DataGone(member_id).into());
    }

    let remotes = cluster.members.into_iter().filter(|member| member.id != member_id);
    let remotes = remotes.map(|member| Remote { id: member.id, peer_urls: member.peer_urls });
    Ok((Bootstrap::Join { member_id, cluster_id: cluster.id }, remotes.collect()))
}

/// Checks the quota against the database of the first member that tells its size.
fn check_quota(config: &Config, others: &[&MatchedMember<'_>], dialer: &Dialer) -> Result<(), Refusal> {
    let mut urls = others.iter().flat_map(|member| member.urls);
    let timeout = config.timing.election_timeout();
    match urls.find_map(|url| bootstrap::database_size(url.as_str(), dialer, timeout)) {
        Some((size, quota)) => Ok(state::space::check_new_quota(config.storage.quota_bytes, size, quota)?),
        None => Ok(()),
    }
}

/// Logs the `--initial-cluster` that matches the running cluster, or the command that adds this member to it.
fn advise_on_members(config: &Config, cluster: &Cluster) {
    let name = &config.member.name;
    let advertised = &config.advertise.peer_urls;
    let Some(own) = member_at(cluster, advertised) else {
        let endpoints: Vec<&str> =
            cluster.members.iter().flat_map(|m| &m.client_urls).map(String::as_str).collect();
        let urls: Vec<&str> = advertised.iter().map(Url::as_str).collect();
        log::warn!(
            members = initial_cluster(cluster, None),
            run = format!("etcdctl --endpoints={} member add {name} --peer-urls={}", endpoints.join(","), urls.join(",")),
            see = "docs/errors.md";
            "the running cluster has no member at --initial-advertise-peer-urls; correct that flag, or add the member first"
        );
        return;
    };

    log::warn!(
        action = format!("start with --initial-cluster={}", initial_cluster(cluster, Some((own.id, name)))),
        see = "docs/errors.md"; "--initial-cluster does not match the running cluster"
    );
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
pub(super) fn member_at<'a>(cluster: &'a Cluster, urls: &[Url]) -> Option<&'a call::peer::Member> {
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
fn is_compatible(
    others: &[&MatchedMember<'_>],
    dialer: &Dialer,
    release: Version,
    timeout: Duration,
) -> bool {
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

fn version_of(member: &MatchedMember<'_>, dialer: &Dialer, timeout: Duration) -> Option<Versions> {
    let versions = try_each_url(member, |url| bootstrap::version(url, dialer, timeout));
    if let Err(error) = &versions {
        log::warn!("remote-member-id":% = format!("{:x}", member.id), error:%; "failed to get version");
    }
    versions.ok()
}

/// Asks `member` whether a downgrade is enabled. Returns `None` if the request fails.
fn downgrade_by(member: &MatchedMember<'_>, dialer: &Dialer, timeout: Duration) -> Option<bool> {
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
fn try_each_url<T>(
    member: &MatchedMember<'_>,
    request: impl Fn(&str) -> Result<T, String>,
) -> Result<T, String> {
    let mut last = String::new();
    for url in member.urls {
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
    use crate::refusal::show;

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
