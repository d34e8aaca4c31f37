//! Three-member tests: forwarding, snapshots, leadership and versions.

mod returns;
mod slow_disks;
mod stalls;

use super::{Fault, Settings, SimDisk, TURNS_MAX, World, events, from_the_first, layout};
use disk::OpenMode;
use member::{
    Notice, Outputs, RaftHalf, SnapshotJob,
    proposal::{Payload, Refused},
    raft::Role,
    restart::{check_received, install},
};
use proto::{Message, etcdserverpb as pb, raftpb};
use state::{Reply, Version, lease::Renewal, version::V3_5};
use std::{mem, sync::Arc};
use units::{Index, MemberId, Time};

const NAMES: [&str; 3] = ["a", "b", "c"];

struct Cluster {
    worlds: Vec<World>,
    /// The member that can neither send nor receive.
    isolated: Option<usize>,
    /// True if snapshot transfers never finish.
    snapshots_hang: bool,
    /// Members get no answer when they ask for each other's versions.
    versions_hang: bool,
    /// True if responses to appends lose the fields that Go etcd does not set.
    answers_like_go: bool,
}

impl Cluster {
    fn start(change: impl Fn(usize, &mut Settings)) -> Cluster {
        let mut cluster = Cluster::open(change);
        cluster.until(|c| c.worlds.iter().all(|w| w.notices.contains(&Notice::Published)));
        cluster
    }

    fn open(change: impl Fn(usize, &mut Settings)) -> Cluster {
        let open = |place| {
            let disk = Arc::new(SimDisk::new());
            let change = |settings: &mut Settings| change(place, settings);
            World::open_among(&NAMES, place, disk, Time::ZERO, bolt::Options::default(), change).unwrap()
        };
        let worlds = (0..NAMES.len()).map(open).collect();
        Cluster {
            worlds,
            isolated: None,
            snapshots_hang: false,
            versions_hang: false,
            answers_like_go: false,
        }
    }

    /// Ticks every member and delivers all resulting messages.
    fn turn(&mut self) {
        self.worlds.iter_mut().for_each(World::turn);
        for _ in 0..TURNS_MAX {
            if !self.deliver_messages().unwrap() {
                return;
            }
        }
        panic!("the members find no rest");
    }

    /// Returns true if there were any messages.
    fn deliver_messages(&mut self) -> Result<bool, Fault> {
        let messages: Vec<_> =
            self.worlds.iter_mut().flat_map(|world| mem::take(&mut world.messages)).collect();
        let snapshots: Vec<_> =
            self.worlds.iter_mut().flat_map(|world| mem::take(&mut world.snapshots)).collect();
        let quiet = messages.is_empty() && snapshots.is_empty();
        for mut message in messages {
            if self.answers_like_go && message.r#type() == raftpb::MessageType::MsgAppResp {
                message.commit = None;
                message.context = None;
            }
            let from = self.place(message.sender());
            let to = self.place(message.receiver());
            if self.isolated != Some(from) && self.isolated != Some(to) {
                self.worlds[to].member.step(&message)?;
            }
        }
        if !self.snapshots_hang {
            snapshots.into_iter().try_for_each(|job| self.send(job))?;
        }
        for place in 0..self.worlds.len() {
            self.worlds[place].quiet_turn()?;
            while !self.worlds[place].installs.is_empty() {
                let world = self.worlds.remove(place).installed()?;
                self.worlds.insert(place, world);
                self.worlds[place].quiet_turn()?;
            }
        }
        self.answer_versions();
        Ok(!quiet)
    }

    fn send(&mut self, job: SnapshotJob) -> Result<(), Fault> {
        let from = self.place(job.message.sender());
        let to = self.place(job.message.receiver());
        let index = job.message.snapshot.as_ref().unwrap().metadata.as_ref().unwrap().index();
        let path = layout().snap_dir.join(format!("{index:016x}.snap.db"));
        let file = self.worlds[to].disk.open(&path, OpenMode::Truncate)?;
        let mut image = job.read_tx.image();
        let mut at = 0;
        while image.remaining() > 0 {
            let bytes = image.read(1 << 20)?;
            file.write_at(&bytes, at)?;
            at += bytes.len() as u64;
        }

        let World { disk, member, .. } = &mut self.worlds[to];
        let checked =
            check_received(disk, &path, bolt::Options::default(), member.state().options(), &job.message)?;
        member.step_snapshot(&job.message, Some(checked))?;
        self.worlds[from].member.snapshot_sent(job.message.receiver(), true);
        Ok(())
    }

    fn answer_versions(&mut self) {
        let releases: Vec<_> = self
            .worlds
            .iter()
            .map(|world| (world.member.settings().member_id, Some(world.member.settings().release)))
            .collect();
        for world in &mut self.worlds {
            if !self.versions_hang && mem::take(&mut world.asks_versions) {
                let own = world.member.settings().member_id;
                world.member.versions_known(releases.iter().copied().filter(|(id, _)| *id != own).collect());
            }
        }
    }

    fn until(&mut self, done: impl Fn(&Cluster) -> bool) {
        for _ in 0..TURNS_MAX {
            if done(self) {
                return;
            }
            self.turn();
        }
        panic!("not through after {TURNS_MAX} turns");
    }

    fn place(&self, id: MemberId) -> usize {
        self.worlds.iter().position(|world| world.member.settings().member_id == id).unwrap()
    }

    fn leader(&self) -> usize {
        self.worlds.iter().position(|world| world.member.consensus().is_leader()).unwrap()
    }

    /// Puts a key through the member at index `place`, and waits for the result.
    fn put(&mut self, place: usize, key: &str) {
        let request = pb::PutRequest { key: key.to_owned().into(), ..Default::default() };
        let id = self.worlds[place].member.propose(Payload::Put(&request.encode_to_vec())).unwrap();
        self.until(|c| c.worlds[place].replies.iter().any(|(done, result)| *done == id && result.is_ok()));
    }

    fn revision(&self, place: usize) -> i64 {
        self.worlds[place].member.state().revision()
    }
}

