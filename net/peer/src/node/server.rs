//! The HTTP server of the peer port. It handles raft's paths itself and passes all other requests to the main loop.
//!
//! The sender of a raft request is checked before its body is read. Stream and snapshot requests are handed over to
//! their components right after the head.

use super::{
    context::{Context, Task},
    inbound::{self, Rejected},
    mismatch, probe,
    role::{CloseReason, Role, Serving},
    slots::NON_MEMBERS,
    term_tags,
};
use crate::{
    BODY_BYTES_MAX, Event, Mode, RequestId,
    batch::Batch,
    identity::{Incompatible, hex, parse_id, parse_member_id},
    snapshot::Question,
    throttle::throttled,
    wire::{FRAME_BYTES_MAX, StreamKind},
};
use bytes::{Bytes, BytesMut};
use call::{
    HttpResponse,
    http::{method_not_allowed, text_error, with_headers},
};
use link::{
    Stream,
    http1::{
        Body, Framing, ParseError, RequestHead, ResponseMode, put_response, put_response_head, request_head,
        status_response,
    },
    remote_text,
};
use proto::{Message as _, raftpb::Message};
use std::{
    collections::HashMap,
    net::SocketAddr,
    ops::ControlFlow::{self, Break, Continue},
    sync::mpsc::SyncSender,
    time::Duration,
};
use units::MemberId;

/// Limit on the bytes that a client may send while a response is pending.
const PIPELINED_BYTES_MAX: usize = 1 << 20;
/// Limit on a connection's unsent response bytes. If it is exceeded and the client sends another request, the
/// connection is closed.
const UNSENT_BYTES_MAX: usize = 1 << 20;
/// Time limit for the main loop to respond. etcd uses this limit for a whole request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);
const STREAMS: &str = "/raft/stream/";
const MESSAGES: &str = "/raft";
const SNAPSHOTS: &str = "/raft/snapshot";
const SENDER: &str = "X-Server-From";
const CLUSTER_ID: &str = "X-Etcd-Cluster-ID";

#[derive(Default)]
pub(super) struct Server {
    /// The requests that wait for the main loop's response, keyed by request ID.
    pending: HashMap<u64, Responder>,
    last_id: u64,
}

/// The destination of a pending response.
enum Responder {
    Connection(usize),
    SnapshotThread(SyncSender<HttpResponse>),
}

/// A validated request whose connection another component must take over.
pub(super) enum Handover {
    Stream { peer: MemberId, kind: StreamKind, honors_tags: bool },
    Snapshot { head: RequestHead, sender: MemberId },
}

impl Server {
    /// Processes buffered input and flushes the responses. The connection may be closed afterwards.
    pub(super) fn serve(&mut self, cx: &mut Context, key: usize, mut serving: Serving) -> Option<Handover> {
        let mut serving = loop {
            let connection = &mut cx.connections[key];
            match serving {
                Serving::Head { .. }
                    if connection.output.len() > UNSENT_BYTES_MAX && !connection.input.is_empty() =>
                {
                    connection.role = Role::Serving(serving);
                    cx.close(key, CloseReason::Error("too many unread responses".into()));
                    return None;
                }
                Serving::Head { .. } => match request_head(&mut connection.input) {
                    Ok(Some(head)) => match on_head(cx, key, head) {
                        Continue(next) => serving = next,
                        Break(handover) => return Some(handover),
                    },
                    Ok(None) => break serving,
                    Err(error) => {
                        break queue_response(
                            cx,
                            key,
                            &status_response(error.status()),
                            ResponseMode::default().with_close(),
                        );
                    }
                },
                Serving::Body { head, mut body, mut bytes, bytes_max } => {
                    let result = body.advance(&mut connection.input, &mut bytes);
                    let result = if bytes.len() > bytes_max { Err(ParseError::TooLarge) } else { result };
                    if let Err(error) = result {
                        break reject_body(cx, key, &head, error);
                    }
                    if !body.is_done() {
                        break Serving::Body { head, body, bytes, bytes_max };
                    }
                    serving = self.on_request(cx, key, head, bytes.freeze());
                }
                Serving::Waiting { .. } | Serving::Closing { lingering: false } => {
                    if connection.input.len() <= PIPELINED_BYTES_MAX {
                        break serving;
                    }

                    connection.role = Role::Serving(serving);
                    cx.close(key, CloseReason::Error("too much pipelined input".into()));
                    return None;
                }
                Serving::Closing { lingering: true } => {
                    connection.input.clear();
                    break serving;
                }
            }
        };

        let connection = &mut cx.connections[key];
        if let Some(timeout) =
            next_timeout(&mut serving, !connection.input.is_empty(), cx.config.read_timeout)
        {
            connection.deadline = Some(cx.now + timeout);
        }
        connection.role = Role::Serving(serving);
        cx.flush(key);
        None
    }

