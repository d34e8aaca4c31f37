//! A scripted fault that random runs do not hit. A torn write leaves two membership changes in a member's log, but
//! loses the commit index that was written after them.
//!
//! While member m0 is down, the cluster grows from three voters to five. The entries that m0 missed are appended to its
//! log without a new commit index, and m0 and m1 are cut off from the others. These two are a majority of the old
//! voters but a minority of the new ones. If they elect a leader, the usual checks detect a diverging history.

use super::World;
use crate::{boot, report::Count, schedule::SECOND, simulation::Simulation};
use disk::sim::Crash;
use member::Member;
use proto::raftpb;
use wal::Wal;

/// Simulated time that one step of the script may take.
const TIMEOUT: u64 = 30 * SECOND;

impl World {
    pub(super) fn tear_commit(&mut self) {
        self.await_state(TIMEOUT, "led", |world| world.leader().map(drop).ok_or_else(String::new));
        self.wait(SECOND);
        self.stop(0, Crash::Killed, None);
        for voters in [4, 5] {
            self.add_voter(voters);
        }
        self.env.separate(&[0, 1], &[2, 3, 4]);
        self.wait(3 * SECOND);
        match self.copy_log_without_commit() {
            Ok(()) => self.env.count(Count::TornCommit),
            Err(error) => return self.env.fail(format!("the torn write: {error}")),
        }
        self.env.tell(format_args!("m0 has lost its commit index in a torn write."));
        self.start(0);
        self.wait(6 * SECOND);
    }

    fn wait(&mut self, time: u64) {
        let end = self.env.now + time;
        self.await_state(time + SECOND, "later", |world| {
            if world.env.now < end { Err(String::new()) } else { Ok(()) }
        });
    }

    /// Returns member m1, which runs throughout the script.
    fn survivor(&mut self) -> &mut Member {
        self.env.machines[1].process.as_mut().expect("nothing stops m1").server.member_mut()
    }

    /// Adds one voter, so that there are `voters` in total. That number is also the new member's ID. The change is
    /// proposed directly, because the API refuses to add a voter while a member is down.
    fn add_voter(&mut self, voters: u64) {
        let change = raftpb::ConfChange {
            id: None,
            r#type: Some(raftpb::ConfChangeType::ConfChangeAddNode as i32),
            node_id: Some(voters),
            context: Some(format!(r#"{{"id":{voters},"peerURLs":["http://v{voters}:2380"]}}"#).into()),
        };
        for _ in 0..TIMEOUT / SECOND {
            if self.survivor().state().members().get(voters).is_some() {
                return;
            }
            if self.leader().is_some() {
                self.survivor().propose_change(change.clone()).expect("few changes are queued");
            }
            self.wait(2 * SECOND);
        }
        self.env.fail("no voter can be added");
    }

    fn copy_log_without_commit(&mut self) -> wal::Result<()> {
        let (disk, layout) = (self.env.machines[0].seen_disk(), boot::layout());
        let snapshot = Wal::newest_snapshot(&*disk, &layout.wal_dir)?.unwrap_or_default();
        let (mut log, replay) = Wal::open_sized(disk, &layout.wal_dir, &snapshot, layout.segment_bytes)?;
        let node = self.survivor().consensus().node();
        // Write the new term before the entries, as a real follower does.
        let standing = node.status();
        if standing.term > replay.hard_state.term() {
            log.append_state(&raftpb::HardState::new(standing.term, 0, replay.hard_state.commit()));
        }
        for index in replay.hard_state.commit() + 1..=node.last_index() {
            log.append_entry(&node.entry(index).expect("the plan keeps the log in memory"));
        }
        log.sync()
    }
}
