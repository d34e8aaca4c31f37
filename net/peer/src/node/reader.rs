//! Incoming streams: dials both streams (`msgapp` and `message`) of each member that the local state lists, decodes
//! their messages, and redials after a failure.

use super::{
    context::{Context, Task},
    inbound, mismatch,
    outgoing::Target,
    role::{CloseReason, OpenError, Reading, Role, StreamState},
    term_tags,
};
use crate::{
    Event,
    batch::Batch,
    endpoint::Endpoint,
    identity::{Incompatible, hex, parse_id},
    post_error::REMOVED,
    throttle::throttled,
    wire::{Decoder, Frame, StreamKind},
};
use bytes::BytesMut;
use link::http1::{Framing, ResponseHead, put_request, response_head};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};
use units::MemberId;

/// Minimum time between two dials of the same stream.
const REDIAL_INTERVAL: Duration = Duration::from_millis(100);
/// The body of a 412 response is read up to this many bytes.
const REFUSAL_BYTES_MAX: usize = 64 << 10;
/// A link heartbeat is the frame that keeps an idle stream alive. As in etcd, each one adds this many bytes to the
/// metric of received bytes.
const HEARTBEAT_BYTES: u64 = 2;

#[derive(Default)]
pub(super) struct Readers {
    schedules: BTreeMap<(MemberId, StreamKind), DialSchedule>,
    open: BTreeSet<(MemberId, StreamKind)>,
    /// The members that have closed a stream, and for which [`Event::Refused`] has not been reported since.
    closed: BTreeSet<MemberId>,
}

struct DialSchedule {
    /// When to dial next; `None` while the stream is being opened or is open.
    next: Option<Instant>,
    last: Instant,
}

/// The result of processing the buffered input.
enum Step {
    /// More input is needed.
    Wait,
    /// The stream could not be opened.
    Failed(OpenError),
    /// The open stream has ended.
    Closed(CloseReason),
}

impl Readers {
    pub(super) fn add(&mut self, cx: &mut Context, id: MemberId) {
        for kind in StreamKind::ALL {
            self.schedules.insert((id, kind), DialSchedule { next: Some(cx.now), last: cx.now });
        }
        cx.wake_at(cx.now);
    }

    pub(super) fn remove(&mut self, id: MemberId) {
        self.schedules.retain(|(peer, _), _| *peer != id);
        self.open.retain(|(peer, _)| *peer != id);
        self.closed.remove(&id);
    }

    pub(super) fn dial_due(&mut self, cx: &mut Context) {
        for (&(id, kind), schedule) in &mut self.schedules {
            let Some(at) = schedule.next else { continue };
            if at > cx.now {
                cx.wake_at(at);
            } else if let Some(endpoint) = cx.peers.endpoint(id) {
                *schedule = DialSchedule { next: None, last: cx.now };
                log::debug!(
                    from:% = hex(cx.identity.member_id), to:% = hex(id),
                    address:% = format!("{}{}/{:x}", endpoint.url, kind.path(), cx.identity.member_id);
                    "dial stream reader"
                );
                cx.queue(Task::Dial { target: Target::Stream { peer: id, kind }, endpoint });
            }
        }
    }

    /// Dials a successor for the connection, if it carries an open stream. The old stream is read to its end.
    pub(super) fn replace(&mut self, cx: &mut Context, key: usize) {
        let Role::Reading(reading) = &mut cx.connections[key].role else { return };
        if matches!(reading.state, StreamState::Open { .. }) && !reading.is_replaced {
            reading.is_replaced = true;
            let id = reading.peer;
            let kind = reading.kind;
            self.open.remove(&(id, kind));
            self.schedule_dial(cx, id, kind);
        }
    }

    /// Processes newly read bytes. Returns false if the connection was closed.
    pub(super) fn on_input(&mut self, cx: &mut Context, key: usize, mut reading: Box<Reading>) -> bool {
        cx.connections[key].deadline = Some(cx.now + cx.config.read_timeout);

        let is_new = matches!(reading.state, StreamState::Requested);
        match advance(cx, key, &mut reading) {
            Step::Wait => {
                if is_new && matches!(reading.state, StreamState::Open { .. }) {
                    self.open.insert((reading.peer, reading.kind));
                }
                cx.connections[key].role = Role::Reading(reading);
                return true;
            }
            Step::Failed(error) => {
                self.on_open_failed(cx, reading.peer, reading.kind, &reading.endpoint, &error)
            }
            Step::Closed(reason) => self.on_closed(cx, &reading, &reason),
        }

        cx.connections.discard(key);
        false
    }

