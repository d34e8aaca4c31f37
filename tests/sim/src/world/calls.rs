//! Calls between clients and members.
//!
//! A client connection either delivers in order or breaks. Network faults affect only the links between members.

use super::{Event, World};
use crate::{
    boot::BACKLOG_BYTES_MAX,
    report::Count,
    rpc::{CallId, CallResult, Frame, Request, call_id},
    scene::Actor,
    schedule::{MS, Micros},
    simulation::Simulation,
};
use bytes::Bytes;
use call::{Metadata, Status};
use std::{collections::VecDeque, time::Duration};

/// The member is notified each time a stream's client has read this many bytes.
const TAKEN_BYTES: usize = BACKLOG_BYTES_MAX / 4;

/// Maximum number of attempts for one request, as in Go's clientv3.
const ATTEMPTS_MAX: u32 = 100;

#[derive(Debug)]
pub(super) struct OpenCall {
    pub actor: Actor,
    slot: usize,
    /// True once the call has reached the process.
    reached: bool,
    /// When the client's latest event arrives at the member. Later events arrive after it, to keep their order.
    last_at_member: Micros,
    /// When the member's latest frame arrives at the client. Later frames arrive after it.
    last_at_client: Micros,
    /// The response messages received so far. A watcher's messages are delivered at once instead.
    messages: Vec<Bytes>,
    /// Frames that arrived while reading is paused. `None` while the client reads.
    unread: Option<VecDeque<Frame>>,
    /// Bytes that the client has read since the member was last notified.
    taken: usize,
    /// The retry state. Only key-value clients have it; they retry as clientv3 does.
    attempt: Option<Attempt>,
    /// When a stream that requires a leader was opened. `None` for other calls, and once the member has ended the
    /// stream.
    requires_leader_since: Option<Micros>,
    /// For a response that comes in chunks, the number of bytes still to come according to the latest chunk.
    announced: Option<usize>,
    /// The parts of an incomplete message of a stream, and its whole size.
    incomplete: Option<(Vec<u8>, usize)>,
}

impl OpenCall {
    pub fn required_leader_before(&self, slot: usize, time: Micros) -> bool {
        self.slot == slot && self.requires_leader_since.is_some_and(|since| since < time)
    }
}

/// The retry state of a request. Each attempt is a separate call.
#[derive(Debug)]
struct Attempt {
    /// The ID of the first attempt, which is the only one that the actor knows.
    first: CallId,
    number: u32,
    request: Request,
    deadline: Micros,
}

impl World {
    fn open_call(&mut self, actor: Actor, call: CallId, slot: usize) {
        let open = OpenCall {
            actor,
            slot,
            reached: false,
            last_at_member: 0,
            last_at_client: 0,
            messages: Vec::new(),
            unread: None,
            taken: 0,
            attempt: None,
            requires_leader_since: None,
            announced: None,
            incomplete: None,
        };
        self.calls.insert(call, open);
    }

    fn method(&self, path: &str) -> usize {
        self.methods.iter().position(|method| method.path == path).expect("a method of the API")
    }

    fn metadata(&self, actor: Actor, needs_leader: bool) -> Metadata {
        let may_act_as_root =
            !matches!(actor, Actor::Watcher(n) if self.watchers[n].forbidden_after.is_some());
        let root = if may_act_as_root { self.tokens.get(&Actor::Administrator) } else { None };
        let token = self.tokens.get(&actor).or(root);
        let mut headers = Vec::from_iter(token.map(|token| ("token".into(), token.clone().into())));
        headers.extend(needs_leader.then(|| ("hasleader".into(), "true".into())));
        Metadata { headers: headers.into(), ..Metadata::default() }
    }

    /// Starts a call whose client waits up to `timeout` for the complete response.
    pub(super) fn call(&mut self, actor: Actor, id: CallId, slot: usize, request: &Request, timeout: Micros) {
        self.env.record(&[11, slot as u64, id.connection], || {
            format!("call {} to m{slot}: {request:?}", id.connection)
        });
        self.open_call(actor, id, slot);
        let deadline = self.env.now + timeout;
        if let (Actor::Client(_), Some(open)) = (actor, self.calls.get_mut(&id)) {
            open.attempt = Some(Attempt { first: id, number: 1, request: request.clone(), deadline });
        }
        self.env.at(deadline, Event::GiveUp { call: id });
        let told = self.env.draw.percent(50);
        let metadata =
            Metadata { timeout: told.then(|| Duration::from_micros(timeout)), ..self.metadata(actor, false) };
        let method = self.method(request.path());
        let body = request.body();
        if self.methods[method].client_stream {
            self.send_to_member(id, call::Event::Open { id, method, metadata });
            self.send_to_member(id, call::Event::Message { id, body });
            self.send_to_member(id, call::Event::HalfClose { id });
        } else {
            self.send_to_member(id, call::Event::Call { id, method, metadata, body });
        }
    }

