//! The leader's cycle: inspect the cluster, take at most one step, and wait until that step is applied.
//!
//! An inspection is void if the membership changes before it ends. A step goes straight into the leader's own log, so it
//! is never forwarded to a later leader that has decided otherwise. A healthy cluster is inspected only
//! while a spare waits, because a hung disk shows in nothing but its member's report, while it has more voters than its
//! size, and until its [`AttributeSync`] is done.
//! `tests/models/replacement.pml` checks these rules.

use super::{
    Context, Event,
    attribute_sync::AttributeSync,
    check_quota,
    failing::{self, Disks, HUNG_TIMEOUTS},
    list_members,
    obstacle::Obstacle,
    policy::{Finding, Findings, Surplus, UNREACHABLE_TIMEOUTS},
    step::{Step, StepKind},
    stopping::{self, StopRequests},
};
use crate::{
    Auto,
    protocol::{Host, MemberReport},
    round::{Answer, Round},
};
use call::peer;
use notation::GoDuration;
use proto::etcdserverpb::AlarmType;
use state::member::Member;
use std::{collections::BTreeMap, time::Duration};
use units::{Index, MemberId, Term, Time, quorum};

/// A member that has stored all entries still counts as behind if it has more than this many left to apply. It refuses
/// writes from that number on.
const UNAPPLIED_ENTRIES_MAX: u64 = 5000;
/// An inspection that takes more election timeouts than this is void: the leader has stalled, and the answers are old.
const INSPECTION_TIMEOUTS_MAX: u64 = 2;
/// A silent learner is removed after this many election timeouts if another newcomer waits for its place.
const CONTESTED_LEARNER_TIMEOUTS: u64 = 3;
/// A learner that answers, but stores no further entry, is removed after this many election timeouts if another newcomer
/// waits. The time must suffice for copying a snapshot.
const STUCK_LEARNER_TIMEOUTS: u64 = 600;
/// Both times double with each removal, up to this many times. Otherwise hosts that start slowly would displace each other
/// for ever.
const CONTESTED_DOUBLINGS_MAX: u32 = 3;
/// The time after which a silent learner is removed if voters are never replaced.
const SILENT_LEARNER_MS: u64 = 300_000;
/// While a spare waits, a cluster that seems healthy is inspected once in this many election timeouts.
const ROUTINE_TIMEOUTS: u64 = 5;

#[derive(Debug)]
struct Inspection {
    round: Round,
    started_at: Time,
    /// The commit index and the members at the start.
    commit: Index,
    members: Vec<peer::Member>,
}

/// A step that is in the log, but not applied yet.
#[derive(Debug)]
struct PendingStep {
    index: Index,
    step: Step,
}

/// A learner that lacks committed entries.
#[derive(Clone, Copy, Debug)]
struct LaggingLearner {
    id: MemberId,
    /// The last index that it has stored.
    matched: Index,
    /// The time since which `matched` is unchanged.
    since: Time,
}

#[derive(Debug, Default)]
pub(super) struct Leader {
    term: Term,
    elected_at: Time,
    inspection: Option<Inspection>,
    pending: Option<PendingStep>,
    pub stop_requests: StopRequests,
    /// Why no applicant was admitted last time.
    obstacle: Option<Obstacle>,
    /// The number of learners removed since the last promotion.
    cleared: u32,
    lagging: Option<LaggingLearner>,
    disks: Disks,
    attribute_sync: AttributeSync,
    surplus: Surplus,
    next_routine_at: Time,
}

impl Leader {
    pub fn new(term: Term, now: Time) -> Leader {
        Leader { term, elected_at: now, ..Leader::default() }
    }

    pub fn term(&self) -> Term {
        self.term
    }

    pub fn obstacle(&self) -> Option<Obstacle> {
        self.obstacle.clone()
    }

    pub fn round_mut(&mut self) -> Option<&mut Round> {
        self.inspection.as_mut().map(|inspection| &mut inspection.round)
    }

