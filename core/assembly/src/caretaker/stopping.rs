//! The leader's answers to the question whether a member is safe to stop, and the reservations that a yes makes.

use super::{
    Context, Outputs, Requester, STOP_REQUESTS_MAX,
    policy::Findings,
    step::{Step, StepKind},
};
use crate::{protocol::Verdict, quorum};
use notation::GoDuration;
use state::member::Member;
use std::time::Duration;

#[derive(Debug)]
struct StopRequest {
    requester: Requester,
    name: String,
    arrived_ms: u64,
    /// Set once its reservation is in the log.
    is_reserving: bool,
}

/// The questions that the leader has not answered yet.
#[derive(Debug, Default)]
pub(super) struct StopRequests(Vec<StopRequest>);

impl StopRequests {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn push(&mut self, requester: Requester, name: String, now_ms: u64, out: &mut Outputs) {
        if self.0.len() >= STOP_REQUESTS_MAX {
            return out.answer(requester, Verdict::No("too many requests".into()));
        }
        self.0.push(StopRequest { requester, name, arrived_ms: now_ms, is_reserving: false });
    }

    pub fn on_deposed(&mut self, out: &mut Outputs) {
        self.answer(|_| true, &Verdict::No("the leader has changed".into()), out);
    }

    pub fn refuse_late(&mut self, cx: &mut Context<'_>) {
        let (now_ms, timeout_ms) = (cx.now_ms, cx.member.settings().request_timeout_ms);
        let is_late = |request: &mut StopRequest| now_ms >= request.arrived_ms + timeout_ms;
        self.answer(is_late, &Verdict::No("the leader could not decide in time".into()), cx.out);
    }

    /// Returns the next reservation, and the answers to the requests that are not safe. Skips the requests that arrived
    /// after the inspection started.
    pub fn decide(
        &mut self,
        findings: &Findings<'_>,
        inspected_ms: u64,
    ) -> (Option<Step>, Vec<(Requester, Verdict)>) {
        let (mut step, mut refusals) = (None, Vec::new());
        self.0.retain_mut(|request| {
            if request.arrived_ms > inspected_ms || step.is_some() {
                return true;
            }
            match reserve(findings, &request.name) {
                Ok(reservation) => (step, request.is_reserving) = (Some(reservation), true),
                Err(verdict) => refusals.push((request.requester, verdict)),
            }
            request.is_reserving
        });
        (step, refusals)
    }

    pub fn on_not_appended(&mut self, out: &mut Outputs) {
        let verdict = Verdict::No("the member is starting, or the leader is changing".into());
        self.answer(|request| request.is_reserving, &verdict, out);
    }

    pub fn on_applied(&mut self, step: &Step, cx: &mut Context<'_>) {
        let mut verdict = Verdict::No(format!("{} has restarted or left meanwhile", step.name));
        if step.has_taken_effect(cx.member.state().members()) {
            let lifetime = GoDuration::from(Duration::from_millis(cx.config.stop_reservation_ms));
            verdict = Verdict::Yes(format!(
                "{} is safe to stop; no other member will be until it is back or replaced, or {lifetime} has passed",
                step.name
            ));
        }
        self.answer(|request| request.is_reserving, &verdict, cx.out);
    }

    fn answer(&mut self, which: impl Fn(&mut StopRequest) -> bool, verdict: &Verdict, out: &mut Outputs) {
        self.0.extract_if(.., which).for_each(|request| out.answer(request.requester, verdict.clone()));
    }
}

pub(super) fn expired_reservation(cx: &Context<'_>) -> Option<Step> {
    let has_expired = |member: &&Member| {
        member.is_reserved()
            && cx.seen.reservation_age_ms(member.id, cx.now_ms) >= cx.config.stop_reservation_ms
    };
    cx.member.state().members().iter().find(has_expired).map(|member| Step::new(StepKind::Expire, member))
}

/// Returns the step that reserves the member with this name or ID, or the refusal.
fn reserve(findings: &Findings<'_>, name: &str) -> Result<Step, Verdict> {
    let members = || findings.members.iter().map(|found| found.member);
    let id = u64::from_str_radix(name, 16).ok();
    let named: Vec<_> =
        members().filter(|member| Some(member.id) == id || member.name_or_id() == name).collect();
    let target = match named[..] {
        [] => return Err(Verdict::UnknownMember(format!("the cluster has no member {name:?}"))),
        [target] => target,
        _ => return Err(Verdict::No(format!("several members are named {name:?}; wait, or give an ID"))),
    };
    if findings.members.iter().any(|found| found.member.id == target.id && found.is_starting) {
        return Err(Verdict::No(format!("{} is still starting", target.name_or_id())));
    }
    if let Some(other) = members().find(|other| other.id != target.id && other.is_reserved()) {
        return Err(Verdict::No(format!("{} was allowed to stop and is not back yet", other.name_or_id())));
    }
    let others = || findings.voters().filter(|found| found.member.id != target.id);
    let (left, needed) =
        (others().filter(|found| found.is_current).count(), quorum(findings.voters().count()));
    if left >= needed {
        return Ok(Step::new(StepKind::Reserve, target));
    }
    let lagging = others().filter(|found| !found.is_current);
    let lagging: Vec<_> =
        lagging.map(|found| format!("; {} is down or behind", found.member.name_or_id())).collect();
    Err(Verdict::No(format!(
        "without {}, {left} of {} voters would work, and a quorum needs {needed}{}",
        target.name_or_id(),
        findings.voters().count(),
        lagging.concat()
    )))
}

#[cfg(test)]
mod tests;
