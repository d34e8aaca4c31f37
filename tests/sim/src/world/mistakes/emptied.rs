//! Scripts in which hosts lose their disks, and restart with their usual flags beside members that have the data.

use super::{World, ledger::Writes};
use crate::{
    boot,
    rpc::Request,
    schedule::{MS, SECOND},
    simulation::Simulation,
    world::Event,
};
use disk::{Disk, OpenMode};
use member::Member;
use proto::{
    etcdserverpb as pb,
    raftpb::{ConfChangeType, MessageType},
};
use server::PeerEvent;
use std::path::Path;
use units::MemberId;

/// The size of a file that fills a disk. An eleventh of it holds all of a member's files.
const FILLER_BYTES: u64 = 16 << 20;

impl World {
    pub(in crate::world) fn run_emptied(&mut self) {
        self.found_with_forgotten_flags();
        if self.hosts.len() == 1 { self.empty_sole_founder() } else { self.bootstrap_again() }
    }

    /// Two members bootstrap again while the third is down, and compact. The third must not lose its writes to their snapshot.
    fn bootstrap_again(&mut self) {
        self.write_for(SECOND);
        // This write may be acknowledged, and yet be only in the third member's WAL.
        self.write_numbered(2, |key| Request::Put(pb::PutRequest { key, ..Default::default() }));
        let wait = self.env.draw.between(MS, 150 * MS);
        self.pause(wait);
        // A leader may apply a write that only the others have logged. It then has no copy to keep.
        let is_logging =
            |member: &Member| member.consensus().node().persisted_index() < member.applied_index();
        while self.env.member(2).is_some_and(is_logging) && !self.env.is_over() {
            self.pause(MS);
        }
        self.slots().for_each(|slot| self.hold(slot));
        [0, 1].into_iter().for_each(|slot| self.empty(slot, false));
        [0, 1].into_iter().for_each(|slot| self.release(slot));
        self.write_for(40 * SECOND);

        // Without any key, nothing shows that the histories differ.
        if self.env.draw.percent(60) {
            let all = pb::DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: false };
            self.write_numbered(0, |_| Request::DeleteRange(all));
            self.write_for(2 * SECOND);
        }
        let revision = self.env.member(0).map_or(0, |member| member.state().revision());
        self.write_numbered(0, |_| Request::Compact(pb::CompactionRequest { revision, physical: true }));
        self.write_for(2 * SECOND);

        if self.env.draw.percent(30) {
            self.return_without_room(2);
        }
        self.release(2);
        self.write_for(20 * SECOND);
    }

    /// The member's disk has room for a snapshot, but is then short. It must wait with its own data.
    fn return_without_room(&mut self, slot: usize) {
        let disk = self.env.machines[slot].disk.clone();
        let filler = Path::new("filler");
        let filled = disk.open(filler, OpenMode::Create).and_then(|file| file.allocate(FILLER_BYTES));
        filled.expect("the disk has no limit yet");
        disk.set_capacity(Some(FILLER_BYTES + FILLER_BYTES / 11));

        self.release(slot);
        self.write_for(10 * SECOND);
        if disk.exists(&boot::layout().kept_database()).unwrap_or(true) {
            self.env.fail(format!("m{slot} fills its disk with an old database"));
        }
        disk.set_capacity(None);
    }

    /// The cluster grows from one member, which then loses its disk. Its former peers have no leader, and keep dialling it.
    fn empty_sole_founder(&mut self) {
        for slot in 1..3 {
            self.grow_to(slot);
        }
        self.await_agreement(&Writes::new());
        if self.env.is_over() {
            return;
        }

        self.empty(0, false);
        if self.env.draw.percent(50) {
            self.hold(2);
        }
        // The emptied member's transport refuses raft's messages.
        self.lost_messages = (0..32).filter_map(|kind| MessageType::try_from(kind).ok()).collect();
        self.pause(SECOND);

        self.release(0);
        for _ in 0..100 {
            let wait = self.env.draw.between(50 * MS, 300 * MS);
            self.pause(wait);
            if self.serves(0) {
                return self.env.fail("m0 serves an empty store beside its own cluster");
            }

            let urls = vec![self.hosts[1].peer_url.clone()];
            self.peer_event(
                0,
                PeerEvent::UnknownCaller { id: self.hosts[1].member_id, urls, is_foreign: false },
            );
        }
    }

    fn grow_to(&mut self, slot: usize) {
        let id = MemberId(70 + slot as u64);
        let context = format!(r#"{{"id":{},"peerURLs":["http://m{slot}:2380"]}}"#, id.0);
        self.ledger().add_member();

        while self.hosts.len() <= slot && !self.env.is_over() {
            if let Some(leader) = self.leader() {
                _ = self.propose_change(leader, ConfChangeType::ConfChangeAddNode, id, context.clone());
            }
            self.pause(SECOND);
        }
        self.write_for(3 * SECOND);
    }

    fn pause(&mut self, duration: u64) {
        self.env.at(self.env.now + duration, Event::Nothing);
        self.run_for(duration);
    }
}