    /// Opens a stream without a deadline.
    pub(super) fn open(
        &mut self,
        actor: Actor,
        id: CallId,
        slot: usize,
        request: &Request,
        needs_leader: bool,
    ) {
        self.open_call(actor, id, slot);
        if let Some(open) = self.calls.get_mut(&id) {
            open.requires_leader_since = needs_leader.then_some(self.env.now);
        }
        let method = self.method(request.path());
        self.send_to_member(
            id,
            call::Event::Open { id, method, metadata: self.metadata(actor, needs_leader) },
        );
        self.request(id, request);
    }

    /// Sends a request on an open stream.
    pub(super) fn request(&mut self, id: CallId, request: &Request) {
        self.env.record(&[14, id.connection], || format!("call {} goes on: {request:?}", id.connection));
        self.send_to_member(id, call::Event::Message { id, body: request.body() });
    }

    fn send_to_member(&mut self, call: CallId, event: call::Event) {
        let Some(open) = self.calls.get_mut(&call) else { return };
        open.last_at_member = (open.last_at_member + 1).max(self.env.now + self.env.draw.between(50, 2 * MS));
        self.env.at(open.last_at_member, Event::Transmit { slot: open.slot, call, event });
    }

    /// Delivers a client's event to the member on machine `slot`. If it is down, wrong or under repair, a new call is
    /// refused. The events of an existing call have no effect once the process has stopped or restarted.
    pub(super) fn deliver_to_member(&mut self, slot: usize, call: CallId, event: call::Event) {
        let begins = matches!(event, call::Event::Call { .. } | call::Event::Open { .. });
        if self.is_wrong(slot) || self.env.process(slot).is_none_or(|process| process.repair_step().is_some())
        {
            if begins {
                let refused =
                    Status { code: call::code::UNAVAILABLE, message: "connection refused".to_owned() };
                self.answer(slot, call, Frame::Fail(refused));
            }
            return;
        }
        if begins && let Some(open) = self.calls.get_mut(&call) {
            open.reached = true;
        }
        self.with_process(slot, |process, cx| process.on_client_event(event, cx));
    }

    /// Sends a frame from the process on `slot` to the client.
    pub(super) fn answer(&mut self, slot: usize, call: CallId, frame: Frame) {
        let Some(open) = self.calls.get_mut(&call) else { return };
        if matches!(frame, Frame::Fail(_))
            && let Some(since) = open.requires_leader_since.take()
        {
            // Count the streams that the member ended after losing its leader. A stream that fails within two seconds
            // is taken to have been refused from the start.
            self.env.report.add(Count::StreamCut, u64::from(self.env.now - since > 2000 * MS));
        }
        let longest = if matches!(open.actor, Actor::Watcher(_)) { 20 * MS } else { 2 * MS };
        let mut at = self.env.now + self.env.draw.between(50, longest);
        if !self.env.machines[slot].plant.overtakes(&frame) {
            at = at.max(open.last_at_client + 1);
            open.last_at_client = at;
        }
        self.env.at(at, Event::Frame { call, frame });
    }

    pub(super) fn deliver_to_client(&mut self, call: CallId, frame: Frame) {
        let Some(open) = self.calls.get_mut(&call) else { return };
        match &mut open.unread {
            Some(unread) if !matches!(frame, Frame::Broken) => unread.push_back(frame),
            _ => self.read(call, frame),
        }
    }

    /// Resumes or pauses reading from a stream.
    pub(super) fn set_reading(&mut self, call: CallId, reads: bool) {
        let Some(open) = self.calls.get_mut(&call) else { return };
        if !reads {
            open.unread.get_or_insert_default();
            return;
        }
        for frame in open.unread.take().into_iter().flatten() {
            self.read(call, frame);
        }
    }

