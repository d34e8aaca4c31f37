//! The surroundings of a start: the running peers that answer its questions, and a supervisor that repeats it after a refusal.

use super::World;
use crate::{
    boot,
    exemption::Exemption,
    schedule::{MS, SECOND},
    simulation::Simulation,
    starting::StartError,
};
use call::peer::Cluster;
use data_dir::{DataDir, Ids};
use disk::sim::Crash;
use member::restart::{InitialMember, NewCluster};
use start::{Answers, Fit, Identity, InitialState, Listing, Obstacle, Peers, Question, Refusal};
use units::MemberId;
use upkeep::repair::of_member;

impl World {
    /// The cluster that the flags of an initial member describe.
    pub(super) fn founders(&self, slot: usize) -> NewCluster {
        let initial = |host: &super::Host| InitialMember {
            name: host.boot.name.clone(),
            peer_urls: vec![host.peer_url.clone()],
        };
        let members = self.hosts[..self.plan.initial_members].iter().map(initial).collect();
        NewCluster { token: "sim".into(), name: self.hosts[slot].boot.name.clone(), members }
    }

    /// The member list that the host on `slot` gets from `peer` now, and whether a linearizable read would succeed there.
    fn member_list(&self, slot: usize, peer: usize) -> Option<(Cluster, bool)> {
        let links = [(slot, peer), (peer, slot)];
        let is_reachable = self.env.machines[peer].paused_until <= self.env.now
            && !links.iter().any(|link| self.env.network.is_cut(*link));
        let member = self.env.process(peer).filter(|it| is_reachable && it.repair_step().is_none())?.member();

        let members: Vec<_> = member.state().members().iter().map(of_member).collect();
        let leader =
            self.slot_of(member.consensus().status().leader).and_then(|leader| self.env.member(leader));
        let is_current = leader.is_some_and(|leader| {
            leader.consensus().is_leader()
                && leader.state().applied_term() == leader.consensus().status().term
                && leader.applied_index() <= member.applied_index()
        });
        (!members.is_empty()).then(|| (Cluster { id: member.settings().cluster_id, members }, is_current))
    }

    /// Sets the host's `--initial-cluster`, and gathers the answers of the members on it.
    pub(super) fn ask_peers(&mut self, slot: usize) {
        let host = &self.hosts[slot];
        let bootstraps = host.boot.state == InitialState::New;
        let listed =
            if bootstraps && self.ledger.is_some() { self.plan.initial_members } else { self.hosts.len() };
        let others: Vec<usize> = (0..listed).filter(|at| *at != slot && !self.hosts[*at].removed).collect();

        let lists: Vec<_> = others.iter().filter_map(|peer| self.member_list(slot, *peer)).collect();
        let own = lists.first().map(|(cluster, _)| {
            (cluster, cluster.members.iter().find(|member| member.peer_urls.contains(&host.peer_url)))
        });
        let (listing, identity) = match own {
            None => (Listing::Silent("no peer answers".into()), Identity::Silent),
            Some((cluster, None)) => {
                (Listing::Unlisted(String::new()), Identity::Unlisted { cluster_id: cluster.id })
            }
            Some((cluster, Some(own))) => (
                Listing::Listed { cluster: cluster.clone(), own_id: own.id },
                Identity::Known(Ids { member_id: own.id, cluster_id: cluster.id }),
            ),
        };

        let founders = self.founders(slot);
        let peers = Peers {
            own_id: founders.local_id().unwrap_or(MemberId::NONE),
            led: lists.iter().find(|(_, is_current)| *is_current).map(|(cluster, _)| cluster.clone()),
            clusters: lists.into_iter().map(|(cluster, _)| cluster).collect(),
        };
        let own_members = peers.clusters.iter().flat_map(|it| &it.members);
        let is_known = own_members
            .filter(|it| it.peer_urls.contains(&host.peer_url))
            .any(|it| !it.client_urls.is_empty());
        let joins_unknown = !bootstraps && !is_known && matches!(listing, Listing::Listed { .. });
        let answers = Answers {
            partner: Some(!others.iter().any(|peer| self.is_up(*peer))),
            lists: Some(peers.clusters.clone()),
            peers: Some(peers),
            founders: Some(founders),
            listing: Some(listing),
            fit: Some(Fit::Fits),
            identity: Some(identity),
            ..Answers::default()
        };

        let seeds = others.iter().map(|peer| vec![self.hosts[*peer].peer_url.clone()]).collect();
        let boot = &mut self.hosts[slot].boot;
        (boot.answers, boot.seeds) = (answers, seeds);

        let dir = DataDir { disk: self.env.machines[slot].seen_disk(), layout: boot::layout() };
        if joins_unknown && self.hosts[slot].was_damaged && !dir.has_log().unwrap_or(true) {
            self.hosts[slot].excuse = Some((Exemption::UnseenRun, None));
        }
    }

    pub(super) fn did_not_start(&mut self, slot: usize, error: &StartError) {
        let lacks_answer = match error {
            StartError::Waits(Question::Identity(_)) => true,
            StartError::Refused(refusal) => match **refusal {
                Refusal::Bootstrapped { .. } | Refusal::EarlierCluster { .. } | Refusal::Stray { .. }
                    if self.ledger.is_some() =>
                {
                    return self.refused_to_bootstrap(slot, refusal);
                }
                // The disk has lost both the WAL and the database, so the operator resyncs the member.
                Refusal::Bootstrapped { .. } | Refusal::EarlierCluster { .. }
                    if self.hosts[slot].was_damaged =>
                {
                    self.hosts[slot].boot.state = InitialState::Existing;
                    true
                }
                Refusal::NoAnswer(_)
                | Refusal::Unlisted(_)
                | Refusal::Unrepaired { obstacle: Obstacle::Unidentified { .. }, .. } => true,
                _ => false,
            },
            StartError::Waits(_) | StartError::Fault(_) => false,
        };
        if !lacks_answer {
            return self.failed(slot, &format!("cannot start: {error}"));
        }

        // The peers may be down, or behind. The operator retires a host whose member has been removed meanwhile.
        self.env.tell(format_args!("m{slot} does not start ({error})."));
        let id = self.hosts[slot].member_id;
        let mut peers = (0..self.hosts.len()).filter_map(|peer| self.env.member(peer));
        self.hosts[slot].removed = peers.any(|peer| peer.state().members().is_removed(id));

        let down = self.env.draw.between(100 * MS, SECOND);
        self.stop(slot, Crash::Killed, Some(down));
    }
}
