//! Calls that take several requests: the API makes these itself, one after the other, as a client of its own.
//!
//! It never knows what they are for; an [`Errand`] says what comes next. They take the way of every client's requests,
//! so checks, permissions, errors and headers are theirs. Each errand has one request under way.

use super::{
    Api, Context,
    auth::caller::Credentials,
    metadata,
    methods::Route,
    status,
    waits::{Asker, Begun, Deadline, For, Then, Ticket},
};
use bytes::{BufMut, Bytes};
use call::{CallId, Metadata, Status, Word};
use prost::Message;
use proto::etcdserverpb::{self as pb, watch_request::RequestUnion};
use rustc_hash::FxHashMap;
use std::fmt::Debug;

/// Seconds that a lease lives which is granted for a call without one. Nobody keeps it alive.
const LEASE_TTL_S: i64 = 60;

/// A request of an errand's.
#[derive(Clone, Debug, PartialEq)]
pub enum Ask {
    LeaseGrant(pb::LeaseGrantRequest),
    Range(pb::RangeRequest),
    DeleteRange(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    /// Answered by many messages, until the next request.
    Watch(pb::WatchCreateRequest),
}

impl Ask {
    fn route(&self) -> Route {
        match self {
            Ask::LeaseGrant(_) => Route::LeaseGrant,
            Ask::Range(_) => Route::Range,
            Ask::DeleteRange(_) => Route::DeleteRange,
            Ask::Txn(_) => Route::Txn,
            Ask::Watch(_) => Route::Watch,
        }
    }
}

/// What comes after an answer.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    Ask(Ask),
    /// Messages of a streaming response; then a request, or more of the one under way.
    Send(Vec<Bytes>, Option<Ask>),
    /// The one message of a unary response.
    Reply(Bytes),
    Finish,
    Fail(Status),
    /// As [`Step::Fail`], after [`Errand::farewell`].
    Leave(Status),
}

impl Step {
    pub const WAIT: Step = Step::Send(Vec::new(), None);

    pub fn reply(message: &impl Message) -> Step {
        Step::Reply(message.encode_to_vec().into())
    }

    pub fn refuse(text: &str) -> Step {
        Step::Fail(status::new(status::UNKNOWN, text))
    }
}

/// What a call wants done, and how far that is.
pub trait Errand: Debug + Send {
    /// The lease that the call is about; 0 if one is to be granted.
    fn lease(&self) -> i64 {
        -1
    }

    /// It answers with a stream.
    fn is_stream(&self) -> bool {
        false
    }

    /// The first step, with the lease.
    fn begin(&mut self, lease: i64) -> Step;

    fn next(&mut self, answer: Bytes) -> Step;

    fn failed(&mut self, status: Status) -> Step {
        Step::Fail(status)
    }

    /// What is still to be done when the client is gone or its time is up. Asked by nobody in particular: with
    /// authentication on, etcd too leaves such keys to their leases.
    fn farewell(&self) -> Option<Ask> {
        None
    }
}

#[derive(Debug)]
struct Running {
    errand: Box<dyn Errand>,
    call: CallId,
    /// The wait that knows the client's deadline.
    ticket: Ticket,
    who: Credentials,
    /// A stream that wants to end when there is no leader.
    needs_leader: bool,
    /// Counts the requests: an answer to an earlier one is too late.
    asked: u32,
    /// One of its requests may have changed the state, so its client must not be made to repeat the call.
    may_have_written: bool,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// A lease is being granted.
    Granting,
    Begun,
    /// The farewell is under way; the call ends with this.
    Leaving(Status),
}

/// Errands under way; bounded by the calls that may be open.
#[derive(Debug, Default)]
pub struct Errands {
    running: FxHashMap<u64, Running>,
    by_call: FxHashMap<CallId, u64>,
    begun: u64,
}

/// The name of an errand's request.
fn own_call(number: u64, asked: u32) -> CallId {
    CallId { connection: CallId::OWN_FRONT << CallId::FRONT_SHIFT | number, stream: asked }
}