    /// Handles a request whose body is complete.
    fn on_request(&mut self, cx: &mut Context, key: usize, head: RequestHead, body: Bytes) -> Serving {
        let response_mode = head.response_mode;
        match head.path.as_str() {
            path if takes_messages(path) => {
                let response = with_headers(receive_message(cx, key, &head, body), cluster_header(cx));
                // etcd closes the connection after a message that it could not process.
                let response_mode =
                    if response.status == 500 { response_mode.with_close() } else { response_mode };
                queue_response(cx, key, &response, response_mode)
            }
            "/raft/probing" => {
                let headers = vec![("Content-Type", "text/plain; charset=utf-8".to_owned())];
                let response = HttpResponse { status: 200, headers, body: Bytes::from(probe::health()) };
                queue_response(cx, key, &response, response_mode)
            }
            _ => {
                let id = self.add_pending(Responder::Connection(key));
                cx.outbox.push(Event::Http { id: RequestId(id), request: head.into_request(body) });
                Serving::Waiting { id, response_mode }
            }
        }
    }

    /// Passes a snapshot's message to the main loop.
    pub(super) fn on_snapshot_question(&mut self, cx: &mut Context, question: Question) {
        let Question { message, checked, responder } = question;
        if let Err(rejected) = inbound::check_members(cx, &message) {
            respond_to_snapshot(&responder, rejection(rejected, cx.config.mode));
            return;
        }

        let request_id = RequestId(self.add_pending(Responder::SnapshotThread(responder)));
        let message = Box::new(message);
        cx.outbox.push(match checked {
            None => Event::SnapshotAnnounced { message, request_id },
            Some(checked) => Event::SnapshotReceived { message, checked, request_id },
        });
    }

    fn add_pending(&mut self, responder: Responder) -> u64 {
        self.last_id += 1;
        self.pending.insert(self.last_id, responder);
        self.last_id
    }

    /// Queues the main loop's response. If this method returns a connection's key and state, the caller must pass them
    /// to `serve`.
    pub(super) fn respond(
        &mut self,
        cx: &mut Context,
        id: RequestId,
        response: HttpResponse,
    ) -> Option<(usize, Serving)> {
        match self.pending.remove(&id.0) {
            Some(Responder::Connection(key)) => {
                let Role::Serving(Serving::Waiting { response_mode, .. }) = cx.connections[key].role.take()
                else {
                    unreachable!("a connection keeps waiting until it gets its response or closes")
                };
                return Some((key, queue_response(cx, key, &response, response_mode)));
            }
            Some(Responder::SnapshotThread(responder)) => respond_to_snapshot(&responder, response),
            None => log::debug!("a request is gone before its answer"),
        }
        None
    }

    pub(super) fn on_closed(&mut self, serving: &Serving) {
        if let Serving::Waiting { id, .. } = serving {
            self.pending.remove(id);
        }
    }
}

/// Starts serving an accepted connection. The connection counts against the limit for non-members until one of its
/// requests names a member as the sender.
pub(super) fn add_connection(cx: &mut Context, socket: Stream, remote: Option<SocketAddr>) {
    match cx.connections.insert(socket, remote, cx.now + cx.config.read_timeout) {
        Ok(key) => {
            cx.connections[key].role = Role::Serving(Serving::Head { begun: false });
            assign_slot(cx, key, NON_MEMBERS);
        }
        Err(error) => log::warn!(error:% = error; "failed to watch a connection"),
    }
}

/// Counts a connection against the limit of `pool`, as the pool's newest connection. `pool` is a member's ID or
/// [`NON_MEMBERS`]. If the pool was full, closes its oldest connection.
fn assign_slot(cx: &mut Context, key: usize, pool: MemberId) {
    if let Some(oldest) = cx.connections.assign_slot(key, pool) {
        let remote = remote_text(cx.connections[oldest].remote);
        log::warn!("remote-addr" = remote; "too many peer connections; closed the oldest");
        cx.close(oldest, CloseReason::Error("no room".into()));
    }
}

fn takes_messages(path: &str) -> bool {
    matches!(path, MESSAGES | term_tags::PATH)
}

