//! The state that all services share, and the ways in which a service makes a call wait.

mod foresight;
mod limits;

use crate::{
    Config,
    auth::{credentials::Credentials, tokens::Tokens},
    backlog::Backlogs,
    call_map::KeyedHash,
    connected::Connected,
    continuation::Continuation,
    headers,
    holders::{Holder, Holders, Lasting},
    request::Call,
    room::Room,
    slow::CallTimer,
    status,
    stream_deadlines::StreamDeadlines,
    waits::{Deadline, Requester, Ticket, Wait, WaitFor, Waits},
};
use bytes::BytesMut;
use call::{Budget, CallId, Metadata, Outbox, Status};
use member::{Member, Outputs, proposal::Payload, reader::ReadJob};
use prost::Message;
use state::{
    KvReply,
    auth::{Caller, Refusal},
};
use units::{MemberId, Time};

/// Maximum milliseconds that a call waits for the committed entries to be applied. The value is etcd's.
const APPLY_TIMEOUT_MS: u64 = 1000;
/// A KV response of up to this many bytes is copied into the buffer that a turn's responses share. A longer one has its own.
const BATCHED_REPLY_BYTES_MAX: usize = 16 << 10;

/// The parts of the server that the API borrows while it handles an input.
pub struct Context<'a> {
    pub member: &'a mut Member,
    /// Collects the member's output: the results of proposals and reads, and the jobs for other threads.
    pub out: &'a mut Outputs,
    pub outbox: &'a mut Outbox,
    pub now: Time,
}

/// The state of the API that belongs to no single service.
#[derive(Debug)]
pub struct Shared {
    pub config: Config,
    /// The memory that pending responses may occupy.
    pub budget: Budget,
    pub connected: Connected,
    pub waits: Waits,
    pub backlogs: Backlogs,
    pub stream_deadlines: StreamDeadlines,
    pub tokens: Tokens,
    pub timer: CallTimer,
    pub room: Room,
    pub holders: Holders,
}

impl Shared {
    pub fn new(config: Config, budget: Budget, seed: u64, hash: KeyedHash) -> Shared {
        Shared {
            connected: Connected::default(),
            waits: Waits::new(hash),
            backlogs: Backlogs::new(config.backlog_bytes_max, hash),
            stream_deadlines: StreamDeadlines::default(),
            tokens: Tokens::new(config.tokens.clone(), config.unix_origin_ms, &budget),
            timer: CallTimer::new(&config),
            room: Room::new(seed, &budget),
            holders: Holders::new(&budget),
            config,
            budget,
        }
    }

    pub fn env<'a>(&'a mut self, cx: &'a mut Context<'_>) -> Env<'a> {
        let Shared {
            config,
            budget,
            connected,
            waits,
            backlogs,
            stream_deadlines,
            tokens,
            timer,
            room,
            holders,
        } = self;
        let Context { member, out, outbox, now } = cx;
        Env {
            member,
            out,
            outbox,
            now: *now,
            config,
            budget,
            connected,
            waits,
            backlogs,
            stream_deadlines,
            tokens,
            timer,
            room,
            holders,
        }
    }
}

/// Everything that a service may use besides its own state: the fields of [`Context`] and [`Shared`].
pub struct Env<'a> {
    pub member: &'a mut Member,
    pub out: &'a mut Outputs,
    pub outbox: &'a mut Outbox,
    pub now: Time,
    pub config: &'a Config,
    pub budget: &'a Budget,
    pub connected: &'a Connected,
    pub waits: &'a mut Waits,
    pub backlogs: &'a mut Backlogs,
    pub stream_deadlines: &'a mut StreamDeadlines,
    pub tokens: &'a mut Tokens,
    pub timer: &'a mut CallTimer,
    pub room: &'a mut Room,
    pub holders: &'a mut Holders,
}