/// What etcd's client makes of an error that it knows: text without a code.
fn as_client(status: Status) -> Status {
    let known = status.message.starts_with("etcdserver: ");
    if known { Status { code: status::UNKNOWN, ..status } } else { status }
}

/// An answer to a request of our own.
pub fn decoded<M: Message + Default>(answer: Bytes) -> M {
    M::decode(answer).expect("encoded here")
}

impl Api {
    pub(super) fn run_errand(
        &mut self,
        call: CallId,
        errand: Box<dyn Errand>,
        metadata: &Metadata,
        by: Deadline,
        cx: &mut Context<'_>,
    ) {
        let ticket = self.wait(Asker::Client(call), For::Errand, Then::Errand, by.of_client(), cx);
        let (lease, is_stream) = (errand.lease(), errand.is_stream());
        let mut running = Running {
            errand,
            call,
            ticket,
            who: Credentials::of_stream(metadata),
            needs_leader: is_stream && metadata::has_leader(metadata),
            asked: 0,
            may_have_written: false,
            phase: Phase::Begun,
        };
        if is_stream {
            self.pace.open(call);
        }
        self.errands.begun += 1;
        let number = self.errands.begun;
        self.errands.by_call.insert(call, number);
        if lease == 0 {
            running.phase = Phase::Granting;
            let request = pb::LeaseGrantRequest { ttl: LEASE_TTL_S, id: 0 };
            return self.ask_own(number, running, Ask::LeaseGrant(request), cx);
        }
        let step = running.errand.begin(lease);
        self.take_step(number, running, step, cx);
    }

    /// Goes on with errands whose requests are answered.
    pub(super) fn step_errands(&mut self, cx: &mut Context<'_>) {
        loop {
            let mut answers = cx.outbox.take_own();
            if answers.is_empty() {
                return;
            }
            answers.drain(|id, word, message| match word {
                Word::Fail(status) => self.own_answered(id, Err(as_client(*status)), cx),
                _ => self.own_answered(id, Ok(Bytes::copy_from_slice(message)), cx),
            });
        }
    }

    fn own_answered(&mut self, id: CallId, answer: Result<Bytes, Status>, cx: &mut Context<'_>) {
        let number = id.connection ^ CallId::OWN_FRONT << CallId::FRONT_SHIFT;
        let current = |running: &Running| running.asked == id.stream;
        if !self.errands.running.get(&number).is_some_and(current) {
            return;
        }
        let Some(mut running) = self.errands.running.remove(&number) else { return };
        let step = match (&running.phase, answer) {
            (Phase::Leaving(status), _) => Step::Fail(status.clone()),
            (Phase::Granting, Err(status)) => Step::Fail(status),
            (Phase::Granting, Ok(answer)) => {
                running.phase = Phase::Begun;
                running.errand.begin(decoded::<pb::LeaseGrantResponse>(answer).id)
            }
            (Phase::Begun, Ok(answer)) => running.errand.next(answer),
            (Phase::Begun, Err(status)) => running.errand.failed(status),
        };
        self.take_step(number, running, step, cx);
    }

    fn take_step(&mut self, number: u64, running: Running, step: Step, cx: &mut Context<'_>) {
        let call = running.call;
        match step {
            Step::Ask(ask) => return self.ask_own(number, running, ask, cx),
            Step::Send(messages, then) => {
                for message in messages {
                    self.pace.sent(call, cx.outbox.send(call, |out| out.put(message)));
                }
                if let Some(ask) = then {
                    return self.ask_own(number, running, ask, cx);
                }
                self.hold_back(call, own_call(number, running.asked), cx);
                self.errands.running.insert(number, running);
                return;
            }
            Step::Leave(status) => return self.leave(number, running, status, cx),
            Step::Reply(message) => cx.outbox.reply(call, |out| out.put(message)),
            Step::Finish => cx.outbox.finish(call),
            Step::Fail(status) if running.may_have_written && status::invites_retry(&status) => {
                cx.outbox.fail(call, &status::timeout());
            }
            Step::Fail(status) => cx.outbox.fail(call, &status),
        }
        self.watches.gone(own_call(number, running.asked), cx);
        self.errands.by_call.remove(&call);
        self.waits.take(running.ticket);
        self.pace.close(call);
    }