/// Routes a request by its head.
fn on_head(cx: &mut Context, key: usize, head: RequestHead) -> ControlFlow<Handover, Serving> {
    // No page can remove both headers. A page could otherwise post raft messages to a member on `localhost`, or read its streams.
    if head.header("origin").or(head.header("accept-language")).is_some() {
        let response = text_error(403, "the peer port refuses requests from web pages");
        return Continue(queue_response(cx, key, &response, head.response_mode.with_close()));
    }
    if cx.config.mode == Mode::Newcomer && (head.path == MESSAGES || head.path.starts_with("/raft/")) {
        // Without the version, a peer would conclude that streams are unsupported, and not that the member is down.
        let version = vec![("X-Server-Version", cx.identity.version.clone())];
        let response = with_headers(text_error(503, "not a member yet"), version);
        return Continue(queue_response(cx, key, &response, head.response_mode.with_close()));
    }
    if head.path.starts_with(STREAMS) {
        return on_stream_request(cx, key, &head);
    }

    let sender = match head.path.as_str() {
        MESSAGES | term_tags::PATH | SNAPSHOTS => match check_sender(cx, &head) {
            Ok(sender) => sender,
            Err(response) => {
                if head.path == SNAPSHOTS {
                    cx.counts.snapshot_of_unknown_failed();
                }
                return Continue(queue_response(cx, key, &response, head.response_mode.with_close()));
            }
        },
        _ => NON_MEMBERS,
    };

    assign_slot(cx, key, sender);
    cx.connections[key].deadline = Some(cx.now + cx.config.read_timeout);
    if head.path == SNAPSHOTS {
        return Break(Handover::Snapshot { head, sender });
    }

    // A client that has already begun its body does not wait for the interim response.
    if head.expects_continue && cx.connections[key].input.is_empty() {
        cx.connections[key].output.extend_from_slice(b"HTTP/1.1 100 Continue\r\n\r\n");
    }
    let bytes_max = if takes_messages(&head.path) { FRAME_BYTES_MAX as usize } else { BODY_BYTES_MAX };
    Continue(Serving::Body { body: Body::new(head.framing), head, bytes: BytesMut::new(), bytes_max })
}

/// Returns the member that posts a message or snapshot, or the response that rejects the request.
fn check_sender(cx: &mut Context, head: &RequestHead) -> Result<MemberId, HttpResponse> {
    if head.method != "POST" {
        return Err(method_not_allowed("POST"));
    }
    if let Some(response) = reject_incompatible(cx, head, Vec::new()) {
        return Err(response);
    }

    let sender = head.header(SENDER).and_then(parse_member_id).unwrap_or_default();
    let rejected = if cx.peers.is_removed(sender) {
        Rejected::Removed
    } else if cx.peers.contains(sender) {
        return Ok(sender);
    } else {
        cx.queue(Task::LookUpMembers);
        Rejected::Unknown
    };

    throttled!(
        cx.identity.throttle,
        sender,
        warn!(
            "local-member-id":% = hex(cx.identity.member_id), "remote-peer-id":% = hex(sender),
            path = head.path; "rejected request of a removed or unknown member"
        )
    );
    Err(with_headers(rejection(rejected, cx.config.mode), cluster_header(cx)))
}