impl World {
    /// Installs the oldest received snapshot.
    fn installed(mut self) -> Result<World, Fault> {
        let job = self.installs.remove(0);
        assert!(job.checked.is_some(), "the file would be scanned again");
        let (committer, state) =
            install(&self.disk, &layout(), self.committer, bolt::Options::default(), job)?;
        let mut out = Outputs::default();
        self.member.installed(state, &mut out);
        self.notices.append(&mut out.notices);
        Ok(World { committer, ..self })
    }
}

#[test]
fn a_follower_writes_and_reads_what_is_newest() {
    let mut cluster = Cluster::start(|_, _| {});
    let leader = cluster.leader();
    let [one, other] = [1, 2].map(|step| (leader + step) % NAMES.len());
    cluster.put(one, "k");
    let written = cluster.revision(one);
    cluster.worlds[other].member.read(7);
    assert!(cluster.worlds[other].readable.is_empty(), "the leader has not been asked");
    cluster.until(|c| c.worlds[other].readable == [7]);
    assert_eq!(cluster.revision(other), written);
}

/// The missed entries are trimmed, so the follower needs a snapshot. Its watchers miss no event.
#[test]
fn a_lagging_follower_catches_up_from_a_snapshot() {
    const PUTS: usize = 100;
    let mut cluster = Cluster::start(|_, settings| settings.trim_entries = 30);
    let leader = cluster.leader();
    let behind = (leader + 1) % NAMES.len();
    let hub = cluster.worlds[behind].member.hub_mut();
    let revision = 1;
    hub.open(1);
    hub.create(1, from_the_first(revision), revision).unwrap();
    cluster.isolated = Some(behind);
    (0..PUTS).for_each(|n| cluster.put(leader, &format!("k{n}")));
    cluster.isolated = None;
    cluster.until(|c| c.revision(behind) == c.revision(leader));
    let installed = |notice: &Notice| matches!(notice, Notice::SnapshotInstalled { .. });
    assert!(cluster.worlds[behind].notices.iter().any(installed));
    cluster.put(behind, "later");
    cluster.until(|c| events(&c.worlds[behind]) == PUTS + 1);

    // The installed snapshot survives a restart.
    let World { disk, now, .. } = cluster.worlds.swap_remove(behind);
    let again = World::open_among(&NAMES, behind, disk, now, bolt::Options::default(), |_| {}).unwrap();
    assert!(again.member.state().revision() > PUTS as i64);
}