    pub fn tick(&mut self, cx: &mut Context<'_>) {
        assert!(cx.member.consensus().is_leader(), "only a leader changes the membership");
        assert_eq!(cx.member.consensus().status().term, self.term, "an inspection ends with its term");

        let now = cx.now;
        self.stop_requests.refuse_late(cx);
        self.attribute_sync.watch(cx.member.state().members());

        if let Some(applied) = self.pending.take_if(|pending| pending.index <= cx.member.applied_index()) {
            self.finish(applied.step, cx);
        }

        // The steps of earlier leaders are known to be applied only once an entry of this term is.
        if self.pending.is_some() || cx.member.state().applied_term() != self.term {
            return;
        }
        self.watch_learner(cx);

        // Half an election timeout gives every live member the time to answer a heartbeat.
        let is_over = |inspection: &mut Inspection| {
            inspection.round.is_complete() && now >= inspection.started_at + cx.election_ms() / 2
        };
        let inspection = self.inspection.take_if(is_over).filter(|done| {
            now <= done.started_at + INSPECTION_TIMEOUTS_MAX * cx.election_ms()
                && done.members == list_members(cx.member)
        });

        if let Some(step) = stopping::expired_reservation(cx).or_else(|| self.decide(&inspection?, cx)) {
            self.pending = step.append(cx.member).map(|index| PendingStep { index, step });
            if self.pending.is_none() {
                self.stop_requests.on_not_appended(cx.out);
            }
        } else if self.inspection.is_none() && (self.needs_repair(cx) || !self.stop_requests.is_empty()) {
            self.inspection = Some(Inspection::start(cx));
        }
    }

    fn finish(&mut self, step: Step, cx: &mut Context<'_>) {
        self.stop_requests.on_applied(&step, cx);
        self.next_routine_at = Time::ZERO;

        if step.has_taken_effect(cx.member.state().members()) {
            match step.kind {
                StepKind::Clear => self.cleared = CONTESTED_DOUBLINGS_MAX.min(self.cleared + 1),
                StepKind::Promote => self.cleared = 0,
                _ => {}
            }
            cx.out.events.push(Event::Step(step));
        }
    }

    /// True if the membership calls for an inspection now. Also updates the obstacle that applicants are told.
    fn needs_repair(&mut self, cx: &Context<'_>) -> bool {
        let Some(auto) = &cx.config.auto else { return false };
        let members = cx.member.state().members();
        let has_candidate = cx.seen.applicants().next().is_some()
            || members.iter().any(|member| member.is_learner && member.attributes.is_auto);
        let is_whole = members.voters().count() >= auto.size
            && !self.disks.has_slow
            && members
                .voters()
                .all(|voter| cx.seen.silent_ms(voter.id) == 0 && cx.seen.losses(voter.id).span_ms() == 0);

        if is_whole || !has_candidate {
            self.obstacle =
                (is_whole && has_candidate).then(|| Obstacle::Full { voters: members.voters().count() });
        }

        let needs_routine =
            has_candidate || members.voters().count() > auto.size || self.attribute_sync.is_due();
        let may_replace = has_candidate && !is_whole;
        let is_routine_due = needs_routine && cx.now >= self.next_routine_at;
        may_replace || is_routine_due || self.overdue_learner(auto, cx).is_some()
    }

    fn watch_learner(&mut self, cx: &Context<'_>) {
        let members = cx.member.state().members();
        let consensus = cx.member.consensus();
        let learner = members.iter().find(|member| member.is_learner && member.attributes.is_auto);
        let progress = learner
            .and_then(|learner| consensus.node().progress().into_iter().find(|peer| peer.id == learner.id));
        let Some(peer) = progress.filter(|peer| peer.matched < consensus.status().commit) else {
            self.lagging = None;
            return;
        };

        let is_unchanged =
            self.lagging.is_some_and(|known| known.id == peer.id && known.matched == peer.matched);
        if !is_unchanged {
            self.lagging = Some(LaggingLearner { id: peer.id, matched: peer.matched, since: cx.now });
        }
    }

    /// Returns a learner under `auto` that has been stuck or silent for so long that it must be removed.
    fn overdue_learner<'a>(&self, auto: &Auto, cx: &'a Context<'_>) -> Option<&'a Member> {
        let contested_ms = (CONTESTED_LEARNER_TIMEOUTS * auto.election_ms) << self.cleared;
        let silence_ms_max = match cx.seen.applicants().next() {
            Some(_) => contested_ms,
            None => auto.replace_after_ms.unwrap_or(SILENT_LEARNER_MS).max(contested_ms),
        };

        let stuck_ms = (STUCK_LEARNER_TIMEOUTS * auto.election_ms) << self.cleared;
        if let Some(LaggingLearner { id, since, .. }) = self.lagging
            && cx.now >= since + stuck_ms
            && cx.seen.applicants().next().is_some()
        {
            return cx.member.state().members().get(id);
        }

        cx.member.state().members().iter().find(|member| {
            let unheard_ms = cx.now - cx.seen.heard_at(member.id).max(self.elected_at);
            member.is_learner && member.attributes.is_auto && unheard_ms >= silence_ms_max
        })
    }

