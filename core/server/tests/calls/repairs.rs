//! A damaged member among intact ones, until it asks for a copy or is admitted. The simulation plays whole repairs.

use crate::{
    hosts::{Host, Hosts, like_go, new_cluster, url},
    repair_files::{damage, flags, founded, open},
};
use data_dir::Part;
use disk::sim::SimDisk;
use member::Cause;
use proto::raftpb::MessageType;
use server::Exit;
use std::sync::Arc;
use upkeep::repair::Step;

/// Starts all of `names` but the last. The first one leads.
fn intact(names: &str) -> Hosts {
    let mut hosts = Hosts::default();
    for name in names[..names.len() - 1].chars() {
        hosts.start(Arc::new(SimDisk::new()), new_cluster(names, name), |_| {});
    }
    hosts.all[0].server.member_mut().campaign_once_applied();
    hosts.until(|all| all.iter().all(|host| host.accepts_clients));
    hosts
}

/// Starts the last of `names` with a damaged part.
pub fn with_damaged(mut hosts: Hosts, names: &str, part: Part) -> Hosts {
    let files = founded(names);
    files.record(damage(part)).unwrap();
    let start::Started { opened, findings, .. } = open(&files, flags(), 0).unwrap();
    hosts.run(opened, vec![url(&names[names.len() - 1..])], |config| {
        config.upkeep.findings = findings.clone()
    });
    hosts
}

fn among_go(names: &str, part: Part) -> Hosts {
    let mut hosts = intact(names);
    hosts.all.iter_mut().for_each(|host| host.interceptor = like_go);
    with_damaged(hosts, names, part)
}

fn offers(all: &[Host]) -> Vec<usize> {
    all.iter().map(|host| host.snapshots_sent).collect()
}

#[test]
fn the_leader_is_asked_first_for_a_database() {
    let mut hosts = with_damaged(intact("abc"), "abc", Part::Database);
    hosts.until(|all| offers(all) != [0; 3]);
    assert_eq!(offers(&hosts.all), [1, 0, 0]);
}

#[test]
fn a_leader_that_the_others_contradict_hands_over_before_a_member_is_admitted() {
    let mut hosts = intact("abcd");
    hosts.all[1].garbles_entries = true;
    hosts.put(0, "value?");
    let wrong = hosts.all[1].member().settings().member_id;
    hosts.all[0].server.member_mut().transfer_leader(wrong);
    hosts.until(|all| all[1].member().consensus().is_leader());
    let mut hosts = with_damaged(hosts, "abcd", Part::Log);
    hosts.until(|all| matches!(all[3].end, Some(Ok(Exit::Restart))));
    assert!(!hosts.all[1].member().consensus().is_leader());
}

#[test]
fn a_leader_without_a_database_hands_over_to_the_intact_voters_in_turn() {
    let mut hosts = with_damaged(intact("abc"), "abc", Part::Database);
    // A stand-in takes the members from its log, and so can campaign, only once it has heard no leader.
    hosts.all[2].is_deaf = true;
    hosts.step();
    hosts.all[2].is_deaf = false;
    hosts.pass_seconds(1);
    let damaged = hosts.all[2].member().settings().member_id;
    let mut leader = 0;
    let successors = [(); 2].map(|()| {
        let term = hosts.all[leader].member().consensus().status().term;
        hosts.all[leader].server.member_mut().transfer_leader(damaged);
        let succeeds = |host: &Host| {
            host.member().consensus().is_leader() && host.member().consensus().status().term == term + 2
        };
        hosts.until(|all| all.iter().any(succeeds));
        leader = hosts.all.iter().position(succeeds).unwrap();
        leader
    });
    assert!(matches!(successors, [0, 1] | [1, 0]), "{successors:?}");
}

#[test]
fn the_others_know_of_a_repair_for_as_long_as_the_member_runs() {
    let steps =
        |host: &Host| Vec::from_iter(host.server.upkeep().repair_steps(host.member()).map(|(_, step)| step));
    let mut hosts = with_damaged(intact("abc"), "abc", Part::Database);
    hosts.until(|all| !steps(&all[1]).is_empty());
    for _ in 0..25 {
        hosts.step();
        assert_eq!(steps(&hosts.all[1]), [Step::FetchesDatabase]);
    }
    hosts.kill(2);
    hosts.until(|all| steps(&all[1]).is_empty());
}

#[test]
fn among_go_members_the_log_is_given_up_only_after_several_election_timeouts() {
    let mut hosts = among_go("abc", Part::Database);
    hosts.pass_seconds(2);
    assert!(hosts.all[2].end.is_none());
    hosts.until(|all| all[2].damage() == Some(Cause::Damage(Part::Log)));
}

#[test]
fn under_a_go_leader_a_member_is_admitted_once_every_voter_has_told_its_term() {
    let mut hosts = among_go("abcde", Part::Log);
    hosts.all[3].is_deaf = true;
    hosts.pass_seconds(4);
    assert!(hosts.all[4].end.is_none());
    hosts.all[3].is_deaf = false;
    hosts.until(|all| matches!(all[4].end, Some(Ok(Exit::Restart))));
}

#[test]
fn under_a_go_leader_a_second_emptied_member_voids_the_terms_that_were_told_before() {
    let mut hosts = among_go("abcde", Part::Log);
    hosts.kill(3);
    hosts.pass_seconds(4);

    // This voter has told its term, and may since have voted for the member that now comes back empty. Its heartbeat
    // responses keep the leader in office.
    hosts.all[2].lost_type = Some(MessageType::MsgPreVote);
    let mut hosts = with_damaged(hosts, "abced", Part::Log);
    hosts.pass_seconds(6);
    assert!(hosts.all[4].end.is_none());

    // Neither emptied member waits for the other.
    hosts.all[2].lost_type = None;
    hosts.until(|all| all[4..].iter().all(|host| matches!(host.end, Some(Ok(Exit::Restart)))));
}

#[test]
fn a_damaged_member_waits_for_its_peers_without_starting_again() {
    let mut hosts = with_damaged(Hosts::default(), "abc", Part::Log);
    hosts.pass_seconds(15);
    assert!(hosts.all[0].end.is_none());
}

#[test]
fn a_damaged_member_that_was_removed_exits() {
    let mut hosts = intact("abc");
    let id = open(&founded("abc"), flags(), 0).unwrap().opened.member_id;
    hosts.call(0, "MemberRemove", &proto::etcdserverpb::MemberRemoveRequest { id: id.0 });
    hosts.until(|all| all[0].member().state().members().is_removed(id));
    with_damaged(hosts, "abc", Part::Log).until(|all| matches!(all[2].end, Some(Ok(Exit::Removed))));
}
