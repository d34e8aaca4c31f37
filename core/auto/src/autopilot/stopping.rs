//! The leader's side of `quorate member stoppable`. If a member is safe to stop, the leader records a *reservation* for
//! it in the raft log: its permission to stop.
//!
//! At most one member has a reservation at a time. A member that leaves for good keeps its reservation until it is
//! removed, because its host may keep running for any length of time before it is destroyed.

use super::{
    Context, Outputs, STOP_REQUESTS_MAX, StopRequester,
    policy::{Finding, Findings},
    step::{Step, StepKind},
};
use crate::protocol::Verdict;
use messages::stoppable::StopAction;
use notation::GoDuration;
use state::member::Member;
use std::time::Duration;
use units::{MemberId, Time, quorum};

#[derive(Debug)]
struct StopRequest {
    requester: StopRequester,
    name: String,
    action: StopAction,
    arrived_at: Time,
    /// True once the leader has appended the log entry that grants or cancels the permission to stop. The request is
    /// answered when that entry is applied.
    is_pending: bool,
}

/// The requests for permission to stop a member that the leader has not answered yet.
#[derive(Debug, Default)]
pub(super) struct StopRequests(Vec<StopRequest>);

impl StopRequests {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn push(
        &mut self,
        requester: StopRequester,
        name: String,
        action: StopAction,
        now: Time,
        out: &mut Outputs,
    ) {
        if self.0.len() >= STOP_REQUESTS_MAX {
            out.answer(requester, Verdict::No("too many requests".into()));
            return;
        }
        self.0.push(StopRequest { requester, name, action, arrived_at: now, is_pending: false });
    }

    pub fn on_deposed(&mut self, out: &mut Outputs) {
        self.answer(|_| true, &Verdict::No("the leader has changed".into()), out);
    }

    pub fn refuse_late(&mut self, cx: &mut Context<'_>) {
        let now = cx.now;
        let timeout_ms = cx.member.settings().request_timeout_ms;
        let is_late = |request: &mut StopRequest| now >= request.arrived_at + timeout_ms;
        self.answer(is_late, &Verdict::No("the leader could not decide in time".into()), cx.out);
    }

    /// Decides the waiting requests for permission to stop a member. Returns at most one change to append to the log, and
    /// the answers to the requests that need no change. `findings` come from a poll of the members that began at
    /// `inspected_at`; requests that arrived later keep waiting.
    pub fn decide(
        &mut self,
        findings: &Findings<'_>,
        inspected_at: Time,
    ) -> (Option<Step>, Vec<(StopRequester, Verdict)>) {
        assert!(!self.0.iter().any(|request| request.is_pending), "a step answers only its own request");

        let mut step = None;
        let mut answers = Vec::new();
        self.0.retain_mut(|request| {
            if request.arrived_at > inspected_at || step.is_some() {
                return true;
            }

            match judge(findings, &request.name, request.action) {
                Ok(next) => {
                    step = Some(next);
                    request.is_pending = true;
                }
                Err(verdict) => answers.push((request.requester, verdict)),
            }
            request.is_pending
        });

        (step, answers)
    }

    pub fn on_not_appended(&mut self, out: &mut Outputs) {
        let verdict = Verdict::No("the member is starting, or the leader is changing".into());
        self.answer(|request| request.is_pending, &verdict, out);
    }

    pub fn on_applied(&mut self, step: &Step, cx: &mut Context<'_>) {
        let name = &step.name;
        let lifetime = GoDuration::from(Duration::from_millis(cx.config.stop_reservation_ms));
        let verdict = match step.kind {
            _ if !step.has_taken_effect(cx.member.state().members()) => {
                Verdict::No(format!("{name} has restarted or left meanwhile"))
            }
            StepKind::Cancel => Verdict::Yes(format!("the reservation of {name} is cancelled")),
            StepKind::Leave => Verdict::Yes(format!(
                "{name} is safe to stop for good; no other member will be until it is removed, or this is cancelled"
            )),
            _ => Verdict::Yes(format!(
                "{name} is safe to stop; no other member will be until it is back or replaced, or {lifetime} has passed"
            )),
        };

        self.answer(|request| request.is_pending, &verdict, cx.out);
    }

    fn answer(&mut self, which: impl Fn(&mut StopRequest) -> bool, verdict: &Verdict, out: &mut Outputs) {
        for request in self.0.extract_if(.., which) {
            out.answer(request.requester, verdict.clone());
        }
    }
}