    /// Returns the next step. A repair goes before a reservation. Refuses the stop requests that are not safe.
    fn decide(&mut self, inspection: &Inspection, cx: &mut Context<'_>) -> Option<Step> {
        assert!(self.pending.is_none(), "the leader takes one step at a time");

        // After an outage of the whole network, the members that reconnect last must not count as dead.
        let is_settled = cx.now >= self.elected_at + UNREACHABLE_TIMEOUTS * cx.election_ms();
        self.next_routine_at = cx.now + ROUTINE_TIMEOUTS * cx.election_ms();
        self.disks.record(&inspection.disk_waits_ms(cx), cx.now, cx.election_ms());
        let findings = inspection.findings(is_settled, &self.disks, cx);

        if let Some(auto) = &cx.config.auto {
            if let Some(transferee) = findings.transferee() {
                cx.member.transfer_leader(transferee);
                return None;
            }

            let repair = findings.next_repair(auto, self.overdue_learner(auto, cx));
            // This runs even if a repair goes first, because it measures how long a surplus has lasted.
            let reduction = self.surplus.next_step(&findings, auto, cx.now);
            if repair.is_ok() || reduction.is_some() {
                assert!(findings.has_quorum(), "a change of membership needs a quorum that is up to date");
            }

            self.obstacle = repair.as_ref().err().cloned();
            if let Ok(step) = repair {
                if matches!(step.kind, StepKind::Remove | StepKind::Clear) {
                    inspection.explain_removal(&step, &self.disks, cx);
                }
                return Some(step);
            }

            if let Some(step) =
                reduction.or_else(|| self.attribute_sync.next_step(&inspection.round, inspection.commit, cx))
            {
                return Some(step);
            }
        }

        let (step, answers) = self.stop_requests.decide(&findings, inspection.started_at);
        for (requester, verdict) in answers {
            cx.out.answer(requester, verdict);
        }
        step
    }
}

/// The part of a member that changes of membership set. Members may disagree on the name of one that has never started.
fn configuration(member: &peer::Member) -> (MemberId, bool, &[String]) {
    (member.id, member.is_learner, &member.peer_urls)
}

impl Inspection {
    /// Asks the applicants, and the peers that are not known to be down.
    fn start(cx: &mut Context<'_>) -> Inspection {
        let members = list_members(cx.member);
        let query = cx.query();
        let timeout_ms = cx.election_ms();

        let peers = members
            .iter()
            .filter(|peer| peer.id != query.member_id && cx.seen.silent_ms(peer.id) < timeout_ms);
        let hosts = peers.map(|peer| &peer.peer_urls).chain(cx.seen.applicants().map(|host| &host.peer_urls));
        let round = cx.out.requests.start_round(hosts.collect(), &query, timeout_ms);

        Inspection { round, started_at: cx.now, commit: cx.member.consensus().status().commit, members }
    }

    fn findings<'a>(&self, is_settled: bool, disks: &Disks, cx: &'a Context<'_>) -> Findings<'a> {
        let state = cx.member.state();
        let settings = cx.member.settings();
        let finding = |member: &'a Member| Finding {
            member,
            is_current: self.is_current(member, cx),
            is_starting: match member.id == settings.member_id {
                true => !cx.member.is_published(),
                false => self.report(member.id, cx).is_some_and(|report| report.is_starting),
            },
            is_stopping: match member.id == settings.member_id {
                true => cx.is_stopping,
                false => self.report(member.id, cx).is_some_and(|report| report.is_stopping),
            },
            is_legacy: matches!(self.round.answers.get(&member.peer_urls), Some(Answer::Legacy)),
            size: match member.id == settings.member_id {
                true => cx.config.auto.as_ref().map(|auto| auto.size),
                false => self.report(member.id, cx).and_then(|report| report.size),
            },
            unreachable_ms: if is_settled { self.unreachable_ms(member.id, cx) } else { 0 },
            failing_ms: if is_settled {
                self.hung_ms(member.id, disks, cx).max(self.looping_ms(member.id, cx))
            } else {
                0
            },
        };

