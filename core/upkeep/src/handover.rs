//! Makes a member transfer its leadership, and leave the next elections to others, if it is *unfit*: its disk is slow, hung
//! or nearly full, or it is *outvoted* (its data differs from the majority's). A member with `--quorate-avoid-leading`
//! behaves the same, but is not unfit: it raises no alert, and takes over from an unfit leader.
//!
//! A leader transfers only to a voter that is caught up and not unfit itself. So it stays while all disks are slow.
//! Times are counted in ticks, which do not advance while the whole process is paused.
//!
//! A member with a slow disk campaigns late, but it does campaign, because it may have the only complete log.
//!
//! An outvoted leader sends no snapshot. If a follower needs one, the leader steps down even if no voter can take over.
//! It may campaign again, because a voter that returns later may need only its log entries.

use member::{
    Member,
    raft::{Reluctance, ReturnStage},
};
use notation::hex;
use std::fmt;
use units::MemberId;

/// How long, in election timeouts, this member's WAL must stay much slower than the other members' before it counts as
/// slow. "Much slower" means that a write takes several times as long as the others need to commit the same entries.
const OUTRUN_TIMEOUTS: u64 = 3;
/// How long, in election timeouts, the member must have waited for its database before the database counts as hung. The
/// duration of a few WAL syncs ([`SYNCS_PER_BATCH`]) is added to this limit.
const DATABASE_TIMEOUTS: u64 = 3;
/// Before a database commit counts as hung, it gets extra time equal to this many WAL syncs. The database and the WAL
/// often share a disk, so they slow down together.
const SYNCS_PER_BATCH: u64 = 4;
/// Election timeouts for which a member that should not lead waits before it transfers its leadership. In that time it
/// learns which other voters should not lead either. A leader with a slow WAL does not wait.
const HEARING_TIMEOUTS: u64 = 2;
/// A leader whose data differs from the majority's sends no snapshots. If a follower needs one for this many election
/// timeouts, the leader steps down. The delay leaves time to try a leadership transfer first, which is quicker than an
/// election.
const STEP_DOWN_TIMEOUTS: u64 = HEARING_TIMEOUTS + 1;
/// Election timeouts for which a member still avoids leading after its disk or data problem was last seen.
const MEMORY_TIMEOUTS: u64 = 5;
/// Election timeouts between two attempts to transfer leadership. Writes wait during an attempt, which takes up to one timeout.
const RETRY_TIMEOUTS: u64 = 5;

/// Why a member should not lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    SlowLog,
    HungDatabase,
    FullDisk,
    Outvoted,
}

impl Reason {
    pub const ALL: [Reason; 4] = [Reason::SlowLog, Reason::HungDatabase, Reason::FullDisk, Reason::Outvoted];

    /// The name of this reason as a metric's label value.
    pub fn label(self) -> &'static str {
        match self {
            Reason::SlowLog => "slow-log",
            Reason::HungDatabase => "hung-database",
            Reason::FullDisk => "full-disk",
            Reason::Outvoted => "data-differs",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Reason::SlowLog => "its WAL is much slower than the logs of the other members",
            Reason::HungDatabase => "its database file does not respond",
            Reason::FullDisk => "its disk is about to fill",
            Reason::Outvoted => "its data differs from a majority's",
        })
    }
}

#[derive(Clone, Copy, Debug)]
struct Trouble {
    reason: Reason,
    first_seen: u64,
    last_seen: u64,
}

#[derive(Debug, Default)]
pub struct Handover {
    /// How strongly the member avoids leading while its disk and data are fine, as set by `--quorate-avoid-leading`.
    configured: Reluctance,
    /// True if this member, as the leader, only reports a disk problem instead of transferring leadership. It still
    /// transfers leadership if its data differs from the majority's, since it may then serve wrong data.
    keeps_leading: bool,
    now: u64,
    /// The last tick at which the member did not lead.
    last_followed: u64,
    trouble: Option<Trouble>,
    /// The number of ticks for which this leader has refused a follower a snapshot, because the leader's own data differs
    /// from the majority's.
    blocking_ticks: u64,
    next_attempt: u64,
    /// The target of the last leadership transfer. The next attempt prefers another voter.
    last_successor: MemberId,
    attempts: u64,
}

impl Handover {
    pub fn new(avoids_leading: bool, keeps_leading: bool, member: &mut Member) -> Handover {
        let configured = if avoids_leading { Reluctance::Avoids } else { Reluctance::None };
        member.node_mut().set_reluctance(configured);
        Handover { configured, keeps_leading, ..Handover::default() }
    }

