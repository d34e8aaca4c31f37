//! Requests of others on connections they made: raft's are answered here, all others by the owner.
//!
//! It never reads a body that it does not need: streams and snapshots leave from here with their heads.

use super::{ANSWER_TIMEOUT, Lost, Node, Role, Waiting, membership::Rejected, places::STRANGERS, probe};
use crate::{
    BODY_BYTES_MAX, Event,
    batch::Batch,
    identity::{Foreign, hex, parse_id},
    throttle::throttled,
    wire::{FRAME_BYTES_MAX, Kind},
};
use bytes::{Bytes, BytesMut};
use call::{
    HttpResponse,
    http::{method_not_allowed, text_error, with_headers},
};
use link::http1::{
    Body, Broken, Framing, Manner, RequestHead, in_words, put_response, put_response_head, request_head,
};
use proto::{Message as _, raftpb::Message};
use std::time::Duration;

/// What a client may send ahead of its answer, in bytes.
const AHEAD_BYTES_MAX: usize = 1 << 20;
const STREAMS: &str = "/raft/stream/";
const MESSAGES: &str = "/raft";
const SNAPSHOTS: &str = "/raft/snapshot";
const SENDER: &str = "X-Server-From";
const CLUSTER_ID: &str = "X-Etcd-Cluster-ID";

/// Where a connection is in its requests.
#[derive(Debug)]
pub(super) enum Serving {
    /// Begun: some of it is there.
    Head {
        begun: bool,
    },
    Body {
        head: RequestHead,
        body: Body,
        bytes: BytesMut,
        bytes_max: usize,
    },
    /// The owner answers.
    Waiting {
        id: u64,
        manner: Manner,
    },
    /// The answer is the last. Lingering: it is written, and what still comes is dropped, so that it can be read.
    Closing {
        lingering: bool,
    },
}

impl Node {
    /// Goes on with what came; false: the connection is gone or another's.
    pub(super) fn serve(&mut self, key: usize, mut serving: Serving) -> bool {
        loop {
            let connection = &mut self.connections[key];
            match serving {
                Serving::Head { begun } => match request_head(&mut connection.input) {
                    Ok(Some(head)) => match self.begin(key, head) {
                        Some(next) => serving = next,
                        None => return self.still_serving(key),
                    },
                    Ok(None) => return self.keep_serving(key, Serving::Head { begun }),
                    Err(broken) => {
                        self.refuse_broken(key, broken);
                        return self.still_serving(key);
                    }
                },
                Serving::Body { head, mut body, mut bytes, bytes_max } => {
                    let result = body.advance(&mut connection.input, &mut bytes);
                    let result = if bytes.len() > bytes_max { Err(Broken::TooLarge) } else { result };
                    if let Err(broken) = result {
                        self.refuse_body(key, &head, broken);
                        return self.still_serving(key);
                    }
                    if !body.is_done() {
                        return self.keep_serving(key, Serving::Body { head, body, bytes, bytes_max });
                    }
                    serving = self.whole(key, head, bytes.freeze());
                }
                Serving::Waiting { .. } | Serving::Closing { lingering: false } => {
                    if connection.input.len() > AHEAD_BYTES_MAX {
                        connection.role = Role::Serving(serving);
                        self.lose(key, Lost::Error("too much ahead of an answer".into()));
                        return false;
                    }
                    return self.keep_serving(key, serving);
                }
                Serving::Closing { lingering: true } => {
                    connection.input.clear();
                    return self.keep_serving(key, serving);
                }
            }
        }
    }

    fn keep_serving(&mut self, key: usize, mut serving: Serving) -> bool {
        let connection = &mut self.connections[key];
        if let Some(patience) = serving.patience(!connection.input.is_empty(), self.read_timeout) {
            connection.deadline = Some(self.now + patience);
        }
        connection.role = Role::Serving(serving);
        self.flush(key);
        self.still_serving(key)
    }

    fn still_serving(&self, key: usize) -> bool {
        self.connections.get(key).is_some_and(|connection| connection.role.is_accepted())
    }

