//! A scripted fault that random runs do not hit. A torn write leaves two membership changes in a member's log, but
//! loses the commit index that was written after them.
//!
//! While member m0 is down, the cluster grows from three voters to five. The entries that m0 missed are appended to its
//! log without a new commit index, and m0 and m1 are cut off from the others. These two are a majority of the old
//! voters but a minority of the new ones. If they elect a leader, the usual checks detect a diverging history.

use super::{CUE_WITHIN, World};
use crate::{boot, schedule::SECOND, simulation::Simulation};
use disk::sim::Crash;
use member::Member;
use proto::raftpb;
use units::MemberId;
use wal::Wal;

impl World {
    pub(super) fn tear_commit(&mut self) -> Result<(), String> {
        self.stop(0, Crash::Killed, None);
        for voters in [4, 5] {
            self.add_voter(voters)?;
        }
        self.env.separate(&[0, 1], &[2, 3, 4]);
        self.run_for(3 * SECOND);
        self.copy_log_without_commit().map_err(|error| format!("the torn write: {error}"))?;
        self.env.tell(format_args!("m0 has lost its commit index in a torn write."));
        self.start(0);
        self.run_for(6 * SECOND);
        Ok(())
    }

    /// Returns member m1, which runs throughout the script.
    fn survivor(&mut self) -> &mut Member {
        self.env.machines[1].process.as_mut().expect("nothing stops m1").server.member_mut()
    }

    /// Adds one voter, so that there are `voters` in total. That number is also the new member's ID. The change is
    /// proposed directly, because the API refuses to add a voter while a member is down.
    fn add_voter(&mut self, voters: u64) -> Result<(), String> {
        let change = raftpb::ConfChange {
            id: None,
            r#type: Some(raftpb::ConfChangeType::ConfChangeAddNode as i32),
            node_id: Some(voters),
            context: Some(format!(r#"{{"id":{voters},"peerURLs":["http://v{voters}:2380"]}}"#).into()),
        };
        for _ in 0..CUE_WITHIN / SECOND {
            if self.survivor().state().members().get(MemberId(voters)).is_some() {
                return Ok(());
            }
            if self.leader().is_some() {
                self.survivor().propose_change(change.clone()).expect("few changes are queued");
            }
            self.run_for(2 * SECOND);
        }
        Err("no voter can be added".into())
    }

    fn copy_log_without_commit(&mut self) -> wal::Result<()> {
        let disk = self.env.machines[0].seen_disk();
        let layout = boot::layout();
        let snapshot = Wal::newest_snapshot(&*disk, &layout.wal_dir)?.unwrap_or_default();
        let (mut log, replay) = Wal::open_sized(disk, &layout.wal_dir, &snapshot, layout.segment_bytes)?;
        let node = self.survivor().consensus().node();
        // Write the new term before the entries, as a real follower does.
        let standing = node.status();
        if standing.term > replay.hard_state.raft_term() {
            log.append_state(&raftpb::HardState::new(
                standing.term,
                MemberId::NONE,
                replay.hard_state.commit_index(),
            ));
        }
        for index in (replay.hard_state.commit_index() + 1).through(node.last_index()) {
            log.append_entry(&node.entry(index).expect("the plan keeps the log in memory"));
        }
        log.sync()
    }
}
