//! A cluster that has grown from the member `a`, and a process that has founded a cluster with the same IDs.

use crate::hosts::{Hosts, new_cluster, url};
use disk::sim::SimDisk;
use proto::etcdserverpb as pb;
use server::{Config, Exit, PeerEvent};
use std::sync::Arc;

const CALLER: usize = 1;

/// Returns the hosts of `a`, `b` and `c`, of which `a` has been killed.
fn cluster_without_founder() -> Hosts {
    let mut hosts = Hosts::found("a", |config| config.api.strict_reconfig_check = false);
    for name in ["b", "c"] {
        hosts.call(0, "MemberAdd", &pb::MemberAddRequest { peer_ur_ls: vec![url(name)], is_learner: false });
        hosts.pass_seconds(1);
        let members = hosts.all[0].member().state().members();
        let id = members.iter().find(|member| member.peer_urls == [url(name)]).unwrap().id;
        let joined = hosts.join(name, id, |_| {});
        hosts.until(|all| all[joined].accepts_clients);
    }
    hosts.kill(0);
    hosts
}

/// Starts `a` without data, and lets `b` call it for 20 seconds. The transport refuses `b`'s raft messages.
fn start_empty(hosts: &mut Hosts, configure: impl Fn(&mut Config)) -> usize {
    let empty = hosts.start(Arc::new(SimDisk::new()), new_cluster("a", 'a'), configure);
    hosts.all[empty].is_deaf = true;
    hosts.all[empty].server.member_mut().campaign_once_applied();
    let id = hosts.all[CALLER].member().settings().member_id;
    for _ in 0..20 {
        hosts.all[empty].driver.peer_events.push(PeerEvent::UnknownCaller {
            id,
            urls: vec![url("b")],
            is_foreign: false,
        });
        hosts.pass_seconds(1);
    }
    empty
}

fn expect_only_alert(hosts: &mut Hosts, empty: usize) {
    assert!(hosts.all[empty].end.is_none());
    assert_eq!(hosts.all[empty].server.upkeep().unknown_callers(), 1);
    hosts.put(empty, "value");
    hosts.pass_seconds(5);
    assert_eq!(hosts.all[empty].server.upkeep().unknown_callers(), 0, "the caller has fallen silent");
}

#[test]
fn an_emptied_founder_stops_if_its_former_peers_have_a_leader() {
    let mut hosts = cluster_without_founder();
    let empty = start_empty(&mut hosts, |_| {});
    assert!(matches!(hosts.all[empty].end, Some(Ok(Exit::Stray))));
    hosts.put(CALLER, "value");
}

#[test]
fn an_emptied_founder_serves_nothing_even_beside_one_former_peer() {
    let mut hosts = cluster_without_founder();
    hosts.kill(2);
    let empty = start_empty(&mut hosts, |_| {});
    assert!(matches!(hosts.all[empty].end, Some(Ok(Exit::Stray))));
    assert!(!hosts.all[empty].accepts_clients);
}

/// A restore has given the cluster other IDs than the founder's flags do.
#[test]
fn a_founder_is_known_by_its_peer_url_to_a_cluster_with_other_ids() {
    for (name, has_keys, is_stray) in [("a", false, true), ("d", false, false), ("a", true, false)] {
        let mut hosts = cluster_without_founder();
        let configure = |config: &mut Config| config.upkeep.process.peer_urls = vec![url(name)];
        let empty = hosts.start(Arc::new(SimDisk::new()), new_cluster("d", 'd'), configure);
        if has_keys {
            hosts.until(|all| all[empty].accepts_clients);
            hosts.put(empty, "value");
        }
        let id = hosts.all[CALLER].member().settings().member_id;
        for _ in 0..10 {
            hosts.all[empty].driver.peer_events.push(PeerEvent::UnknownCaller {
                id,
                urls: vec![url("b")],
                is_foreign: true,
            });
            hosts.pass_seconds(1);
        }

        assert_eq!(matches!(hosts.all[empty].end, Some(Ok(Exit::Stray))), is_stray, "{name}");
        assert_eq!(hosts.all[empty].accepts_clients, !is_stray, "{name}");
        assert_eq!(
            hosts.all[empty].server.upkeep().unknown_callers(),
            0,
            "that alert is about equal cluster IDs"
        );
    }
}

#[test]
fn only_a_founder_that_others_can_reach_waits_for_callers() {
    for (peer_url, waits) in
        [("http://a:2380", true), ("http://localhost:2380", false), ("https://[::1]:2380", false)]
    {
        let mut hosts = cluster_without_founder();
        let configure = |config: &mut Config| config.upkeep.process.peer_urls = vec![peer_url.into()];
        let founder = hosts.start(Arc::new(SimDisk::new()), new_cluster("d", 'd'), configure);

        hosts.until(|all| all[founder].member().is_published());
        hosts.step();
        assert_eq!(hosts.all[founder].accepts_clients, !waits, "{peer_url}");
        hosts.pass_seconds(1);
        assert!(hosts.all[founder].accepts_clients, "{peer_url}");
    }
}

#[test]
fn data_that_was_forced_is_never_a_stray() {
    let mut hosts = cluster_without_founder();
    let empty = start_empty(&mut hosts, |config| config.upkeep.findings.was_forced = true);
    expect_only_alert(&mut hosts, empty);
}

#[test]
fn a_former_stray_is_judged_again_before_it_serves() {
    let was_stray = |config: &mut Config| config.upkeep.findings.was_stray = true;
    let mut hosts = cluster_without_founder();
    hosts.pass_seconds(3);
    let first = start_empty(&mut hosts, was_stray);
    assert!(matches!(hosts.all[first].end, Some(Ok(Exit::Stray))) && !hosts.all[first].accepts_clients);
    hosts.kill(CALLER);
    hosts.kill(2);
    let second = start_empty(&mut hosts, was_stray);
    assert!(hosts.all[second].end.is_none() && hosts.all[second].accepts_clients);
}