    pub(super) fn on_closed(&mut self, cx: &mut Context, reading: &Reading, reason: &CloseReason) {
        let id = reading.peer;
        let kind = reading.kind;
        // The successor of a replaced stream is already being dialled, or open.
        if reading.is_replaced {
            self.closed.insert(id);
            return;
        }
        if !matches!(reading.state, StreamState::Open { .. }) {
            self.on_open_failed(cx, id, kind, &reading.endpoint, &OpenError::Other(reason.to_string()));
            return;
        }

        log::warn!(
            "stream-reader-type" = kind.name(), "local-member-id":% = hex(cx.identity.member_id),
            "remote-peer-id":% = hex(id), error:% = reason;
            "lost TCP streaming connection with remote peer"
        );
        self.open.remove(&(id, kind));
        self.closed.insert(id);
        if *reason != CloseReason::Eof {
            cx.peers.deactivate(&mut cx.outbox, id, kind.name(), "read", &reason.to_string());
        }
        self.schedule_dial(cx, id, kind);
    }

    /// Schedules another attempt with the member's next URL.
    pub(super) fn on_open_failed(
        &mut self,
        cx: &mut Context,
        id: MemberId,
        kind: StreamKind,
        endpoint: &Endpoint,
        error: &OpenError,
    ) {
        cx.peers.endpoint_failed(id, endpoint);

        // Silence does not prove that a peer's process has ended. A closed stream followed by a refused connection
        // does.
        let is_connected = StreamKind::ALL.iter().any(|kind| self.open.contains(&(id, *kind)));
        if matches!(error, OpenError::Refused(_)) && !is_connected && self.closed.remove(&id) {
            cx.outbox.push(Event::Refused(id));
        }

        if *error != OpenError::Unsupported {
            cx.counts.dialled(id, Some(error.fault()));
            cx.peers.deactivate(&mut cx.outbox, id, kind.name(), "dial", &error.to_string());
        }
        self.schedule_dial(cx, id, kind);
    }

    fn schedule_dial(&mut self, cx: &mut Context, id: MemberId, kind: StreamKind) {
        if let Some(schedule) = self.schedules.get_mut(&(id, kind)) {
            let at = cx.now.max(schedule.last + REDIAL_INTERVAL);
            schedule.next = Some(at);
            cx.wake_at(at);
        }
    }
}

/// Sends the request for a stream on a newly established connection.
pub(super) fn request_stream(
    cx: &mut Context,
    key: usize,
    peer: MemberId,
    kind: StreamKind,
    endpoint: Endpoint,
) {
    let connection = &mut cx.connections[key];
    let path = format!("{}/{:x}", kind.path(), cx.identity.member_id);
    let to = format!("X-Raft-To: {peer:x}\r\n{}: 1\r\n", term_tags::HEADER);
    let headers = [cx.identity.headers.as_str(), &to];
    put_request(&mut connection.output, "GET", &path, endpoint.authority(), &headers, Framing::Length(0));

    connection.role = Role::Reading(Box::new(Reading {
        peer,
        kind,
        endpoint,
        state: StreamState::Requested,
        is_replaced: false,
    }));
    connection.deadline = Some(cx.now + cx.config.read_timeout);
    cx.flush(key);
}

fn advance(cx: &mut Context, key: usize, reading: &mut Reading) -> Step {
    let connection = &mut cx.connections[key];
    if matches!(reading.state, StreamState::Requested) {
        let head = match response_head(&mut connection.input) {
            Ok(Some(head)) => head,
            Ok(None) => return Step::Wait,
            Err(error) => return Step::Failed(OpenError::Other(error.to_string())),
        };
        match on_response(cx, reading, head) {
            Ok(state) => reading.state = state,
            Err(error) => return Step::Failed(error),
        }
    }

    let input = &mut cx.connections[key].input;
    match &mut reading.state {
        StreamState::Requested => Step::Wait,
        StreamState::Refused { head, body, text } => {
            if let Err(error) = body.advance(input, text) {
                return Step::Failed(OpenError::Other(error.to_string()));
            }
            if !body.is_done() && text.len() <= REFUSAL_BYTES_MAX {
                return Step::Wait;
            }
            Step::Failed(explain_refusal(cx, reading.peer, head, text))
        }
        StreamState::Open { body, frames, .. } => {
            // Growing for each chunk would copy the earlier ones again.
            frames.reserve(input.len());
            if let Err(error) = body.advance(input, frames) {
                return Step::Closed(CloseReason::Error(error.to_string()));
            }

            if let Err(reason) = read_frames(cx, reading) {
                return Step::Closed(reason);
            }
            let StreamState::Open { body, .. } = &reading.state else { unreachable!("it was open") };
            if body.is_done() { Step::Closed(CloseReason::Eof) } else { Step::Wait }
        }
    }
}

