//! A static cluster whose learner `s` is the standby in another region, and has been restored into a cluster of its own.

use crate::hosts::{Host, Hosts, layout, like_go, new_cluster, url};
use auto::Lineage;
use data_dir::DataDir;
use disk::{Disk, sim::SimDisk};
use member::restart::{self, Bootstrap};
use messages::refusal::ClientRefusal;
use proto::{etcdserverpb as pb, raftpb::HardState};
use server::Standing;
use std::{ops::Range, sync::Arc};
use units::Index;

struct Region {
    hosts: Hosts,
    names: &'static str,
    /// The hosts of the running voters.
    voters: Range<usize>,
}

impl Region {
    fn with_standby(names: &'static str) -> Region {
        let mut region = Region { hosts: Hosts::default(), names, voters: 0..0 };
        region.boot();
        region.hosts.until(|all| all.iter().all(|host| host.accepts_clients));
        region.hosts.pass_seconds(6);

        region.hosts.call(
            0,
            "MemberAdd",
            &pb::MemberAddRequest { peer_ur_ls: vec![url("s")], is_learner: true },
        );
        region.hosts.pass_seconds(1);
        assert_eq!(region.hosts.all[0].member().state().members().len(), names.len() + 1);
        region
    }

    /// Cuts the power of all voters, and starts them together. Each keeps its log, and has lost its database's commits.
    fn boot(&mut self) {
        let first = self.hosts.all.len();
        for (at, name) in self.names.chars().enumerate() {
            let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
            let new = Some(Bootstrap::NewCluster(new_cluster(self.names, name)));
            let mut opened = restart::open(
                &DataDir::new(&disk, &layout()),
                bolt::Options::default(),
                state::Options::default(),
                new,
            )
            .unwrap();

            if let Some(earlier) = self.voters.clone().nth(at) {
                self.hosts.kill(earlier);
                let node = self.hosts.all[earlier].member().consensus().node();
                let status = node.status();
                opened.log.entries = (1..).map_while(|index| node.entry(Index(index))).collect();
                opened.log.hard_state = HardState::new(status.term, status.vote, status.commit);
            }
            self.hosts
                .run(opened, vec![url(&name.to_string())], |config| config.api.strict_reconfig_check = false);
        }
        self.voters = first..self.hosts.all.len();
    }

    /// Starts a cluster of one at `address`. A restore records the old cluster as its ancestor, and a copy does not.
    fn restore(&mut self, address: char, is_copy: bool) -> usize {
        let old = self.hosts.all[0].member().settings().cluster_id;
        let ancestors = [(if is_copy { 0 } else { old }, None)].into();
        let lineage = Lineage { ancestors, ..Lineage::default() };
        let cluster = new_cluster(&address.to_string(), address);
        self.hosts
            .start(Arc::new(SimDisk::new()), cluster, |config| config.autopilot.lineage = lineage.clone())
    }

    fn all(&self, holds: impl Fn(&Host) -> bool) -> bool {
        self.hosts.all[self.voters.clone()].iter().all(holds)
    }

    fn await_serving(&mut self) {
        let voters = self.voters.clone();
        self.hosts.until(|all| all[voters.clone()].iter().all(serves));
    }
}

fn serves(host: &Host) -> bool {
    host.server.standing() == Standing::Serving && host.server.api().refusal().is_none()
}

fn reports_rival(host: &Host) -> bool {
    host.server.autopilot().dispute_count() == 1
}

fn superseded(names: &'static str) -> (Region, usize) {
    let mut region = Region::with_standby(names);
    let restored = region.restore('s', false);
    region.boot();
    region.hosts.pass_seconds(15);

    assert!(region.all(|host| host.server.standing() == Standing::Superseded && host.end.is_none()));
    assert!(
        region
            .all(|host| !host.accepts_clients
                && host.server.api().refusal() == Some(ClientRefusal::Superseded))
    );
    assert!(region.all(|host| host.messages_sent == 0 && reports_rival(host)));
    assert!(serves(&region.hosts.all[restored]) && reports_rival(&region.hosts.all[restored]));
    (region, restored)
}

#[test]
fn a_sole_voter_waits_as_long_as_the_restored_cluster_answers() {
    let (mut region, restored) = superseded("a");
    region.hosts.kill(restored);
    region.await_serving();
}

#[test]
fn one_command_revives_all_voters_and_the_loser_keeps_its_data() {
    let (mut region, restored) = superseded("abc");
    let old = region.hosts.all[0].member().settings().cluster_id;
    assert!(region.hosts.all[restored].server.keep_cluster(old + 1).is_err());
    region.hosts.all[restored].server.keep_cluster(old).unwrap();
    region.await_serving();

    region.hosts.pass_seconds(8);
    assert!(region.hosts.all[restored].end.is_none() && reports_rival(&region.hosts.all[restored]));
}

#[test]
fn a_later_decision_for_the_restored_cluster_wins() {
    let (mut region, restored) = superseded("abc");
    for kept in [0, restored] {
        let id = region.hosts.all[kept].member().settings().cluster_id;
        region.hosts.all[restored].server.keep_cluster(id).unwrap();
    }
    region.hosts.pass_seconds(15);
    assert!(region.all(|host| host.server.standing() == Standing::Superseded && host.messages_sent == 0));
}

#[test]
fn a_cluster_with_a_leader_goes_on_and_both_sides_report() {
    let mut region = Region::with_standby("abc");
    let restored = region.restore('s', false);
    region.hosts.pass_seconds(15);
    assert!(region.all(|host| serves(host) && reports_rival(host)));
    assert!(reports_rival(&region.hosts.all[restored]));

    // These members are not starting, so they may elect another leader.
    let leader = region.voters.clone().find(|host| region.hosts.all[*host].member().consensus().is_leader());
    region.hosts.kill(leader.unwrap());
    let leads = |host: &Host| host.end.is_none() && host.member().consensus().is_leader();
    region.hosts.until(|all| all[..restored].iter().any(leads));
}

#[test]
fn a_copy_an_unregistered_address_and_go_etcd_delay_no_start() {
    let mut region = Region::with_standby("a");
    for (address, is_copy, is_go) in [('s', true, false), ('t', false, false), ('s', false, true)] {
        let other = region.restore(address, is_copy);
        if is_go {
            region.hosts.all[other].interceptor = like_go;
        }
        region.boot();
        (0..4).for_each(|_| region.hosts.step());
        assert!(region.all(|host| host.member().consensus().is_leader()), "{address} {is_copy} {is_go}");
        region.hosts.kill(other);
    }
}