    pub fn tick(&mut self, member: &mut Member, is_disk_nearly_full: bool, is_outvoted: bool) {
        self.now += 1;
        let timeout = member.consensus().node().election_ticks() as u64;

        let of_disk = diagnose(member, timeout).or(is_disk_nearly_full.then_some(Reason::FullDisk));
        let reason = if is_outvoted { Some(Reason::Outvoted) } else { of_disk };
        self.remember(reason, timeout, member);
        member.node_mut().set_reluctance(self.trouble.map_or(self.configured, |_| Reluctance::Unfit));

        let is_blocking = is_outvoted && can_only_send_snapshots(member);
        self.blocking_ticks = if is_blocking { self.blocking_ticks + 1 } else { 0 };

        let id = member.settings().member_id;
        if !member.consensus().is_leader() {
            self.last_followed = self.now;
        } else if self.blocking_ticks > STEP_DOWN_TIMEOUTS * timeout {
            log::error!(
                "local-member-id":% = hex(id), see = "docs/split-brain.md#the-members-data-differs";
                "stepping down instead of sending a snapshot, because this member's data differs from a majority's"
            );
            member.node_mut().step_down();
        } else if reason.is_some()
            && (is_outvoted || !self.keeps_leading)
            && let Some(trouble) = self.trouble
        {
            let hearing = if trouble.reason == Reason::SlowLog { 0 } else { HEARING_TIMEOUTS * timeout };
            let Some(successor) = self.attempt(trouble.first_seen + hearing, Reluctance::Avoids, member)
            else {
                return;
            };

            let cause = if is_outvoted { "data" } else { "disk" };
            log::warn!(
                "local-member-id":% = hex(id), "transferee-member-id":% = hex(successor),
                reason:% = trouble.reason; "handing over the leadership because of this member's {cause}"
            );
            self.attempts += 1;
        } else if self.configured == Reluctance::Avoids
            && let Some(successor) =
                self.attempt(self.last_followed + HEARING_TIMEOUTS * timeout, Reluctance::None, member)
        {
            log::info!(
                "local-member-id":% = hex(id), "transferee-member-id":% = hex(successor);
                "handing over the leadership because of --quorate-avoid-leading"
            );
        }
    }

    /// Starts a leadership transfer if tick `due` has come, and a voter can take over whose reluctance to lead is at most
    /// `reluctance_max`. Returns that voter.
    fn attempt(&mut self, due: u64, reluctance_max: Reluctance, member: &mut Member) -> Option<MemberId> {
        let node = member.consensus().node();
        if self.now < due.max(self.next_attempt) || node.transferee().is_some() {
            return None;
        }

        let successor =
            node.successors(reluctance_max).into_iter().min_by_key(|id| *id == self.last_successor)?;
        self.next_attempt = self.now + RETRY_TIMEOUTS * node.election_ticks() as u64;
        self.last_successor = successor;
        member.transfer_leader(successor);
        Some(successor)
    }

    fn remember(&mut self, reason: Option<Reason>, timeout: u64, member: &Member) {
        let now = self.now;
        let id = member.settings().member_id;

        if let Some(reason) = reason {
            if self.trouble.is_none() {
                log::warn!(
                    "local-member-id":% = hex(id), reason:% = reason,
                    action = "check its disk; replace the member unless it soon logs that it is fit to lead",
                    see = "docs/tuning.md#when-a-disk-is-slow";
                    "this member should not lead"
                );
            }
            let first_seen = self.trouble.map_or(now, |trouble| trouble.first_seen);
            self.trouble = Some(Trouble { reason, first_seen, last_seen: now });
        } else if let Some(trouble) = self.trouble
            && now - trouble.last_seen > MEMORY_TIMEOUTS * timeout
        {
            self.trouble = None;
            log::info!("local-member-id":% = hex(id); "this member is fit to lead again");
        }
    }

    pub fn reason(&self) -> Option<Reason> {
        self.trouble.map(|trouble| trouble.reason)
    }

    /// The number of leadership transfers that this process has started because of a disk or data problem.
    pub fn attempts(&self) -> u64 {
        self.attempts
    }
}

/// True if a follower waits for a snapshot, and no follower is catching up from this leader's WAL. A follower that
/// catches up from the WAL could soon take over the leadership.
fn can_only_send_snapshots(member: &Member) -> bool {
    let has = |stage| member.consensus().node().returns().any(|it| it.stage == stage);
    has(ReturnStage::AwaitsSnapshot) && !has(ReturnStage::FromLog)
}

fn diagnose(member: &Member, timeout: u64) -> Option<Reason> {
    let node = member.consensus().node();
    // A leader stops accepting writes once `log_bytes_max` of its log are not persisted. At that limit, a WAL that is
    // slower than the other members' counts as slow at once, not only after several election timeouts.
    let is_at_limit = node.unpersisted_bytes() >= member.settings().log_bytes_max && node.outrun_ticks() > 0;
    let is_in_the_way = node.log_wait_ticks() >= OUTRUN_TIMEOUTS * timeout && node.holds_back_a_voter();
    if is_at_limit || is_in_the_way || node.outrun_ticks() >= OUTRUN_TIMEOUTS * timeout {
        return Some(Reason::SlowLog);
    }

    let wait_ticks_max = DATABASE_TIMEOUTS * timeout + SYNCS_PER_BATCH * node.sync_ticks();
    (member.database_wait_ticks() >= wait_ticks_max).then_some(Reason::HungDatabase)
}