    /// A request's head is there: what its body becomes. `None`: the connection is not ours to serve any more.
    fn begin(&mut self, key: usize, head: RequestHead) -> Option<Serving> {
        if head.path.starts_with(STREAMS) {
            return self.begin_stream(key, &head);
        }
        let sender = match head.path.as_str() {
            MESSAGES | SNAPSHOTS => match self.sender(&head) {
                Ok(sender) => sender,
                Err(response) => {
                    if head.path == SNAPSHOTS {
                        self.counts.snapshot_of_unknown_failed();
                    }
                    return Some(self.put_answer(key, &response, head.manner.last()));
                }
            },
            _ => STRANGERS,
        };
        self.place(key, sender);
        self.connections[key].deadline = Some(self.now + self.read_timeout);
        if head.path == SNAPSHOTS {
            return self.receive_snapshot(key, &head, sender);
        }
        if head.expects_continue && self.connections[key].input.is_empty() {
            self.connections[key].output.extend_from_slice(b"HTTP/1.1 100 Continue\r\n\r\n");
        }
        let bytes_max = if head.path == MESSAGES { FRAME_BYTES_MAX as usize } else { BODY_BYTES_MAX };
        Some(Serving::Body { body: Body::new(head.framing), head, bytes: BytesMut::new(), bytes_max })
    }

    /// The member that posts to raft, or the answer to one that may not.
    fn sender(&mut self, head: &RequestHead) -> Result<u64, HttpResponse> {
        if head.method != "POST" {
            return Err(method_not_allowed("POST"));
        }
        if let Some(response) = self.foreign(head, Vec::new()) {
            return Err(response);
        }
        let sender = head.header(SENDER).and_then(parse_id).unwrap_or_default();
        let rejected = if self.removed.contains(&sender) {
            Rejected::Removed
        } else if self.peers.contains_key(&sender) {
            return Ok(sender);
        } else {
            self.enquire();
            Rejected::Unknown
        };
        throttled!(
            self.identity.throttle,
            sender,
            warn!(
                "local-member-id":% = hex(self.identity.member_id), "remote-peer-id":% = hex(sender),
                path = head.path; "rejected request of a removed or unknown member"
            )
        );
        Err(with_headers(rejection(rejected), self.cluster_header()))
    }

