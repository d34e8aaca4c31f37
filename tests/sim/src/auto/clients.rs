//! The clients under `auto`: they write distinct keys, read them back, and ask whether members are safe to stop.

use super::{
    AutoWorld, Count, Event, Fault,
    safety::{ensure, shortest},
};
use crate::{
    rpc::{CallId, Frame, Request, call_id},
    schedule::{MS, Micros},
    simulation::Simulation,
};
use auto::Verdict;
use bytes::Bytes;
use messages::stoppable::StopAction;
use proto::{Message, etcdserverpb as pb};
use std::{collections::BTreeMap, sync::LazyLock};
use units::MemberId;

static METHODS: LazyLock<Vec<call::Method>> = LazyLock::new(api::table);

#[derive(Debug)]
enum Call {
    Write {
        key: Bytes,
        sent: Micros,
    },
    /// A linearizable read, which must return these keys.
    Read {
        slot: usize,
        expected: Vec<Bytes>,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct StopRequest {
    cluster: u64,
    member: MemberId,
    action: StopAction,
    asked: Micros,
    answered: Micros,
    /// The member's host and its incarnation, if the member was up and had announced itself.
    process: Option<(usize, u64)>,
    pub is_allowed: Option<bool>,
}

impl StopRequest {
    fn cancels(&self) -> bool {
        matches!(self.action, StopAction::Cancel | StopAction::CancelLeaving)
    }
}

#[derive(Debug, Default)]
pub(super) struct Clients {
    calls: BTreeMap<CallId, Call>,
    calls_made: u64,
    /// The keys of acknowledged writes, with their revisions.
    pub acknowledged: Vec<(Bytes, i64)>,
    /// When the newest acknowledged write was sent.
    pub last_written: Micros,
    /// The hosts that have answered a read.
    pub read_from: Vec<usize>,
    /// Indexed by token.
    pub stop_requests: Vec<StopRequest>,
}

impl Clients {
    pub fn forget_reads(&mut self) {
        self.calls.retain(|_, call| matches!(call, Call::Write { .. }));
        self.read_from.clear();
    }
}

impl AutoWorld {
    /// Picks a member that serves clients. It may belong to any cluster.
    fn endpoint(&mut self) -> Option<usize> {
        let serves =
            |slot: &usize| self.env.machines[*slot].paused_until <= self.env.now && self.is_published(*slot);
        let serving: Vec<usize> = self.present().filter(serves).collect();
        self.env.draw.try_pick(&serving).copied()
    }

    fn call(&mut self, slot: usize, request: &Request, call: Call) {
        self.clients.calls_made += 1;
        let id = call_id(self.clients.calls_made);
        self.clients.calls.insert(id, call);
        let method =
            METHODS.iter().position(|method| method.path == request.path()).expect("a method of the API");
        let event = call::Event::Call { id, method, metadata: Default::default(), body: request.body() };
        self.with_process(slot, |process, cx| process.on_client_event(event, cx));
    }

    pub(super) fn write(&mut self) {
        self.env.after(MS, 1500 * MS, Event::Write);
        let Some(slot) = self.endpoint() else { return };
        let key = Bytes::from(format!("k{}", self.clients.calls_made));
        let request = Request::Put(pb::PutRequest { key: key.clone(), ..Default::default() });
        self.call(slot, &request, Call::Write { key, sent: self.env.now });
    }

    pub(super) fn read(&mut self, slot: usize) {
        let request =
            Request::Range(pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() });
        self.call(
            slot,
            &request,
            Call::Read {
                slot,
                expected: self.clients.acknowledged.iter().map(|(key, _)| key.clone()).collect(),
            },
        );
    }

    pub(super) fn on_frame(&mut self, id: CallId, frame: Frame) {
        let (Some(call), Frame::Reply(body)) = (self.clients.calls.remove(&id), frame) else { return };
        match call {
            Call::Write { key, sent } => {
                let header = pb::PutResponse::decode(body).expect("a response").header.unwrap_or_default();
                self.clients.acknowledged.push((key, header.revision));
                self.clients.last_written = self.clients.last_written.max(sent);
                self.env.count(Count::Write);
            }
            Call::Read { slot, expected } => {
                let found = pb::RangeResponse::decode(body).expect("a response").kvs;
                let lost: Vec<_> =
                    expected.iter().filter(|key| !found.iter().any(|kv| kv.key == **key)).collect();
                self.check(ensure(lost.is_empty(), || {
                    format!("m{slot} lacks the acknowledged writes {lost:?}")
                }));
                self.clients.read_from.push(slot);
            }
        }
    }

    /// Asks any member whether `member` is safe to stop, and returns the token of the request.
    pub(super) fn ask_stoppable(&mut self, member: MemberId, action: StopAction) -> Option<usize> {
        let slot = self.endpoint()?;
        let token = self.clients.stop_requests.len();
        let is_up = |slot: &usize| self.is_published(*slot);
        let process =
            self.host_of(member).filter(is_up).map(|slot| (slot, self.env.machines[slot].incarnation));
        let cluster = self.hosts[slot].identity.cluster;
        self.clients.stop_requests.push(StopRequest {
            cluster,
            member,
            action,
            asked: self.env.now,
            answered: Micros::MAX,
            process,
            is_allowed: None,
        });
        self.env.tell(format_args!("m{slot} is asked whether {member:x} is safe to stop ({action:?})."));
        self.with_process(slot, |process, _| {
            process.server.ask_stoppable(token as u64, Some(&format!("{member:x}")), action)
        });
        Some(token)
    }

    pub(super) fn on_verdict(&mut self, token: u64, verdict: Verdict) {
        let request = self.clients.stop_requests[token as usize];
        let is_allowed = matches!(verdict, Verdict::Yes(_));
        self.env.tell(format_args!("The verdict on stopping {:x} is {verdict:?}.", request.member));
        self.check(ensure(request.is_allowed.is_none(), || "a request has two verdicts".into()));
        self.clients.stop_requests[token as usize].is_allowed = Some(is_allowed);
        self.clients.stop_requests[token as usize].answered = self.env.now;
        if request.cancels() {
            return;
        }
        self.env.count(if is_allowed { Count::StopAllowed } else { Count::StopRefused });
        if !is_allowed {
            return;
        }
        self.check(self.check_permission(&request));
        // Some clients never use their reservation. A scenario stops the member itself.
        if let Some((slot, _)) = request.process
            && request.action != StopAction::DryRun
            && !self.plan.common.faults.is_empty()
            && self.env.draw.percent(70)
        {
            let fault =
                *self.env.draw.pick(&[Fault::Kill, Fault::PowerLoss, Fault::LostHost, Fault::LostHost]);
            self.env.after(MS, 2000 * MS, Event::Fault(fault, slot));
        }
    }

    fn check_permission(&self, request: &StopRequest) -> Result<(), String> {
        let cluster = &self.clusters[&request.cluster];
        let id = request.member;
        let index = cluster.applied_at(request.asked);
        let keeps_quorum = cluster.memberships_from(index).any(|members| {
            let left = members
                .voters()
                .filter(|voter| voter.id != id && cluster.has_caught_up(voter.id, index, request.asked));
            left.count() >= super::quorum(members.voters().count())
        });
        ensure(keeps_quorum, || format!("{id:x} may stop although the other voters are no quorum"))?;
        let mut others = self.clients.stop_requests.iter().filter(|other| other.member != id);
        match others.find(|other| self.is_reserved(other) && self.is_reserved(request)) {
            Some(other) => Err(format!("{id:x} and {:x} may stop at the same time", other.member)),
            None => Ok(()),
        }
    }

    /// True if the request was granted, its reservation has not ended, and its member is not removed.
    fn is_reserved(&self, request: &StopRequest) -> bool {
        let has_not_restarted = |(slot, incarnation): (usize, u64)| {
            self.env.machines[slot].incarnation == incarnation + u64::from(!self.is_up(slot))
        };
        // A cancellation that has timed out may still take effect.
        let may_be_cancelled = self.clients.stop_requests.iter().any(|other| {
            let is_earlier = other.is_allowed == Some(true) && other.answered < request.asked;
            other.cancels() && other.member == request.member && !is_earlier
        });
        let lasts = match request.action {
            StopAction::Reserve => {
                self.env.now < request.asked + shortest(self.plan.stop_reservation)
                    && request.process.is_some_and(has_not_restarted)
            }
            StopAction::Leave => self.current == Some(request.cluster),
            _ => false,
        };
        request.is_allowed == Some(true)
            && lasts
            && !may_be_cancelled
            && self.members().any(|member| member.id == request.member)
    }
}
