//! The pipeline: sends each raft message as its own POST request. It serves members without an open stream, including
//! those that the local state does not list yet.

use super::{
    context::{Context, Task},
    outgoing::{Exchange, ExchangeError, Post, Purpose},
};
use crate::{Event, ReceivedResponse, endpoint::Endpoint, post_error::PostError};
use bytes::BytesMut;
use link::http1::{Framing, put_request};
use proto::{
    Message as _,
    raftpb::{Message, MessageType},
};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};
use units::MemberId;

/// Limit on messages queued for one member.
const QUEUED_MAX: usize = 64;
/// Limit on requests in flight to one member.
const IN_FLIGHT_MAX: usize = 4;
/// Time limit for one request, even if it makes steady progress.
const POST_TIMEOUT: Duration = Duration::from_secs(60);
/// Limit on a response body in bytes. The body normally is at most one line of text.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Pipelines {
    by_peer: BTreeMap<MemberId, Pipeline>,
}

#[derive(Default)]
struct Pipeline {
    queue: VecDeque<Message>,
    in_flight: usize,
}

impl Pipelines {
    /// Queues a message for a known member. Returns false if the queue is full.
    pub(super) fn push(&mut self, message: Message) -> bool {
        let queue = &mut self.by_peer.entry(message.receiver()).or_default().queue;
        if queue.len() >= QUEUED_MAX {
            return false;
        }
        queue.push_back(message);
        true
    }

    pub(super) fn remove(&mut self, id: MemberId) {
        self.by_peer.remove(&id);
    }

    /// Starts the request for one queued message. Returns false if none can be started.
    pub(super) fn post_next(&mut self, cx: &mut Context) -> bool {
        for (&id, pipeline) in &mut self.by_peer {
            if pipeline.in_flight < IN_FLIGHT_MAX
                && let Some(message) = pipeline.queue.pop_front()
                && let Some(endpoint) = cx.peers.endpoint(id)
            {
                pipeline.in_flight += 1;
                post(cx, &message, endpoint);
                return true;
            }
        }
        false
    }

    pub(super) fn on_result(
        &mut self,
        cx: &mut Context,
        post: &Post,
        endpoint: &Endpoint,
        result: Result<ReceivedResponse, ExchangeError>,
    ) {
        let to = post.peer;
        let Some(pipeline) = self.by_peer.get_mut(&to) else { return };
        pipeline.in_flight -= 1;

        let result = match result {
            // The peer would ignore the tag, so it must not get this proposal. It has responded, so it is not
            // deactivated.
            Ok(response) if post.is_tagged && response.status == 404 => {
                cx.outbox.push(Event::TermTags { id: to, honored: false });
                cx.outbox.message_dropped(to, post.kind);
                return;
            }
            Ok(response) => PostError::check(&response, endpoint, post.path(), to, &cx.identity),
            Err(error) => Err(PostError::Failed(error.to_string())),
        };

        match result {
            Ok(()) => {
                cx.peers.activate(&mut cx.outbox, to);
                cx.counts.peer(to, |totals| totals.sent_bytes += post.bytes);
                if post.kind == MessageType::MsgSnap {
                    cx.outbox.push(Event::SnapshotSent { to, delivered: true, took: Duration::ZERO });
                }
            }
            // A peer refuses a message by the sender that it names. For a forwarded message, the refusal says nothing
            // about the local member or the connection.
            Err(PostError::Removed) if post.from != cx.identity.member_id => {}
            Err(error) => {
                cx.peers.endpoint_failed(to, endpoint);
                if error == PostError::Removed {
                    cx.outbox.local_member_removed();
                }
                cx.peers.deactivate(&mut cx.outbox, to, "pipeline", "write", &error.to_string());
                cx.outbox.message_dropped(to, post.kind);
            }
        }
    }
}

fn post(cx: &mut Context, message: &Message, endpoint: Endpoint) {
    let bytes = message.encoded_len() as u64;
    let is_tagged = message.term_tag().is_some();
    let post =
        Post { peer: message.receiver(), from: message.sender(), kind: message.r#type(), bytes, is_tagged };

    let mut request = BytesMut::new();
    let headers = ["Content-Type: application/protobuf\r\n", &cx.identity.headers];
    put_request(&mut request, "POST", post.path(), endpoint.authority(), &headers, Framing::Length(bytes));
    message.encode(&mut request).expect("a BytesMut grows");

    cx.queue(Task::Exchange(Exchange {
        purpose: Purpose::Post(post),
        endpoint,
        request: request.freeze(),
        response_bytes_max: RESPONSE_BYTES_MAX,
        deadline: cx.now + POST_TIMEOUT,
        uses_read_timeout: true,
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_has_a_bounded_queue() {
        let mut pipelines = Pipelines::default();
        let message = |to| Message { to: Some(to), ..Message::default() };
        for _ in 0..QUEUED_MAX {
            assert!(pipelines.push(message(2)));
        }
        assert!(!pipelines.push(message(2)));
        assert!(pipelines.push(message(3)));
    }
}