pub(super) fn expired_reservation(cx: &Context<'_>) -> Option<Step> {
    let has_expired = |member: &&Member| {
        member.is_reserved()
            && !member.is_leaving()
            && cx.seen.reservation_age_ms(member.id, cx.now) >= cx.config.stop_reservation_ms
    };
    cx.member.state().members().iter().find(has_expired).map(|member| Step::new(StepKind::Expire, member))
}

/// Decides a request to grant or cancel a member's permission to stop. Returns the change to append to the log, or as
/// `Err` the answer if no change is needed. `name` is the member's name, or its ID in hex.
fn judge(findings: &Findings<'_>, name: &str, action: StopAction) -> Result<Step, Verdict> {
    let found = find(findings, name)?;
    let target = found.member;
    let name = found.member.name_or_id();
    if matches!(action, StopAction::Cancel | StopAction::CancelLeaving) {
        return cancel(findings, target, action);
    }

    check_safe(findings, found).map_err(|refusal| Verdict::No(refusal.to_string()))?;
    match action {
        StopAction::DryRun => {
            Err(Verdict::Yes(format!("{name} would be safe to stop now; nothing was reserved")))
        }
        StopAction::Reserve if !target.is_leaving() => Ok(Step::new(StepKind::Reserve, target)),
        _ => Ok(Step::new(StepKind::Leave, target)),
    }
}

fn find<'a>(findings: &'a Findings<'a>, name: &str) -> Result<&'a Finding<'a>, Verdict> {
    let id = u64::from_str_radix(name, 16).ok().map(MemberId);
    let is_named = |found: &&Finding<'_>| Some(found.member.id) == id || found.member.name_or_id() == name;
    match findings.members.iter().filter(is_named).collect::<Vec<_>>()[..] {
        [] => Err(Verdict::UnknownMember(format!("the cluster has no member {name:?}"))),
        [found] => Ok(found),
        _ => Err(Verdict::No(format!("several members are named {name:?}; wait, or give an ID"))),
    }
}

fn cancel(findings: &Findings<'_>, target: &Member, action: StopAction) -> Result<Step, Verdict> {
    if target.is_leaving() || target.is_reserved() && action == StopAction::Cancel {
        return Ok(Step::new(StepKind::Cancel, target));
    }

    // There seems to be no permission to stop that could be cancelled. But a partitioned leader may have missed the
    // latest one, so say so only if a quorum of voters is up to date with this leader.
    if findings.voters().filter(|found| found.is_current).count() < quorum(findings.voters().count()) {
        return Err(Verdict::No("too few voters are up to date".into()));
    }

    let state = if action == StopAction::Cancel { "has no reservation" } else { "is not leaving" };
    Err(Verdict::Yes(format!("{} {state}", target.name_or_id())))
}

/// Why a member is not safe to stop.
#[derive(Debug, thiserror::Error)]
enum StopRefusal {
    #[error("{0} is still starting")]
    Starting(String),
    #[error(
        "{name} was allowed to leave and is not replaced yet; stop it and start its replacement, or if it stays, \
         run `quorate member stoppable --cancel {id:x}`"
    )]
    OtherLeaving { name: String, id: MemberId },
    #[error("{0} was allowed to stop and is not back yet")]
    OtherStopped(String),
    #[error(
        "without {name}, {left} of {voters} voters would work, and a quorum needs {}{}",
        quorum(*.voters),
        .lagging.iter().map(|name| format!("; {name} is down or behind")).collect::<Vec<_>>().concat()
    )]
    NoQuorum { name: String, left: usize, voters: usize, lagging: Vec<String> },
}

/// Returns the reason why the member must not stop now, if there is one.
fn check_safe(findings: &Findings<'_>, target: &Finding<'_>) -> Result<(), StopRefusal> {
    let id = target.member.id;
    let name = target.member.name_or_id();
    if target.is_starting {
        return Err(StopRefusal::Starting(name));
    }

    let mut members = findings.members.iter().map(|found| found.member);
    if let Some(other) = members.find(|other| other.id != id && other.is_reserved()) {
        return Err(match other.is_leaving() {
            true => StopRefusal::OtherLeaving { name: other.name_or_id(), id: other.id },
            false => StopRefusal::OtherStopped(other.name_or_id()),
        });
    }

    let others = || findings.voters().filter(|found| found.member.id != id);
    let voters = findings.voters().count();
    let left = others().filter(|found| found.is_current).count();
    if left >= quorum(voters) {
        return Ok(());
    }

    let lagging = others().filter(|found| !found.is_current);
    let lagging = lagging.map(|found| found.member.name_or_id()).collect();
    Err(StopRefusal::NoQuorum { name, left, voters, lagging })
}

#[cfg(test)]
mod tests;
