//! The cluster administrator. It changes the membership, moves leadership, compacts, defragments, takes backups and
//! compares hashes.

use crate::{
    backup,
    rpc::{CallId, CallResult, Request},
    scene::{MachineView, Scene},
    schedule::{MS, Micros, SECOND},
};
use proto::etcdserverpb as pb;
use std::collections::BTreeMap;
use units::MemberId;

/// Maximum number of machines in a run, including removed ones.
const MACHINES_MAX: usize = 7;

const TIMEOUT: Micros = 3 * SECOND;

#[derive(Debug)]
enum PendingCall {
    /// A membership change.
    Change,
    /// A backup download. The fields hold the member's revision and its machine's restart counter at the start of the
    /// call. The backup must include `revision`. This is not checked after a restart, because a restarted member may
    /// not know yet that its last entries are committed.
    Backup {
        revision: i64,
        incarnation: u64,
    },
    Hash,
    Other,
}

#[derive(Debug)]
pub struct Operator {
    reconfigures: bool,
    compacts: bool,
    pub moves_leader: bool,
    /// If false, the operator makes only the calls that a scenario asks for.
    pub acts_at_random: bool,
    pub verified_backups: u64,
    voters_min: usize,
    added: usize,
    /// Calls in flight and their machines. Only hash calls run concurrently.
    pending: BTreeMap<CallId, (PendingCall, usize)>,
    /// True if a membership change has an unknown outcome and may still be applied.
    unsure: bool,
}

impl Operator {
    pub fn new(reconfigures: bool, compacts: bool, voters_min: usize) -> Operator {
        Operator {
            reconfigures,
            compacts,
            moves_leader: true,
            acts_at_random: true,
            verified_backups: 0,
            voters_min,
            added: 0,
            pending: BTreeMap::new(),
            unsure: false,
        }
    }

    pub fn wake(&mut self, scene: &mut Scene<'_>) {
        if scene.closing {
            return;
        }
        let pause = scene.draw.between(200 * MS, 2 * SECOND);
        scene.wake(pause);
        let Some(slot) = scene.any_up() else { return };
        if !self.acts_at_random || !self.pending.is_empty() {
            return;
        }

        match scene.draw.below(12) {
            0..=3 if self.reconfigures => self.reconfigure(slot, scene),
            4 if self.moves_leader => self.transfer(scene),
            5..=6 if self.compacts => self.compact(slot, scene),
            7 => self.send(slot, PendingCall::Other, Request::Defragment(pb::DefragmentRequest {}), scene),
            8 => self.back_up(slot, scene),
            _ => self.compare(scene),
        }
    }

    pub fn back_up(&mut self, slot: usize, scene: &mut Scene<'_>) {
        let MachineView { revision, incarnation, .. } = scene.slots[slot];
        let pending = PendingCall::Backup { revision, incarnation };
        self.send(slot, pending, Request::Snapshot(pb::SnapshotRequest {}), scene);
    }

    fn send(&mut self, slot: usize, pending: PendingCall, request: Request, scene: &mut Scene<'_>) {
        self.pending.insert(scene.call(slot, request, TIMEOUT), (pending, slot));
    }

    fn reconfigure(&mut self, slot: usize, scene: &mut Scene<'_>) {
        if let Some(learner) = scene.slots.iter().find(|seen| seen.up && seen.learner) {
            let request = pb::MemberPromoteRequest { id: learner.member_id.0 };
            self.send(slot, PendingCall::Change, Request::MemberPromote(request), scene);
        } else if scene.slots.len() < MACHINES_MAX && scene.draw.percent(60) {
            // Usually add a learner, as etcd advises. Its machine starts once any member has applied the addition.
            self.added += 1;
            let peer_ur_ls = vec![format!("http://j{}:2380", self.added)];
            let request = pb::MemberAddRequest { peer_ur_ls, is_learner: scene.draw.percent(80) };
            self.send(slot, PendingCall::Change, Request::MemberAdd(request), scene);
        } else {
            self.remove(slot, scene);
        }
    }

    /// Removes a random member if more than `voters_min` voters exist. With two, a removed leader may stop before the other
    /// voter learns that the removal is committed, and that voter then never has a quorum. The problem is inherent in
    /// raft, and operators must avoid it.
    fn remove(&mut self, slot: usize, scene: &mut Scene<'_>) {
        if scene.voters <= self.voters_min || self.unsure {
            return;
        }
        let up = scene.slots.iter().filter(|seen| seen.up);
        let ids: Vec<MemberId> = up.map(|seen| seen.member_id).collect();
        if let Some(id) = scene.draw.try_pick(&ids).copied() {
            let request = pb::MemberRemoveRequest { id: id.0 };
            self.send(slot, PendingCall::Change, Request::MemberRemove(request), scene);
        }
    }

    fn transfer(&mut self, scene: &mut Scene<'_>) {
        let Some(from) = scene.leader() else { return };
        let voters: Vec<MemberId> =
            scene.slots.iter().filter(|seen| seen.up && !seen.learner).map(|seen| seen.member_id).collect();
        if let Some(target_id) = scene.draw.try_pick(&voters).copied() {
            let request = pb::MoveLeaderRequest { target_id: target_id.0 };
            self.send(from, PendingCall::Other, Request::MoveLeader(request), scene);
        }
    }

    fn compact(&mut self, slot: usize, scene: &mut Scene<'_>) {
        let revision = scene.slots[slot].revision - scene.draw.below(30) as i64;
        if revision > 1 {
            let request = pb::CompactionRequest { revision, physical: scene.draw.percent(50) };
            self.send(slot, PendingCall::Other, Request::Compact(request), scene);
        }
    }

    /// Requests every running member's hash at a revision that all of them have.
    fn compare(&mut self, scene: &mut Scene<'_>) {
        let up: Vec<usize> = (0..scene.slots.len()).filter(|slot| scene.slots[*slot].up).collect();
        let revision = up.iter().map(|slot| scene.slots[*slot].revision).min().unwrap_or_default();
        for slot in up {
            self.send(slot, PendingCall::Hash, Request::HashKv(pb::HashKvRequest { revision }), scene);
        }
    }

    pub fn answered(&mut self, call: CallId, response: &CallResult, scene: &mut Scene<'_>) {
        let Some((pending, slot)) = self.pending.remove(&call) else { return };
        match (pending, response) {
            (PendingCall::Change, _) => self.unsure |= matches!(response, CallResult::Lost),
            (PendingCall::Hash, _) => {
                let Some(hash) = response.message::<pb::HashKvResponse>() else { return };
                let revision = hash.hash_revision;
                let compacted = hash.compact_revision;
                let evidence = &mut scene.evidence;
                let noted =
                    evidence.hashes.record(&format!("m{slot}"), revision, compacted, hash.hash.into());
                evidence.check(noted);
            }
            (PendingCall::Backup { revision: least, incarnation }, CallResult::Done(messages)) => {
                match backup::read(messages) {
                    Ok((revision, changes))
                        if revision >= least || incarnation != scene.slots[slot].incarnation =>
                    {
                        self.verified_backups += 1;
                        scene.evidence.note_all(&format!("a backup of m{slot}"), changes, scene.now);
                    }
                    Ok((revision, _)) => {
                        let text =
                            format!("a backup of m{slot} ends at {revision}, though {least} was there");
                        scene.evidence.report_violation(text);
                    }
                    Err(error) => scene.evidence.report_violation(format!("a backup of m{slot}: {error}")),
                }
            }
            (PendingCall::Backup { .. } | PendingCall::Other, _) => {}
        }
    }
}