impl Env<'_> {
    pub fn reply(&mut self, id: CallId, response: &impl Message) {
        self.outbox.reply_message(id, response);
    }

    pub fn reply_kv(&mut self, id: CallId, reply: KvReply) {
        let header = headers::fields(self.member);
        if reply.body_len() <= BATCHED_REPLY_BYTES_MAX {
            return self.outbox.reply(id, |out| reply.encode(header, out));
        }

        let mut head = BytesMut::new();
        header.encode(reply.revision, &mut head);
        self.outbox.reply_owned(id, reply.after(&head));
    }

    /// Ends a streaming response with OK.
    pub fn finish(&mut self, id: CallId) {
        self.outbox.finish(id);
        self.forget_stream(id);
    }

    pub fn fail(&mut self, id: CallId, status: &Status) {
        self.outbox.fail(id, status);
        self.forget_stream(id);
    }

    pub fn forget_stream(&mut self, id: CallId) {
        self.backlogs.close(id);
        self.stream_deadlines.remove(id);
    }

    #[cold]
    pub fn status_of(&self, reject: &state::Reject) -> Status {
        status::explained(reject, self.member.state().moves())
    }

    pub fn is_auth_enabled(&self) -> bool {
        self.member.state().auth().is_enabled()
    }

    pub fn caller(&mut self, credentials: &Credentials) -> Result<Caller, Refusal> {
        credentials.identify(self.member.state().auth(), self.tokens, self.now)
    }

    /// Returns the holder of whatever a call makes the member keep.
    #[inline]
    pub fn holder(&mut self, id: CallId, metadata: &Metadata, credentials: &Credentials) -> Holder {
        if self.is_auth_enabled() {
            return credentials.user(self.tokens).map_or(Holder::Strangers, Holder::User);
        }
        metadata.peer.map_or(Holder::Socket(id.connection), Holder::Address)
    }

    /// Admits a call that stays open; see [`Holders::admit_lasting`].
    pub fn admit_lasting(
        &mut self,
        id: CallId,
        metadata: &Metadata,
        credentials: &Credentials,
        bytes: usize,
    ) -> Result<Lasting, Status> {
        let holder = self.holder(id, metadata, credentials);
        self.holders.admit_lasting(holder, id, metadata, bytes, self.now)
    }

    pub fn is_leader(&self) -> bool {
        self.member.consensus().is_leader()
    }

    /// The leader's ID, or [`MemberId::NONE`] while no leader is known.
    pub fn leader_id(&self) -> MemberId {
        self.member.consensus().status().leader
    }

    /// True if every entry that this member knows to be committed is applied.
    pub fn is_all_applied(&self) -> bool {
        self.member.consensus().commit_max() <= self.member.applied_index()
    }

    /// Refuses a write that would exceed the quota, and raises the NOSPACE alarm. While authentication is on, only a
    /// known user can raise the alarm. A learner raises none, so it leaves the check to the leader.
    pub fn check_quota(&mut self, call: &Call, cost: u64) -> Result<(), Status> {
        if self.member.has_room(cost) || self.member.is_learner() {
            return Ok(());
        }
        if self.caller(&call.credentials).is_ok_and(|caller| !self.is_stranger(&caller)) {
            self.member.raise_no_space(self.out);
        }
        Err(status::no_space())
    }

    /// Returns the deadline that lies one request timeout from now.
    pub fn server_deadline(&self) -> Deadline {
        Deadline::at(self.now + self.member.settings().request_timeout_ms)
    }

    /// Proposes a request to raft on behalf of its caller. The result of applying it is sent as the call's response.
    pub fn propose(&mut self, call: &Call, payload: Payload<'_>) -> Result<(), Status> {
        self.propose_then(call, payload, || Continuation::Respond)
    }

    /// Like [`Env::propose`], but the call continues with `next`, unless its proposal has to be postponed.
    #[inline]
    pub fn propose_then(
        &mut self,
        call: &Call,
        payload: Payload<'_>,
        next: impl FnOnce() -> Continuation,
    ) -> Result<(), Status> {
        let caller = self.caller(&call.credentials).map_err(status::of_auth)?;
        self.check_size(payload)?;
        if self.check_proposal(&caller, payload, None).is_err() {
            self.postpone(call, payload);
            return Ok(());
        }

        let request_id = self.queue_proposal(&caller, payload)?;
        self.wait_for_proposal(request_id, call.id, next(), call.deadline);
        Ok(())
    }

    /// Queues a proposal and returns its request ID.
    pub fn propose_as(&mut self, caller: &Caller, payload: Payload<'_>) -> Result<u64, Status> {
        self.check_size(payload)?;
        self.check_proposal(caller, payload, None)?;
        self.queue_proposal(caller, payload)
    }

    fn check_size(&self, payload: Payload<'_>) -> Result<(), Status> {
        if matches!(payload, Payload::Auth(request) if !self.member.state().auth().may_propose(request)) {
            return Err(status::of_auth(Refusal::TooLarge));
        }
        Ok(())
    }

    fn queue_proposal(&mut self, caller: &Caller, payload: Payload<'_>) -> Result<u64, Status> {
        self.member.propose_for(caller, payload).map_err(status::of_refused)
    }

    pub fn wait_for_proposal(
        &mut self,
        request_id: u64,
        requester: impl Into<Requester>,
        next: impl Into<Continuation>,
        deadline: Deadline,
    ) {
        self.waits.add(request_id, deadline, self.new_wait(requester.into(), WaitFor::Proposal, next.into()));
    }

    /// Resumes the call when a read of the local state is linearizable.
    pub fn wait_for_read_index(
        &mut self,
        requester: impl Into<Requester>,
        next: impl Into<Continuation>,
        deadline: Deadline,
    ) {
        let ticket = self.wait(requester, WaitFor::Read, next, deadline);
        self.member.read(ticket);
    }

    /// Resumes the call when the entries that are committed now have been applied.
    pub fn wait_for_apply(&mut self, requester: impl Into<Requester>, next: impl Into<Continuation>) {
        let index = self.member.consensus().commit_max();
        self.wait(requester, WaitFor::Applied(index), next, Deadline::at(self.now + APPLY_TIMEOUT_MS));
    }

    /// Queues the request for [`crate::forward`], which sends it to the leader. The call waits for the leader's
    /// response.
    pub fn forward(&mut self, requester: impl Into<Requester>, next: impl Into<Continuation>) {
        let ticket = self.wait(requester, WaitFor::Leader, next, self.server_deadline());
        self.waits.schedule_forward(ticket, self.now);
    }

    /// Resumes the call with the result of a job for a reader thread. The closure `job` builds that job from a ticket,
    /// which links the result to the waiting call.
    pub fn run_on_reader(
        &mut self,
        requester: impl Into<Requester>,
        next: impl Into<Continuation>,
        job: impl FnOnce(Ticket) -> ReadJob,
    ) -> Ticket {
        let ticket = self.wait(requester, WaitFor::Reader, next, Deadline::NONE);
        self.out.reads.push(job(ticket));
        ticket
    }

    pub fn wait(
        &mut self,
        requester: impl Into<Requester>,
        reason: WaitFor,
        next: impl Into<Continuation>,
        deadline: Deadline,
    ) -> Ticket {
        let ticket = self.member.next_id();
        self.waits.add(ticket, deadline, self.new_wait(requester.into(), reason, next.into()));
        ticket
    }

    fn new_wait(&self, requester: Requester, reason: WaitFor, next: Continuation) -> Wait {
        Wait { requester, reason, next, since: self.now, timing: self.timer.current }
    }
}