/// The member never applies an entry that a snapshot covers, so it cannot learn the result of that proposal.
#[test]
fn a_member_publishes_again_at_once_after_a_snapshot() {
    let mut cluster = Cluster::start(|_, settings| settings.trim_entries = 30);
    let leader = cluster.leader();
    let behind = (leader + 1) % NAMES.len();
    cluster.isolated = Some(behind);
    (0..100).for_each(|n| cluster.put(leader, &format!("k{n}")));
    let World { disk, now, .. } = cluster.worlds.remove(behind);
    let again = World::open_among(&NAMES, behind, disk, now, bolt::Options::default(), |_| {}).unwrap();
    let Settings { member_id, request_timeout_ms, .. } = *again.member.settings();
    cluster.worlds.insert(behind, again);

    cluster.isolated = None;
    cluster.snapshots_hang = true;
    let before = cluster.worlds[leader].member.applied_index();
    cluster.until(|c| c.worlds[leader].member.applied_index() > before);
    cluster.snapshots_hang = false;
    cluster.worlds[leader].member.snapshot_sent(member_id, false);
    cluster.until(|c| c.worlds[behind].member.is_published());
    let World { notices, now: published_ms, .. } = &cluster.worlds[behind];
    assert!(notices.iter().any(|notice| matches!(notice, Notice::SnapshotInstalled { .. })));
    assert!(*published_ms - now < request_timeout_ms, "it has waited for the first proposal to time out");
}

/// A member refuses proposals, its own too, while it has more than 5,000 entries to apply.
#[test]
fn a_member_publishes_as_soon_as_it_has_replayed_a_long_log() {
    let keep_log = |settings: &mut Settings| settings.snapshot_entries = 10_000;
    let mut cluster = Cluster::start(|_, settings| keep_log(settings));
    let leader = cluster.leader();
    let follower = (leader + 1) % NAMES.len();
    let put = pb::PutRequest { key: "k".into(), ..Default::default() }.encode_to_vec();
    for _ in 0..80 {
        for _ in 0..100 {
            cluster.worlds[leader].member.propose(Payload::Put(&put)).unwrap();
        }
        cluster.turn();
    }

    let World { disk, now, .. } = cluster.worlds.remove(follower);
    let again = World::open_among(&NAMES, follower, disk, now, bolt::Options::default(), keep_log).unwrap();
    cluster.worlds.insert(follower, again);
    cluster.until(|c| c.worlds[follower].member.consensus().status().leader != MemberId::NONE);
    let proposed = cluster.worlds[follower].member.propose(Payload::Put(&put));
    assert!(matches!(proposed, Err(Refused::TooManyRequests)), "the replay is too short: {proposed:?}");

    // No time passes in these turns.
    let is_published = (0..TURNS_MAX).any(|_| {
        cluster.deliver_messages().unwrap();
        cluster.worlds[follower].member.is_published()
    });
    assert!(is_published, "it waits for a refused proposal to time out");
}

#[test]
fn a_lost_alarm_is_proposed_again_after_its_timeout() {
    let mut cluster = Cluster::start(|_, _| {});
    let leader = cluster.leader();
    let follower = (leader + 1) % NAMES.len();
    let raise = |cluster: &mut Cluster| {
        cluster.worlds[follower].member.raise_no_space(&mut Outputs::default());
        cluster.turn();
        !cluster.worlds[leader].member.state().alarms().is_empty()
    };

    cluster.isolated = Some(follower);
    assert!(!raise(&mut cluster));
    cluster.isolated = None;
    assert!(!raise(&mut cluster), "only one alarm is in flight at a time");

    let World { member, now, .. } = &cluster.worlds[follower];
    let timeout_at = *now + member.settings().request_timeout_ms;
    cluster.until(|c| c.worlds[follower].now >= timeout_at);
    assert!(raise(&mut cluster), "the lost alarm still counts as in flight");

    cluster.turn();
    let mut out = Outputs::default();
    cluster.worlds[follower].member.raise_no_space(&mut out);
    assert_eq!(out.notices, [Notice::QuotaExceeded], "the applied alarm still counts as in flight");
}

