//! The leader's control loop: poll the members and the hosts that ask to join (an *inspection*), append at most one
//! membership change (a *step*), and wait until that step is applied.
//!
//! An inspection is discarded if the membership changes before it ends. A step goes straight into the leader's own log,
//! so it is never forwarded to a later leader that has decided otherwise.
//!
//! A healthy cluster is inspected only in four cases: a member asks for permission to stop, the cluster has too many
//! voters, the members have yet to agree on who runs in `auto` mode ([`AttributeSync`]), or an empty host is waiting to
//! join. That host could replace a member with a hung disk, and only an inspection reveals a hung disk.
//! `tests/models/replacement.pml` checks these rules.

use super::{
    Context, Event,
    attribute_sync::AttributeSync,
    check_quota,
    failing::{self, Disks, HUNG_TIMEOUTS},
    list_members,
    obstacle::Obstacle,
    policy::{Finding, Findings, Surplus, UNREACHABLE_TIMEOUTS},
    screening::Screening,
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

/// A member that has stored all entries still counts as lagging if it has more than this many left to apply. With a
/// larger backlog, a member refuses writes.
const UNAPPLIED_ENTRIES_MAX: u64 = 5000;
/// The leader discards a poll of the members' health that takes more than this many election timeouts. Such a delay means
/// that the leader itself has stalled, so the answers are stale.
const INSPECTION_TIMEOUTS_MAX: u64 = 2;
/// A silent learner is removed after this many election timeouts if another empty host is waiting to join.
const CONTESTED_LEARNER_TIMEOUTS: u64 = 3;
/// A learner that answers, but stores no further entry, is removed after this many election timeouts if another empty
/// host is waiting to join. The time must suffice for sending a snapshot.
const STUCK_LEARNER_TIMEOUTS: u64 = 600;
/// The time that a silent or stuck learner gets before the leader removes it doubles with each learner removed, up to
/// this many times. Otherwise hosts that start slowly would displace each other for ever.
const CONTESTED_DOUBLINGS_MAX: u32 = 3;
/// The time after which the leader removes a silent learner if no other host is waiting to join, and
/// `--quorate-replace-after` is 0 (never replace voters).
const SILENT_LEARNER_MS: u64 = 300_000;
/// Election timeouts between two routine polls of the members by the leader, while the cluster seems healthy.
const ROUTINE_TIMEOUTS: u64 = 5;

#[derive(Debug)]
struct Inspection {
    round: Round,
    started_at: Time,
    /// The leader's commit index when it began this poll of the members. `members` is the membership at the same moment.
    commit: Index,
    members: Vec<peer::Member>,
}

/// A membership change that the leader has appended to its log, but not applied yet.
#[derive(Debug)]
struct PendingStep {
    index: Index,
    step: Step,
}

/// A learner that lacks committed entries.
#[derive(Clone, Copy, Debug)]
struct LaggingLearner {
    id: MemberId,
    /// The last log index that the learner has stored (raft's match index).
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
    pub screening: Screening,
    /// The latest reason why the leader cannot add a new member. It is sent to the empty hosts that ask to join.
    obstacle: Option<Obstacle>,
    /// The number of silent, stuck or failing learners that the leader has removed since it last promoted one. Each
    /// removal doubles the time that the next learner gets before it is removed too.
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

    pub fn rounds_mut(&mut self) -> impl Iterator<Item = &mut Round> {
        self.inspection.iter_mut().map(|inspection| &mut inspection.round).chain(self.screening.round_mut())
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

        // Decide nothing until an entry of this term is applied. Only then are the changes of earlier leaders known to
        // be applied.
        if self.pending.is_some() || cx.member.state().applied_term() != self.term {
            return;
        }
        self.watch_learner(cx);

        // Let a poll of the members last at least half an election timeout, so that every live member has time to answer
        // a heartbeat.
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

    /// True if the leader should poll the members, because the membership may need a change. Also updates
    /// `self.obstacle`, which tells the empty hosts that ask to join why they are not admitted.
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

    /// Returns a learner that runs in `auto` mode and must be removed, because it has been silent, or has stored no
    /// further entry, for too long.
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

    /// Returns the next change that the leader should append to its log, given a finished poll of the members. A
    /// membership change takes priority over granting a member permission to stop. Also answers those requests for such
    /// permission that need no log entry, such as the ones that it refuses.
    fn decide(&mut self, inspection: &Inspection, cx: &mut Context<'_>) -> Option<Step> {
        assert!(self.pending.is_none(), "the leader takes one step at a time");

        // A new leader counts nobody as dead at first. After an outage of the whole network, some members reconnect
        // later than others.
        let is_settled = cx.now >= self.elected_at + UNREACHABLE_TIMEOUTS * cx.election_ms();
        self.next_routine_at = cx.now + ROUTINE_TIMEOUTS * cx.election_ms();
        self.disks.record(&inspection.disk_waits_ms(cx), cx.now, cx.election_ms());
        let findings = inspection.findings(is_settled, &self.disks, cx);

        if let Some(auto) = &cx.config.auto {
            if let Some(transferee) = findings.transferee() {
                cx.member.transfer_leader(transferee);
                return None;
            }

            let repair = match findings.next_repair(auto, self.overdue_learner(auto, cx)) {
                Ok(step) if step.kind == StepKind::Admit => {
                    self.screening.confirm(auto, cx.now).map(|()| step)
                }
                other => other,
            };
            // Look for a surplus member to remove even if the change in `repair` will be made instead, because this call
            // also measures how long the cluster has had too many members.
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

/// The fields of a member that conf changes set. The name is left out, because members may disagree on the name of one
/// that has never started.
fn configuration(member: &peer::Member) -> (MemberId, bool, &[String]) {
    (member.id, member.is_learner, &member.peer_urls)
}

impl Inspection {
    /// Starts a poll of the hosts that ask to join, and of the peers that are not known to be down.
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
            is_go: matches!(self.round.answers.get(&member.peer_urls), Some(Answer::Go)),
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

    /// True if the member has responded during this poll by the leader, and is up to date: it has stored all entries that
    /// were committed before the poll, and has applied the last membership change.
    fn is_current(&self, member: &Member, cx: &Context<'_>) -> bool {
        let progress = cx.member.consensus().node().progress();
        let has_stored = progress.iter().any(|peer| peer.id == member.id && peer.matched >= self.commit);
        if member.id == cx.member.settings().member_id {
            return has_stored && failing::disk_wait_ms(cx.member) < HUNG_TIMEOUTS * cx.election_ms();
        }

        let has_applied = match self.round.answers.get(&member.peer_urls) {
            Some(Answer::Member(report)) => {
                report.member_id == member.id
                    // Do not promote a learner whose quota the database has outgrown since it asked to join.
                    && (!member.is_learner || check_quota(report.quota_bytes, cx.member).is_ok())
                    && report.members.iter().map(configuration).eq(self.members.iter().map(configuration))
                    && self.commit.since(report.applied_index) <= UNAPPLIED_ENTRIES_MAX
                    && report.disk_wait_ms < HUNG_TIMEOUTS * cx.election_ms()
            }
            // Go etcd does not report its applied index, so only the match index is checked.
            Some(Answer::Go) => true,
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

    /// How long member `id` has had a hung disk while the disks of the leader and of a majority were fast. Returns 0 if
    /// that is too short to count as a hang ([`HUNG_TIMEOUTS`]).
    fn hung_ms(&self, id: MemberId, disks: &Disks, cx: &Context<'_>) -> u64 {
        let fast_ms = |voter| disks.fast_ms(voter, cx.now);
        let others_ms = agreed_ms(fast_ms(cx.member.settings().member_id), |voter| Some(fast_ms(voter)), cx);
        let hung_ms = self.report(id, cx).map_or(0, |report| report.disk_wait_ms.min(others_ms));
        if hung_ms >= HUNG_TIMEOUTS * cx.election_ms() { hung_ms } else { 0 }
    }

    /// How long member `id` has been in a crash loop, judging by how long a majority of the voters has kept losing its
    /// connections to it. Returns 0 if the member's process has kept running since the last disconnect, because then only
    /// its network is bad.
    fn looping_ms(&self, id: MemberId, cx: &Context<'_>) -> u64 {
        let losses = cx.seen.losses(id);
        let has_crashed = match self.report(id, cx) {
            Some(report) => report.uptime_ms <= cx.now - losses.last_at,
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
        log::warn!(
            "member-id":% = notation::hex(id), name, reason, duration:%,
            see = "docs/auto.md#replace-a-lost-host";
            "replacing a failing member"
        );
    }
}

/// Combines the voters' measurements of one duration, such as how long a member has been unreachable. Returns the longest
/// duration that a majority, including the leader, has reached. `own_ms` is the leader's measurement, and `reported_ms`
/// returns another voter's.
fn agreed_ms(own_ms: u64, reported_ms: impl Fn(MemberId) -> Option<u64>, cx: &Context<'_>) -> u64 {
    let voters = || cx.member.state().members().voters().map(|voter| voter.id);
    let others = voters().filter(|id| *id != cx.member.settings().member_id);
    let mut times: Vec<u64> = others.filter_map(reported_ms).chain([own_ms]).collect();
    times.sort_unstable();
    times.into_iter().nth_back(quorum(voters().count()) - 1).map_or(0, |ms| ms.min(own_ms))
}