/// Returns a 412 response if the request comes from another cluster, a copy of this one, or an incompatible version.
fn reject_incompatible(
    cx: &mut Context,
    head: &RequestHead,
    headers: Vec<(&'static str, String)>,
) -> Option<HttpResponse> {
    let incompatible = cx.identity.check(&head.headers).err();
    let incompatible = incompatible.or_else(|| mismatch::is_copy(cx, head).then_some(Incompatible::Token))?;

    if incompatible == Incompatible::ClusterId
        && let Some(cluster_id) = head.header(CLUSTER_ID).and_then(parse_id)
    {
        mismatch::called_by_other_cluster(cx, head, cluster_id);
    }
    Some(with_headers(text_error(412, &incompatible.to_string()), [headers, cluster_header(cx)].concat()))
}

fn cluster_header(cx: &Context) -> Vec<(&'static str, String)> {
    vec![(CLUSTER_ID, cx.identity.cluster_id.clone())]
}

fn on_stream_request(cx: &mut Context, key: usize, head: &RequestHead) -> ControlFlow<Handover, Serving> {
    if head.method != "GET" {
        return Continue(queue_response(
            cx,
            key,
            &method_not_allowed("GET"),
            head.response_mode.with_close(),
        ));
    }

    let mut headers = vec![("X-Server-Version", cx.identity.version.clone())];
    if let Some(response) = reject_incompatible(cx, head, headers.clone()) {
        return Continue(queue_response(cx, key, &response, head.response_mode));
    }
    headers.extend(cluster_header(cx));

    match check_stream(cx, head) {
        Ok((peer, kind)) => {
            let output = &mut cx.connections[key].output;
            put_response_head(output, 200, &headers, ResponseMode::default(), Framing::Chunked);
            Break(Handover::Stream { peer, kind, honors_tags: head.header(term_tags::HEADER) == Some("1") })
        }
        Err(StreamRefusal { status, text }) => Continue(queue_response(
            cx,
            key,
            &with_headers(text_error(status, text), headers),
            head.response_mode,
        )),
    }
}

/// The HTTP status and the body with which a request for a stream is refused.
struct StreamRefusal {
    status: u16,
    text: &'static str,
}

/// Returns the requesting member and the stream type.
fn check_stream(cx: &mut Context, head: &RequestHead) -> Result<(MemberId, StreamKind), StreamRefusal> {
    let (directory, last) = head.path.rsplit_once('/').unwrap_or_default();
    let kind = StreamKind::ALL.into_iter().find(|kind| kind.path() == directory);
    let kind = kind.ok_or(StreamRefusal { status: 404, text: "invalid path" })?;

    let local = hex(cx.identity.member_id);
    let Some(from) = parse_member_id(last) else {
        log::warn!(
            "local-member-id" = local, "remote-peer-id-stream-handler" = local, path = last;
            "failed to parse path into ID"
        );
        return Err(StreamRefusal { status: 404, text: "invalid from" });
    };

    if cx.peers.is_removed(from) {
        throttled!(
            cx.identity.throttle,
            from,
            warn!(
                "local-member-id" = local, "remote-peer-id-stream-handler" = local,
                "remote-peer-id-from":% = hex(from);
                "rejected stream from remote peer because it was removed"
            )
        );
        return Err(StreamRefusal { status: 410, text: "removed member" });
    }

    if !cx.peers.is_listed(from) {
        cx.queue(Task::LookUpMembers);
        // A remote is no unknown caller: it is a member that the local state does not list yet.
        if let Some(urls) = head.header("X-PeerURLs")
            && !cx.peers.contains(from)
        {
            cx.outbox.unknown_caller(from, urls, false, cx.now);
        }
        throttled!(
            cx.identity.throttle,
            from,
            warn!(
                "local-member-id" = local, "remote-peer-id-stream-handler" = local,
                "remote-peer-id-from":% = hex(from), "cluster-id" = cx.identity.cluster_id;
                "failed to find remote peer in cluster"
            )
        );
        return Err(StreamRefusal { status: 404, text: "error sender not found" });
    }

    let to = head.header("X-Raft-To").unwrap_or_default();
    if to != local {
        throttled!(
            cx.identity.throttle,
            from,
            warn!(
                "local-member-id" = local, "remote-peer-id-stream-handler" = local,
                "remote-peer-id-header" = to, "remote-peer-id-from":% = hex(from),
                "cluster-id" = cx.identity.cluster_id; "ignored streaming request; ID mismatch"
            )
        );
        return Err(StreamRefusal { status: 412, text: "to field mismatch" });
    }

    cx.counts.claimed(from, head.header("X-PeerURLs").unwrap_or_default());
    Ok((from, kind))
}

/// Handles a message from another member's pipeline.
fn receive_message(cx: &mut Context, key: usize, head: &RequestHead, body: Bytes) -> HttpResponse {
    let local = cx.identity.member_id;
    let bytes = body.len() as u64;
    let message = match Message::decode(body) {
        Ok(message) => message,
        Err(error) => {
            log::warn!("local-member-id":% = hex(local), error:% = error; "failed to unmarshal Raft message");
            cx.counts.malformed_request(cx.connections[key].remote);
            return text_error(400, "error unmarshalling raft message");
        }
    };

    let sender = head.header(SENDER).and_then(parse_member_id).unwrap_or_default();
    cx.counts.peer(sender, |totals| totals.received_bytes += bytes);
    let backlog = cx.peers.backlog(sender);
    let mut batch = Batch::new(backlog.unwrap_or_default());

    let is_forwarded = message.sender() != sender && inbound::may_be_forwarded(message.r#type());
    let rejected = match inbound::admit(cx, message, &mut batch) {
        // Drop a removed member's forwarded message silently. A 403 would make a Go member that forwarded it stop.
        Some(Rejected::Removed) if is_forwarded => None,
        rejected => rejected,
    };
    cx.outbox.push_messages(batch);

    match rejected {
        None => HttpResponse { status: 204, headers: Vec::new(), body: Bytes::new() },
        Some(rejected) => rejection(rejected, cx.config.mode),
    }
}

/// Appends a response to the connection's output and returns the connection's next state.
pub(super) fn queue_response(
    cx: &mut Context,
    key: usize,
    response: &HttpResponse,
    response_mode: ResponseMode,
) -> Serving {
    put_response(&mut cx.connections[key].output, response, response_mode);
    if response_mode.close { Serving::Closing { lingering: false } } else { Serving::Head { begun: false } }
}

fn respond_to_snapshot(responder: &SyncSender<HttpResponse>, response: HttpResponse) {
    // The receiving thread may have timed out.
    if responder.try_send(response).is_err() {
        log::debug!("a snapshot's sender is gone before its answer");
    }
}

fn reject_body(cx: &mut Context, key: usize, head: &RequestHead, error: ParseError) -> Serving {
    let raft = takes_messages(&head.path);
    if raft {
        log::warn!(
            "local-member-id":% = hex(cx.identity.member_id), error:% = error;
            "failed to read Raft message"
        );
        cx.counts.malformed_request(cx.connections[key].remote);
    }

    let response = match error {
        _ if raft => with_headers(text_error(400, "error reading raft message"), cluster_header(cx)),
        ParseError::TooLarge => text_error(413, "request body too large"),
        ParseError::Malformed | ParseError::Unsupported => text_error(400, "error reading body"),
    };
    queue_response(cx, key, &response, head.response_mode.with_close())
}

/// Returns the new timeout for the client, or `None` to keep the current deadline. Further input does not extend the
/// deadline of a request head or body, so that a client cannot hold a connection by trickling bytes. The exception is
/// the body of a raft message, which may be large.
fn next_timeout(serving: &mut Serving, has_input: bool, read_timeout: Duration) -> Option<Duration> {
    match serving {
        Serving::Head { begun: true } | Serving::Closing { lingering: true } => None,
        Serving::Head { begun } => {
            *begun = has_input;
            Some(read_timeout)
        }
        Serving::Body { head, .. } => takes_messages(&head.path).then_some(read_timeout),
        Serving::Closing { lingering: false } => Some(read_timeout),
        Serving::Waiting { .. } => Some(RESPONSE_TIMEOUT),
    }
}

/// Returns the response to a rejected message.
fn rejection(rejected: Rejected, mode: Mode) -> HttpResponse {
    let forbidden = |message: &str| HttpResponse {
        status: 403,
        headers: vec![("Content-Type", "application/json".to_owned())],
        body: Bytes::from(format!("{{\"message\":\"{message}\"}}")),
    };

    match rejected {
        Rejected::Removed => forbidden("cannot process message from removed member"),
        Rejected::Mismatch if mode != Mode::Manual => text_error(503, "another member has this address"),
        Rejected::Mismatch => forbidden("cannot process message to mismatch member"),
        Rejected::Unknown => text_error(404, "error sender not found"),
        // Report success, because raft itself would silently drop a message of such a type.
        Rejected::Local => HttpResponse { status: 204, headers: Vec::new(), body: Bytes::new() },
        Rejected::BareSnapshot | Rejected::Full => text_error(500, "error processing raft message"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ_TIMEOUT: Duration = Duration::from_secs(5);

    #[test]
    fn trickling_bytes_does_not_extend_the_deadline() {
        let mut head = Serving::Head { begun: false };
        assert_eq!(
            next_timeout(&mut head, false, READ_TIMEOUT),
            Some(READ_TIMEOUT),
            "idle between two requests"
        );
        assert_eq!(next_timeout(&mut head, true, READ_TIMEOUT), Some(READ_TIMEOUT), "the first bytes");
        assert_eq!(next_timeout(&mut head, true, READ_TIMEOUT), None);
        let body = |path: &str| {
            let text = format!("POST {path} HTTP/1.1\r\nContent-Length: 9\r\n\r\n");
            let head = request_head(&mut text.as_bytes().into()).unwrap().unwrap();
            let body = Body::new(head.framing);
            let bytes = BytesMut::new();
            next_timeout(&mut Serving::Body { head, body, bytes, bytes_max: 9 }, true, READ_TIMEOUT)
        };
        assert_eq!(body("/members/hashkv"), None);
        assert_eq!(body("/raft"), Some(READ_TIMEOUT), "a member's message may be large");
    }
}