/// Raft and the log keep running while a long entry is applied.
#[test]
fn leadership_survives_a_long_entry() {
    let mut cluster = Cluster::start(|_, settings| settings.entry_keys_max = 5);
    let leader = cluster.leader();
    (0..10).for_each(|n| cluster.put(leader, &format!("k{n}")));
    cluster.worlds[leader].defers_long_entries = true;
    let all = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let id = cluster.worlds[leader].member.propose(Payload::DeleteRange(&all.encode_to_vec())).unwrap();
    cluster.until(|c| c.worlds[leader].member.has_long_entry());

    let mut others = mem::take(&mut cluster.worlds);
    let mut world = others.remove(leader);
    let standing = world.member.consensus().status();
    let own = world.member.settings().member_id;
    let (entry, mut meanwhile) = world.member.take_long_entry().unwrap();
    let mut out = Outputs::default();
    let mut heard = 0;
    for _ in 0..50 {
        meanwhile.tick();
        meanwhile.turn(world.now, &mut out);
        for done in world.writer.handle(mem::take(&mut out.log)).unwrap() {
            meanwhile.log_done(done, world.now, &mut out);
        }
        for message in mem::take(&mut out.messages) {
            let to = others.iter_mut().find(|other| other.member.settings().member_id == message.receiver());
            to.unwrap().member.step(&message).unwrap();
        }
        for other in &mut others {
            other.turn();
            for message in mem::take(&mut other.messages).iter().filter(|message| message.receiver() == own) {
                heard += 1;
                assert!(RaftHalf::takes(message.r#type()), "{message:?}");
                meanwhile.step(message).unwrap();
            }
        }
    }
    assert!(heard >= 50, "{heard} answers to heartbeats");
    let applied = entry.apply().unwrap();
    world.member.long_entry_applied(applied, &mut out);
    assert_eq!(world.member.consensus().status(), standing);
    let answer = out.replies.iter().find(|(done, _)| *done == id);
    assert!(matches!(answer, Some((_, Ok(Reply::DeleteRange(_))))), "{answer:?}");
    let keys = |world: &World| world.member.state().mvcc().keys_live();
    assert_eq!(keys(&world), 0);
    assert!(others.iter().all(|other| keys(other) == 0));
}

/// The snapshot covers the pending long entry, so applying must not wait for that entry.
#[test]
fn a_snapshot_takes_the_place_of_an_entry_that_takes_long() {
    let mut cluster = Cluster::start(|_, settings| {
        settings.entry_keys_max = 5;
        settings.trim_entries = 30;
    });
    let leader = cluster.leader();
    let behind = (leader + 1) % NAMES.len();
    (0..10).for_each(|n| cluster.put(leader, &format!("k{n}")));
    cluster.worlds[behind].defers_long_entries = true;
    let all = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    cluster.worlds[leader].member.propose(Payload::DeleteRange(&all.encode_to_vec())).unwrap();
    cluster.until(|c| c.worlds[behind].member.has_long_entry());
    cluster.isolated = Some(behind);
    (0..100).for_each(|n| cluster.put(leader, &format!("other{n}")));
    cluster.isolated = None;
    cluster.until(|c| c.revision(behind) == c.revision(leader));
    cluster.put(behind, "later");
}

#[test]
fn only_the_leader_tracks_lease_deadlines() {
    let mut cluster = Cluster::start(|_, _| {});
    let before = cluster.leader();
    let next = (before + 1) % NAMES.len();
    let grant = pb::LeaseGrantRequest { id: 5, ttl: 60 };
    cluster.worlds[before].member.propose(Payload::LeaseGrant(&grant)).unwrap();
    cluster.until(|c| c.worlds.iter().all(|w| !w.member.state().leases().is_empty()));
    assert_eq!(cluster.worlds[before].member.renew(5), Renewal::Renewed { ttl: 60 });
    assert_eq!(cluster.worlds[next].member.remaining(5), None);

    let to = cluster.worlds[next].member.settings().member_id;
    cluster.worlds[before].member.transfer_leader(to);
    cluster.until(|c| c.worlds[next].member.remaining(5).is_some());
    assert_eq!(cluster.worlds[before].member.consensus().status().role, Role::Follower);
    assert_eq!(cluster.worlds[before].member.remaining(5), None);
    assert_eq!(cluster.worlds[next].member.totals().leases_renewed, 0);
    assert_eq!(cluster.worlds[before].member.totals().leases_renewed, 1);
}

/// The new leader must not confirm a read that was sent to the old one. The caller retries it.
#[test]
fn a_change_of_leader_cuts_reads_off() {
    let mut cluster = Cluster::start(|_, _| {});
    let before = cluster.leader();
    cluster.isolated = Some(before);
    cluster.worlds[before].member.read(9);
    cluster.until(|c| {
        c.worlds.iter().enumerate().any(|(at, w)| at != before && w.member.consensus().is_leader())
    });
    cluster.isolated = None;
    cluster.until(|c| c.worlds[before].cut_off == [9]);
    assert!(cluster.worlds[before].readable.is_empty());
    assert_eq!(cluster.worlds[before].member.totals().reads_cut_off, 1);
}

#[test]
fn the_cluster_version_is_the_lowest_release() {
    for oldest in [Version::new(3, 4), V3_5, Version::new(3, 6)] {
        let mut cluster = Cluster::start(|place, settings| {
            if place == 1 {
                settings.release = oldest;
            }
        });
        cluster.until(|c| c.worlds.iter().all(|w| w.member.state().members().version() == Some(oldest)));
        let names = cluster.worlds[0]
            .member
            .state()
            .members()
            .iter()
            .filter(|member| member.attributes.name.is_empty());
        assert_eq!(names.count(), 0);
        // A release before 3.5 reads names and versions only as requests to the v2 store.
        let node = cluster.worlds[0].member.consensus().node();
        let requests = Index(1)
            .through(node.last_index())
            .filter_map(|index| node.entry(index))
            .filter(|entry| !entry.data().is_empty());
        let v3 = requests.filter(|entry| {
            pb::InternalRaftRequest::decode(entry.data()).is_ok_and(|request| {
                request.cluster_member_attr_set.is_some() || request.cluster_version_set.is_some()
            })
        });
        assert_eq!(v3.count() > 0, oldest >= V3_5, "{oldest}");
    }
}

/// A configuration change returns a result like any request, and takes effect on all members.
#[test]
fn a_member_is_removed_by_its_configuration() {
    let mut cluster = Cluster::start(|_, _| {});
    let leader = cluster.leader();
    let gone = (leader + 1) % NAMES.len();
    let id = cluster.worlds[gone].member.settings().member_id;
    let change = raftpb::ConfChange {
        r#type: Some(raftpb::ConfChangeType::ConfChangeRemoveNode as i32),
        node_id: Some(id.0),
        ..Default::default()
    };
    assert_eq!(cluster.worlds[leader].member.consensus().node().progress().len(), NAMES.len());
    let request = cluster.worlds[leader].member.propose_change(change).unwrap();
    cluster
        .until(|c| c.worlds[leader].replies.iter().any(|(done, result)| *done == request && result.is_ok()));
    let rest = [leader, (leader + 2) % NAMES.len()];
    cluster.until(|c| rest.iter().all(|place| c.worlds[*place].member.state().members().get(id).is_none()));
    assert_eq!(cluster.worlds[leader].member.consensus().node().progress().len(), NAMES.len() - 1);
}

/// Requests wait for a leader, and those cancelled meanwhile are dropped.
#[test]
fn cancelled_requests_are_dropped() {
    let mut cluster = Cluster::start(|_, _| {});
    let isolated = (cluster.leader() + 1) % NAMES.len();
    cluster.isolated = Some(isolated);
    cluster.until(|c| c.worlds[isolated].member.consensus().status().leader == MemberId::NONE);
    let put = |key: &str| pb::PutRequest { key: key.to_owned().into(), ..Default::default() }.encode_to_vec();
    let member = &mut cluster.worlds[isolated].member;
    let [gone, stays] = ["gone", "stays"].map(|key| member.propose(Payload::Put(&put(key))).unwrap());
    [1, 2].into_iter().for_each(|token| member.read(token));
    member.forget(|token| token == 1, |id| id == gone);
    cluster.isolated = None;
    cluster.until(|c| c.worlds[isolated].replies.iter().any(|(id, _)| *id == stays));
    cluster.until(|c| !c.worlds[isolated].readable.is_empty());
    assert_eq!(cluster.worlds[isolated].readable, [2]);
    assert_eq!(cluster.worlds[isolated].member.state().mvcc().keys_live(), 1);
}

/// Stalls the leader for `heartbeats` heartbeat intervals while a follower's proposal waits in the leader's socket.
/// Returns whether the stalled member is still the leader afterwards.
fn put_during_stall(heartbeats: u64) -> bool {
    let mut cluster = Cluster::start(|_, _| {});
    let mut stalled = cluster.worlds.remove(cluster.leader());
    let stalled_id = stalled.member.settings().member_id;
    let put = pb::PutRequest { key: "k".into(), ..Default::default() };
    let id = cluster.worlds[0].member.propose(Payload::Put(&put.encode_to_vec())).unwrap();
    let mut socket = Vec::new();
    for _ in 0..heartbeats {
        for place in 0..2 {
            cluster.worlds[place].turn();
            for message in mem::take(&mut cluster.worlds[place].messages) {
                match message.receiver() == stalled_id {
                    true => socket.push(message),
                    false => cluster.worlds[1 - place].member.step(&message).unwrap(),
                }
            }
        }
    }
    stalled.now = cluster.worlds[0].now;
    stalled.member.set_time(stalled.now);
    for message in socket {
        stalled.member.step(&message).unwrap();
        stalled.quiet_turn().unwrap();
    }
    cluster.worlds.push(stalled);
    cluster.until(|c| c.worlds[0].replies.iter().any(|(done, result)| *done == id && result.is_ok()));
    (0..10).for_each(|_| cluster.turn());
    assert_eq!([0, 1, 2].map(|place| cluster.revision(place)), [2; 3], "the put is applied once");
    cluster.leader() == 2
}

#[test]
fn a_stalled_leader_loses_no_forwarded_proposal() {
    assert!(put_during_stall(7));
    assert!(!put_during_stall(60));
}

#[test]
fn leases_expire_at_the_rate_of_go_only_beside_a_go_member() {
    for (honors_tags, at_once) in [(true, 1200), (false, 500)] {
        let mut cluster = Cluster::start(|_, _| {});
        let leader = cluster.leader();
        let peer = cluster.worlds[(leader + 1) % NAMES.len()].member.settings().member_id;
        cluster.worlds[leader].member.set_honors_tags(peer, honors_tags);
        for id in 1..=1200 {
            let grant = pb::LeaseGrantRequest { id, ttl: 600 };
            cluster.worlds[leader].member.propose(Payload::LeaseGrant(&grant)).unwrap();
        }
        cluster.put(leader, "after the grants");
        cluster.worlds[leader].idle(700_000);
        cluster.worlds[leader].turn();
        while cluster.deliver_messages().unwrap() {}
        assert_eq!(1200 - cluster.worlds[leader].member.state().leases().len(), at_once);
        cluster.until(|c| c.worlds[leader].member.state().leases().is_empty());
    }
}

#[test]
fn a_replaced_leader_does_not_forward_its_expiries() {
    let mut cluster = Cluster::start(|_, _| {});
    let old = cluster.leader();
    let grant = pb::LeaseGrantRequest { id: 7, ttl: 600 };
    cluster.worlds[old].member.propose(Payload::LeaseGrant(&grant)).unwrap();
    cluster.put(old, "after the grant");
    cluster.isolated = Some(old);
    cluster.worlds[old].idle(700_000);
    cluster
        .until(|c| c.worlds[old].notices.iter().any(|notice| matches!(notice, Notice::LeasesExpired { .. })));
    cluster.until(|c| {
        (0..NAMES.len()).any(|place| place != old && c.worlds[place].member.consensus().is_leader())
    });
    cluster.isolated = None;
    cluster.until(|c| !c.worlds[old].member.consensus().is_leader());
    cluster.put(old, "after the change of leader");
    assert!(cluster.worlds[cluster.leader()].member.remaining(7).is_some());
}

/// During a long entry, raft runs several turns before the member hears of the new leader.
#[test]
fn a_leader_that_is_replaced_during_a_long_entry_forwards_no_decision() {
    let mut cluster = Cluster::start(|_, settings| settings.entry_keys_max = 5);
    let old = cluster.leader();
    let grant = pb::LeaseGrantRequest { id: 7, ttl: 600 };
    cluster.worlds[old].member.propose(Payload::LeaseGrant(&grant)).unwrap();
    (0..10).for_each(|n| cluster.put(old, &format!("k{n}")));
    cluster.worlds[old].defers_long_entries = true;
    cluster.worlds[old].member.renew(7);
    cluster.worlds[old].idle(599_900);
    let all = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    cluster.worlds[old].member.propose(Payload::DeleteRange(&all.encode_to_vec())).unwrap();
    while !cluster.worlds[old].member.has_long_entry() {
        cluster.deliver_messages().unwrap();
    }

    // After a stall, a revocation and an automatic compaction wait in the queue.
    let successor = cluster.worlds[(old + 1) % NAMES.len()].member.settings().member_id;
    let world = &mut cluster.worlds[old];
    world.now += super::RETENTION_MS;
    world.turn();
    assert!(world.notices.contains(&Notice::LeasesExpired { count: 1 }));
    assert!(world.notices.iter().any(|notice| matches!(notice, Notice::AutoCompaction { .. })));
    let heartbeat = raftpb::Message {
        r#type: Some(raftpb::MessageType::MsgHeartbeat as i32),
        from: Some(successor.0),
        to: Some(world.member.settings().member_id.0),
        term: Some((world.member.consensus().status().term + 1).0),
        ..Default::default()
    };
    let (entry, mut meanwhile) = world.member.take_long_entry().unwrap();
    let mut out = Outputs::default();
    meanwhile.step(&heartbeat).unwrap();
    (0..3).for_each(|_| meanwhile.turn(world.now, &mut out));
    let applied = entry.apply().unwrap();
    world.member.long_entry_applied(applied, &mut out);
    assert_eq!(world.member.consensus().status().leader, successor);
    assert!(out.messages.iter().all(|message| message.r#type() != raftpb::MessageType::MsgProp));
}

#[test]
fn a_confirmation_covers_only_the_requests_before_it() {
    let mut cluster = Cluster::start(|_, _| {});
    let leader = cluster.leader();
    let world = &mut cluster.worlds[leader];
    let first = world.member.next_confirmation();
    assert!(world.member.awaits_confirmation(first));
    assert_eq!(world.member.next_confirmation(), first, "the requests of a turn share a round");
    world.quiet_turn().unwrap();
    let second = world.member.next_confirmation();
    world.member.forget(|_| true, |_| true);
    cluster.turn();
    let world = &mut cluster.worlds[leader];
    assert!(!world.member.awaits_confirmation(first) && world.member.awaits_confirmation(second));
    assert!(world.readable.is_empty());
}

#[test]
fn a_removed_leader_confirms_no_read_by_itself() {
    let mut cluster = Cluster::start(|_, _| {});
    let leader = cluster.leader();
    for place in [(leader + 1) % NAMES.len(), leader] {
        let id = cluster.worlds[place].member.settings().member_id;
        let kind = Some(raftpb::ConfChangeType::ConfChangeRemoveNode as i32);
        let remove = raftpb::ConfChange { r#type: kind, node_id: Some(id.0), ..Default::default() };
        cluster.worlds[leader].member.propose_change(remove).unwrap();
        cluster.until(|c| c.worlds[leader].member.state().members().is_removed(id));
    }
    cluster.isolated = Some(leader);
    cluster.worlds[leader].member.read(7);
    cluster.until(|c| !c.worlds[leader].member.consensus().is_leader());
    assert_eq!(
        (&cluster.worlds[leader].readable[..], &cluster.worlds[leader].cut_off[..]),
        (&[][..], &[7][..])
    );
}

#[test]
fn a_new_leader_compacts_by_the_samples_that_it_took_as_a_follower() {
    let mut cluster = Cluster::start(|_, _| {});
    let old = cluster.leader();
    let new = (old + 1) % NAMES.len();
    (0..5).for_each(|n| cluster.put(old, &format!("k{n}")));
    let id = cluster.worlds[new].member.settings().member_id;
    cluster.worlds[old].member.transfer_leader(id);
    cluster.until(|c| c.worlds[new].member.consensus().is_leader());
    cluster.worlds.iter_mut().for_each(|world| world.now += super::RETENTION_MS);
    let compacted = |c: &Cluster| c.worlds[new].member.state().mvcc().compact_revision();
    cluster.until(|c| compacted(c) > 0);
    assert_eq!(compacted(&cluster), 1);
}

#[test]
fn a_late_decision_does_not_lower_the_cluster_version() {
    let mut cluster = Cluster { versions_hang: true, ..Cluster::open(|_, _| {}) };
    cluster.until(|c| c.worlds.iter().any(|w| w.member.consensus().is_leader()));
    let leader = cluster.leader();
    let release = state::version::SERVER;
    let member = &mut cluster.worlds[leader].member;
    // Simulate two version polls. All members answer the first poll and no member answers the second. Both polls end
    // before the version proposed after the first is applied.
    for answer in [Some(release), None] {
        member.versions_known(member.state().members().iter().map(|other| (other.id, answer)).collect());
    }
    cluster.put(leader, "k");
    assert_eq!(cluster.worlds[leader].member.state().members().version(), Some(release.minor_only()));
}
