//! Checks a member after each iteration of its main loop. The member must raise no CORRUPT alarm, must exit soon after
//! its removal, and must end `hasleader` streams soon after it loses its leader.

use super::World;
use crate::schedule::{Micros, SECOND};
use proto::etcdserverpb::AlarmType;
use units::MemberId;

/// How long a `hasleader` stream may stay open while its member has no leader. The server waits three election
/// timeouts. The rest is a margin for a slowly applied entry, one tick and clock drift.
const LEADERLESS_STREAM_MAX: Micros = 4 * SECOND;
/// How long a member may run after it has applied its own removal. The server waits one second. The rest is a margin
/// for a slowly applied entry, one tick and clock drift.
const RUNNING_AFTER_REMOVAL_MAX: Micros = 2 * SECOND;

impl World {
    pub(super) fn check_duties(&mut self, slot: usize) {
        let host = &mut self.hosts[slot];
        let machine = &self.env.machines[slot];
        let Some(process) = &machine.process else { return };
        let member = process.member();
        let now = self.env.now;
        let resumed = machine.paused_until;
        // Returns how long `holds` has been true. The count restarts when a paused machine resumes.
        let lasted = |since: &mut Option<Micros>, holds: bool| {
            *since = holds.then(|| since.unwrap_or(now));
            since.map_or(0, |since| now.saturating_sub(since.max(resumed)))
        };
        if !member.state().alarms().list(AlarmType::Corrupt as i32).is_empty() {
            self.env
                .evidence
                .report_violation(format!("m{slot} has a CORRUPT alarm, though no data was damaged"));
        }
        let removed =
            member.state().members().is_removed(host.member_id) && !process.server.is_shutting_down();
        if lasted(&mut host.removed_since, removed) > RUNNING_AFTER_REMOVAL_MAX {
            self.env.evidence.report_violation(format!("m{slot} keeps running after its removal"));
        }
        let leaderless = member.consensus().status().leader == MemberId::NONE;
        if lasted(&mut host.leaderless_since, leaderless) > LEADERLESS_STREAM_MAX
            && self.calls.values().any(|call| call.required_leader_before(slot, now - LEADERLESS_STREAM_MAX))
        {
            self.env
                .evidence
                .report_violation(format!("m{slot} has no leader, but keeps a stream that requires one"));
        }
    }
}