    fn ask_own(&mut self, number: u64, mut running: Running, ask: Ask, cx: &mut Context<'_>) {
        self.watches.gone(own_call(number, running.asked), cx);
        running.may_have_written |= !matches!(ask, Ask::Range(_) | Ask::Watch(_));
        running.asked = running.asked.wrapping_add(1);
        let (call, id) = (running.call, own_call(number, running.asked));
        let who = match running.phase {
            Phase::Leaving(_) => Credentials::default(),
            _ => running.who.clone(),
        };
        self.errands.running.insert(number, running);
        let by = self.own_deadline(cx);
        self.begun = Begun { route: Some(ask.route()), since_ms: cx.now_ms, ..Begun::default() };
        let asked = match ask {
            Ask::LeaseGrant(request) => {
                let admitted = self.admit(Route::LeaseGrant, &who, cx);
                admitted.and_then(|()| self.lease_grant(id, encoded(&request), &who, by, cx))
            }
            Ask::Range(request) => self.range(id, encoded(&request), who, by, cx),
            Ask::DeleteRange(request) => self.delete_range(id, encoded(&request), who, by, cx),
            Ask::Txn(request) => self.txn(id, encoded(&request), who, by, cx),
            Ask::Watch(request) => {
                let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(request)) };
                self.watches.open(id, who, false, cx);
                self.watch_request(id, encoded(&request), cx);
                self.hold_back(call, id, cx);
                Ok(())
            }
        };
        if let Err(status) = asked {
            cx.outbox.fail(id, &status);
        }
    }

    /// A watch whose events a client does not take fast enough waits for it.
    fn hold_back(&mut self, call: CallId, watch: CallId, cx: &mut Context<'_>) {
        if self.pace.behind(call) > self.config.backlog_bytes_max {
            self.watches.set_blocked(watch, true, cx);
        }
    }

    /// Ends an errand with this, after its farewell.
    fn leave(&mut self, number: u64, mut running: Running, status: Status, cx: &mut Context<'_>) {
        let step = running.errand.farewell().map_or(Step::Fail(status.clone()), Step::Ask);
        running.phase = Phase::Leaving(status);
        self.take_step(number, running, step, cx);
    }

    /// The client's time is up, it is gone, or it wants a leader and there is none.
    pub(super) fn give_up(&mut self, call: CallId, status: &Status, cx: &mut Context<'_>) {
        let Some(number) = self.errands.by_call.get(&call).copied() else { return };
        let Some(running) = self.errands.running.remove(&number) else { return };
        if matches!(running.phase, Phase::Leaving(_)) {
            self.errands.running.insert(number, running);
            return;
        }
        // What it asked is not wanted any more; a proposal that is on its way takes effect all the same.
        self.gone(own_call(number, running.asked), cx);
        self.leave(number, running, status.clone(), cx);
    }

    pub(super) fn cut_errands(&mut self, cx: &mut Context<'_>) {
        let cut = self.errands.running.values().filter(|running| running.needs_leader);
        let calls: Vec<CallId> = cut.map(|running| running.call).collect();
        for call in calls {
            self.give_up(call, &status::no_leader(), cx);
        }
    }

    /// The client of a stream has taken some of it.
    pub(super) fn errand_taken(&mut self, call: CallId, cx: &mut Context<'_>) {
        if let Some(number) = self.errands.by_call.get(&call)
            && let Some(running) = self.errands.running.get(number)
            && self.pace.behind(call) < self.config.backlog_bytes_max / 2
        {
            self.watches.set_blocked(own_call(*number, running.asked), false, cx);
        }
    }
}

fn encoded(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}