    /// Reads the next bytes of a stream's message.
    fn read_part(&mut self, call: CallId, part: &[u8]) {
        let Some(open) = self.calls.get_mut(&call) else { return };
        open.taken += part.len();
        let bytes = open.taken;

        open.incomplete.as_mut().expect("a message begins with its head").0.extend_from_slice(part);
        if let Some((message, _)) = open.incomplete.take_if(|(message, len)| message.len() == *len) {
            let message = Bytes::from(message);
            match open.actor {
                Actor::Watcher(n) => self.watched(n, call, &message),
                _ => open.messages.push(message),
            }
        }

        if bytes >= TAKEN_BYTES
            && let Some(open) = self.calls.get_mut(&call)
        {
            open.taken = 0;
            self.send_to_member(call, call::Event::Sent { id: call, bytes });
        }
    }

    fn read(&mut self, call: CallId, frame: Frame) {
        let Some(open) = self.calls.get_mut(&call) else { return };
        match frame {
            Frame::Reply(message) => {
                open.messages.push(message);
                self.end(call, None);
            }
            Frame::Message(bytes) => self.read(call, Frame::Head { bytes, remaining: 0 }),
            Frame::Head { bytes, remaining } => {
                if open.incomplete.replace((Vec::new(), bytes.len() + remaining)).is_some() {
                    self.env.fail("a message of a stream does not have the announced length");
                }
                self.read_part(call, &bytes);
            }
            Frame::Shared(bytes) => self.read_part(call, &bytes),
            Frame::Chunk { bytes, remaining } => {
                if open
                    .announced
                    .replace(remaining)
                    .is_some_and(|announced| announced != bytes.len() + remaining)
                {
                    self.env.fail("the chunks of a response do not have the announced length");
                }
                self.env.report.add(Count::ChunkedResponse, u64::from(remaining == 0));
                self.read(call, if remaining == 0 { Frame::Reply(bytes) } else { Frame::Message(bytes) });
            }
            Frame::Finish => self.end(call, None),
            Frame::Fail(status) => self.retry_or_end(call, status),
            Frame::Broken => self.end(call, Some(CallResult::Lost)),
        }
    }

    /// Retries a failed request on the next machine if clientv3 would retry it, and otherwise ends the call.
    fn retry_or_end(&mut self, call: CallId, status: Status) {
        let Some(open) = self.calls.get_mut(&call) else { return };
        let retries = |attempt: &mut Attempt| {
            self.env.now < attempt.deadline
                && attempt.number < ATTEMPTS_MAX
                && attempt.request.is_retried_after(&status)
        };
        let Some(attempt) = open.attempt.take_if(retries) else {
            return self.end(call, Some(CallResult::of_status(status)));
        };
        let actor = open.actor;
        let slot = (open.slot + 1) % self.env.machines.len();
        self.calls.remove(&call);
        self.calls_made += 1;
        self.env.count(Count::Retry);
        let id = call_id(self.calls_made);
        self.call(actor, id, slot, &attempt.request, attempt.deadline - self.env.now);
        if let Some(open) = self.calls.get_mut(&id) {
            open.attempt = Some(Attempt { number: attempt.number + 1, ..attempt });
        }
    }

    /// Ends a call with `response`, or successfully with the received messages if that is `None`.
    fn end(&mut self, call: CallId, response: Option<CallResult>) {
        let Some(OpenCall { actor, messages, attempt, .. }) = self.calls.remove(&call) else { return };
        let response = response.unwrap_or(CallResult::Done(messages));
        self.env.record(&[30, call.connection], || format!("call {} -> {response}", call.connection));
        self.answered(actor, attempt.map_or(call, |attempt| attempt.first), &response);
    }

    /// Cancels a call whose timeout has expired.
    pub(super) fn give_up(&mut self, call: CallId) {
        if self.calls.contains_key(&call) {
            self.send_to_member(call, call::Event::Closed { id: call });
            self.end(call, Some(CallResult::Lost));
        }
    }

    /// Cancels a stream from the client's side.
    pub(super) fn hang_up(&mut self, call: CallId) {
        self.send_to_member(call, call::Event::Closed { id: call });
        self.calls.remove(&call);
    }

    /// Breaks the connections of the stopped process on `slot`.
    pub(super) fn break_calls(&mut self, slot: usize) {
        let broken = self.calls.iter().filter(|(_, open)| open.slot == slot && open.reached);
        let broken: Vec<CallId> = broken.map(|(call, _)| *call).collect();
        for call in broken {
            let at = self.env.now + self.env.draw.between(1, 100) * MS;
            self.env.at(at, Event::Frame { call, frame: Frame::Broken });
        }
    }
}