        let has_answered = |host: &&Host| match self.round.answers.get(&host.peer_urls) {
            Some(Answer::Empty(report)) => report.host == **host,
            _ => false,
        };
        Findings {
            members: state.members().iter().map(finding).collect(),
            applicants: cx.seen.applicants().filter(has_answered).collect(),
            has_silent_applicant: cx
                .seen
                .applicants()
                .any(|host| self.round.answers.contains_key(&host.peer_urls) && !has_answered(&host)),
            leader_id: settings.member_id,
            learners_max: state.options().learners_max,
            is_corrupt: state.alarms().any(AlarmType::Corrupt),
        }
    }

    /// See [`Finding::is_current`].
    fn is_current(&self, member: &Member, cx: &Context<'_>) -> bool {
        let progress = cx.member.consensus().node().progress();
        let has_stored = progress.iter().any(|peer| peer.id == member.id && peer.matched >= self.commit);
        if member.id == cx.member.settings().member_id {
            return has_stored && failing::disk_wait_ms(cx.member) < HUNG_TIMEOUTS * cx.election_ms();
        }

        let has_applied = match self.round.answers.get(&member.peer_urls) {
            Some(Answer::Member(report)) => {
                report.member_id == member.id
                    // The database may have outgrown the quota of a spare.
                    && (!member.is_learner || check_quota(report.quota_bytes, cx.member).is_ok())
                    && report.members.iter().map(configuration).eq(self.members.iter().map(configuration))
                    && self.commit.since(report.applied_index) <= UNAPPLIED_ENTRIES_MAX
                    && report.disk_wait_ms < HUNG_TIMEOUTS * cx.election_ms()
            }
            // Go etcd does not say what it has applied.
            Some(Answer::Legacy) => true,
            _ => false,
        };

        has_stored && has_applied && cx.seen.heard_at(member.id) > self.started_at
    }

    fn report(&self, id: MemberId, cx: &Context<'_>) -> Option<&MemberReport> {
        self.round.member(cx.member.settings().cluster_id, id)
    }

    fn unreachable_ms(&self, id: MemberId, cx: &Context<'_>) -> u64 {
        agreed_ms(cx.seen.silent_ms(id), |voter| self.report(voter, cx)?.silent_ms.get(&id).copied(), cx)
    }

    fn disk_waits_ms(&self, cx: &Context<'_>) -> BTreeMap<MemberId, u64> {
        let reported = |peer: &peer::Member| Some((peer.id, self.report(peer.id, cx)?.disk_wait_ms));
        let own = (cx.member.settings().member_id, failing::disk_wait_ms(cx.member));
        self.members.iter().filter_map(reported).chain([own]).collect()
    }

    /// How long the member's disk has hung while those of the leader and a majority were fast.
    fn hung_ms(&self, id: MemberId, disks: &Disks, cx: &Context<'_>) -> u64 {
        let fast_ms = |voter| disks.fast_ms(voter, cx.now);
        let others_ms = agreed_ms(fast_ms(cx.member.settings().member_id), |voter| Some(fast_ms(voter)), cx);
        let hung_ms = self.report(id, cx).map_or(0, |report| report.disk_wait_ms.min(others_ms));
        if hung_ms >= HUNG_TIMEOUTS * cx.election_ms() { hung_ms } else { 0 }
    }

    /// How long a majority has lost the member again and again. It must be gone now, or have restarted at the last loss:
    /// a process that has outlived its connections has a bad network, and is not in a crash loop.
    fn looping_ms(&self, id: MemberId, cx: &Context<'_>) -> u64 {
        let losses = cx.seen.losses(id);
        let has_crashed = match self.report(id, cx) {
            Some(report) => report.uptime_ms.is_some_and(|ms| ms <= cx.now - losses.last_at),
            None => self.unreachable_ms(id, cx) > 0,
        };

        let reported = |voter| self.report(voter, cx)?.unsteady_ms.get(&id).copied();
        if has_crashed { agreed_ms(losses.span_ms(), reported, cx) } else { 0 }
    }

    fn explain_removal(&self, step: &Step, disks: &Disks, cx: &Context<'_>) {
        let id = step.member_id;
        let name = step.name.as_str();
        let (reason, ms) = match (self.hung_ms(id, disks, cx), self.looping_ms(id, cx)) {
            (0, 0) => return,
            (0, ms) => ("it restarts again and again", ms),
            (ms, _) => ("its disk hangs", ms),
        };

        let duration = GoDuration::from(Duration::from_millis(ms));
        log::warn!("member-id":% = notation::hex(id), name, reason, duration:%, see = "docs/auto.md"; "replacing a failing member");
    }
}

/// The longest time that the leader and a majority of the voters, including the leader, have all measured.
fn agreed_ms(own_ms: u64, reported_ms: impl Fn(MemberId) -> Option<u64>, cx: &Context<'_>) -> u64 {
    let voters = || cx.member.state().members().voters().map(|voter| voter.id);
    let others = voters().filter(|id| *id != cx.member.settings().member_id);
    let mut times: Vec<u64> = others.filter_map(reported_ms).chain([own_ms]).collect();
    times.sort_unstable();
    times.into_iter().nth_back(quorum(voters().count()) - 1).map_or(0, |ms| ms.min(own_ms))
}