    /// The answer to a request of another cluster, or of a release that does not fit.
    fn foreign(&self, head: &RequestHead, headers: Vec<(&'static str, String)>) -> Option<HttpResponse> {
        let foreign = self.identity.check(&head.headers).err()?;
        if foreign == Foreign::ClusterId
            && let Some(cluster_id) = head.header(CLUSTER_ID).and_then(parse_id)
        {
            self.called_by_other_cluster(cluster_id);
        }
        Some(with_headers(text_error(412, &foreign.to_string()), [headers, self.cluster_header()].concat()))
    }

    fn cluster_header(&self) -> Vec<(&'static str, String)> {
        vec![(CLUSTER_ID, self.identity.cluster_id.clone())]
    }

    fn begin_stream(&mut self, key: usize, head: &RequestHead) -> Option<Serving> {
        if head.method != "GET" {
            return Some(self.put_answer(key, &method_not_allowed("GET"), head.manner.last()));
        }
        let headers = vec![
            ("X-Server-Version", self.identity.version.clone()),
            (CLUSTER_ID, self.identity.cluster_id.clone()),
        ];
        let version = vec![("X-Server-Version", self.identity.version.clone())];
        let checked = match self.foreign(head, version) {
            Some(response) => Err(response),
            None => self
                .check_stream(head)
                .map_err(|(status, line)| with_headers(text_error(status, line), headers.clone())),
        };
        match checked {
            Ok((peer, kind)) => {
                let connection = &mut self.connections[key];
                let output = &mut connection.output;
                put_response_head(output, 200, &headers, Manner::default(), Framing::Chunked);
                connection.role = Role::Writing { peer, kind };
                connection.deadline = Some(self.now + self.write_timeout);
                // A newer one takes its place, and no other.
                self.unplace(key);
                self.attach(key, peer, kind);
                None
            }
            Err(response) => Some(self.put_answer(key, &response, head.manner)),
        }
    }

    /// Who asks for which stream, or why not: status and text.
    fn check_stream(&mut self, head: &RequestHead) -> Result<(u64, Kind), (u16, &'static str)> {
        let (directory, last) = head.path.rsplit_once('/').unwrap_or_default();
        let kind = Kind::ALL.into_iter().find(|kind| kind.path() == directory);
        let kind = kind.ok_or((404, "invalid path"))?;
        let local = hex(self.identity.member_id);
        let Some(from) = parse_id(last) else {
            log::warn!(
                "local-member-id" = local, "remote-peer-id-stream-handler" = local, path = last;
                "failed to parse path into ID"
            );
            return Err((404, "invalid from"));
        };
        if self.removed.contains(&from) {
            throttled!(
                self.identity.throttle,
                from,
                warn!(
                    "local-member-id" = local, "remote-peer-id-stream-handler" = local,
                    "remote-peer-id-from":% = hex(from);
                    "rejected stream from remote peer because it was removed"
                )
            );
            return Err((410, "removed member"));
        }
        if self.peers.get(&from).is_none_or(|peer| peer.streams.is_none()) {
            self.enquire();
            throttled!(
                self.identity.throttle,
                from,
                warn!(
                    "local-member-id" = local, "remote-peer-id-stream-handler" = local,
                    "remote-peer-id-from":% = hex(from), "cluster-id" = self.identity.cluster_id;
                    "failed to find remote peer in cluster"
                )
            );
            return Err((404, "error sender not found"));
        }
        let to = head.header("X-Raft-To").unwrap_or_default();
        if to != local {
            throttled!(
                self.identity.throttle,
                from,
                warn!(
                    "local-member-id" = local, "remote-peer-id-stream-handler" = local,
                    "remote-peer-id-header" = to, "remote-peer-id-from":% = hex(from),
                    "cluster-id" = self.identity.cluster_id; "ignored streaming request; ID mismatch"
                )
            );
            return Err((412, "to field mismatch"));
        }
        Ok((from, kind))
    }

    /// A request is whole.
    fn whole(&mut self, key: usize, head: RequestHead, body: Bytes) -> Serving {
        let manner = head.manner;
        match head.path.as_str() {
            MESSAGES => {
                let response = with_headers(self.receive(key, &head, body), self.cluster_header());
                // etcd ends the connection after a message that it could not process.
                let manner = if response.status == 500 { manner.last() } else { manner };
                self.put_answer(key, &response, manner)
            }
            "/raft/probing" => {
                let headers = vec![("Content-Type", "text/plain; charset=utf-8".to_owned())];
                let response = HttpResponse { status: 200, headers, body: Bytes::from(probe::health()) };
                self.put_answer(key, &response, manner)
            }
            _ => {
                let id = self.next_id();
                self.waiting.insert(id, Waiting::Connection(key));
                self.events.push(Event::Http { id: crate::RequestId(id), request: head.into_request(body) });
                Serving::Waiting { id, manner }
            }
        }
    }

    /// A posted message.
    fn receive(&mut self, key: usize, head: &RequestHead, body: Bytes) -> HttpResponse {
        let local = self.identity.member_id;
        let bytes = body.len() as u64;
        let message = match Message::decode(body) {
            Ok(message) => message,
            Err(error) => {
                log::warn!("local-member-id":% = hex(local), error:% = error; "failed to unmarshal Raft message");
                self.counts.broken(self.connections[key].remote);
                return text_error(400, "error unmarshalling raft message");
            }
        };
        let sender = head.header(SENDER).and_then(parse_id).unwrap_or_default();
        self.counts.peer(sender, |totals| totals.received_bytes += bytes);
        let untaken = self.peers.get(&sender).map(|peer| peer.untaken.clone());
        let mut batch = Batch::new(untaken.unwrap_or_default());
        let rejected = self.admit(message, &mut batch);
        self.hand_over(batch);
        match rejected {
            None => HttpResponse { status: 204, headers: Vec::new(), body: Bytes::new() },
            Some(rejected) => rejection(rejected),
        }
    }

    /// The owner's answer.
    pub(super) fn answer(&mut self, key: usize, response: &HttpResponse) {
        let connection = &mut self.connections[key];
        let role = std::mem::replace(&mut connection.role, Role::Taken);
        let Role::Serving(Serving::Waiting { manner, .. }) = role else {
            unreachable!("whoever waits for an answer stays so until it comes or is gone")
        };
        let next = self.put_answer(key, response, manner);
        self.serve(key, next);
    }

    pub(super) fn put_answer(&mut self, key: usize, response: &HttpResponse, manner: Manner) -> Serving {
        put_response(&mut self.connections[key].output, response, manner);
        if manner.close { Serving::Closing { lingering: false } } else { Serving::Head { begun: false } }
    }

    fn refuse_broken(&mut self, key: usize, broken: Broken) {
        let next = self.put_answer(key, &in_words(broken.status()), Manner::default().last());
        self.keep_serving(key, next);
    }

    fn refuse_body(&mut self, key: usize, head: &RequestHead, broken: Broken) {
        let raft = head.path == MESSAGES;
        if raft {
            log::warn!(
                "local-member-id":% = hex(self.identity.member_id), error:% = broken;
                "failed to read Raft message"
            );
            self.counts.broken(self.connections[key].remote);
        }
        let response = match broken {
            _ if raft => with_headers(text_error(400, "error reading raft message"), self.cluster_header()),
            Broken::TooLarge => text_error(413, "request body too large"),
            Broken::Malformed | Broken::Unsupported => text_error(400, "error reading body"),
        };
        let next = self.put_answer(key, &response, head.manner.last());
        self.keep_serving(key, next);
    }

    /// The last answer is written: waits until the client has read it.
    pub(super) fn linger(&mut self, key: usize) {
        let connection = &mut self.connections[key];
        if connection.ended {
            return self.lose(key, Lost::Ended);
        }
        connection.end_output();
        connection.role = Role::Serving(Serving::Closing { lingering: true });
        connection.deadline = Some(self.now + self.read_timeout);
    }
}

impl Serving {
    /// How long from now the client may take for its next step; `None`: no longer than it was given before. However
    /// steadily the bytes come, a head has one deadline, and a body that is no member's another.
    fn patience(&mut self, bytes_wait: bool, read_timeout: Duration) -> Option<Duration> {
        match self {
            Serving::Head { begun: true } | Serving::Closing { lingering: true } => None,
            Serving::Head { begun } => {
                *begun = bytes_wait;
                Some(read_timeout)
            }
            Serving::Body { head, .. } => (head.path == MESSAGES).then_some(read_timeout),
            Serving::Closing { lingering: false } => Some(read_timeout),
            Serving::Waiting { .. } => Some(ANSWER_TIMEOUT),
        }
    }
}

/// Why a message was not taken in.
pub(super) fn rejection(rejected: Rejected) -> HttpResponse {
    let forbidden = |message: &str| HttpResponse {
        status: 403,
        headers: vec![("Content-Type", "application/json".to_owned())],
        body: Bytes::from(format!("{{\"message\":\"{message}\"}}")),
    };
    match rejected {
        Rejected::Removed => forbidden("cannot process message from removed member"),
        Rejected::Mismatch => forbidden("cannot process message to mismatch member"),
        Rejected::Unknown => text_error(404, "error sender not found"),
        // Raft itself would drop it without a word.
        Rejected::Local => HttpResponse { status: 204, headers: Vec::new(), body: Bytes::new() },
        Rejected::BareSnapshot | Rejected::Full => text_error(500, "error processing raft message"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ_TIMEOUT: Duration = Duration::from_secs(5);

    #[test]
    fn slow_bytes_gain_no_time() {
        let mut head = Serving::Head { begun: false };
        assert_eq!(head.patience(false, READ_TIMEOUT), Some(READ_TIMEOUT), "idle between two requests");
        assert_eq!(head.patience(true, READ_TIMEOUT), Some(READ_TIMEOUT), "the first bytes");
        assert_eq!(head.patience(true, READ_TIMEOUT), None);
        let body = |path: &str| {
            let text = format!("POST {path} HTTP/1.1\r\nContent-Length: 9\r\n\r\n");
            let head = request_head(&mut text.as_bytes().into()).unwrap().unwrap();
            let (body, bytes) = (Body::new(head.framing), BytesMut::new());
            Serving::Body { head, body, bytes, bytes_max: 9 }.patience(true, READ_TIMEOUT)
        };
        assert_eq!(body("/members/hashkv"), None);
        assert_eq!(body("/raft"), Some(READ_TIMEOUT), "a member's message may be large");
    }
}