/// Returns the state of the stream after its response head.
fn on_response(cx: &mut Context, reading: &Reading, head: ResponseHead) -> Result<StreamState, OpenError> {
    let id = reading.peer;
    let version = link::http1::find(&head.headers, "X-Server-Version");
    if !cx.identity.supports_streams(version) {
        return Err(OpenError::Unsupported);
    }

    match head.status {
        200 => {
            cx.counts.dialled(id, None);
            cx.peers.activate(&mut cx.outbox, id);
            log::info!(
                "stream-reader-type" = reading.kind.name(),
                "local-member-id":% = hex(cx.identity.member_id), "remote-peer-id":% = hex(id);
                "established TCP streaming connection with remote peer"
            );
            let decoder = Decoder::new(reading.kind, cx.identity.member_id, id);
            Ok(StreamState::Open { body: head.body(), frames: BytesMut::new(), decoder })
        }
        410 => {
            cx.outbox.local_member_removed();
            Err(OpenError::Other(REMOVED.to_owned()))
        }
        404 => Err(OpenError::Other(format!(
            "peer {id:x} failed to find local node {:x}",
            cx.identity.member_id
        ))),
        412 => Ok(StreamState::Refused { body: head.body(), head, text: BytesMut::new() }),
        status => Err(OpenError::Other(format!("unhandled http status {status}"))),
    }
}

/// Logs the cause of a 412 response.
fn explain_refusal(cx: &mut Context, id: MemberId, head: &ResponseHead, text: &[u8]) -> OpenError {
    let text = String::from_utf8_lossy(text);
    let line = text.trim_suffix('\n');

    if line == Incompatible::Version.to_string() {
        throttled!(
            cx.identity.throttle,
            id,
            warn!(
                "local-member-id":% = hex(cx.identity.member_id), "remote-peer-id":% = hex(id), error = line;
                "request sent was ignored by remote peer due to server version incompatibility"
            )
        );
    } else if line == Incompatible::ClusterId.to_string() {
        let theirs = link::http1::find(&head.headers, "X-Etcd-Cluster-ID").unwrap_or_default();
        throttled!(
            cx.identity.throttle,
            id,
            warn!(
                "remote-peer-id":% = hex(id), "remote-peer-cluster-id" = theirs,
                "local-member-id":% = hex(cx.identity.member_id),
                "local-member-cluster-id" = cx.identity.cluster_id, error = line;
                "request sent was ignored by remote peer due to cluster ID mismatch"
            )
        );

        let cluster_id = parse_id(theirs).unwrap_or_default();
        mismatch::refused_by_other_cluster(cx, id, cluster_id);
        return OpenError::OtherCluster(cluster_id);
    } else {
        return OpenError::Other(format!("unhandled error {text:?} when precondition failed"));
    }
    OpenError::Other(line.to_owned())
}

/// Decodes all complete frames and passes their messages to the main loop.
fn read_frames(cx: &mut Context, reading: &mut Reading) -> Result<(), CloseReason> {
    let StreamState::Open { frames, decoder, .. } = &mut reading.state else { unreachable!("it is open") };
    let Some(backlog) = cx.peers.backlog(reading.peer) else { return Ok(()) };

    let mut batch = Batch::new(backlog);
    let mut received = 0;
    let mut heartbeats = 0;
    let result = loop {
        let before = frames.len();
        match decoder.decode(frames) {
            Ok(Some(Frame::Message(message))) => {
                received += (before - frames.len()) as u64;
                // A stream has no response in which to report a rejected message.
                inbound::admit(cx, *message, &mut batch);
            }
            Ok(Some(Frame::Heartbeat)) => heartbeats += HEARTBEAT_BYTES,
            Ok(None) => break Ok(()),
            Err(error) => break Err(CloseReason::Error(error.to_string())),
        }
    };

    if received > 0 {
        cx.counts.peer(reading.peer, |totals| totals.received_bytes += received);
    }
    if heartbeats > 0 {
        // A request from before a partition may fail after the streams are back. Go etcd then keeps the peer inactive.
        cx.peers.activate(&mut cx.outbox, reading.peer);
        // A link heartbeat names no sender, so it is counted under the ID 0.
        cx.counts.peer(MemberId::NONE, |totals| totals.received_bytes += heartbeats);
    }

    cx.outbox.push_messages(batch);
    result
}
