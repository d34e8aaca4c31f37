//! Large unary responses, encoded chunk by chunk as their clients read them.
//!
//! Even with a slow client, a response occupies only a few megabytes. However, it keeps a view (an immutable snapshot)
//! of the database open, which prevents the reuse of that view's pages. To release the view, the rest of the response
//! is loaded into memory after [`VIEW_MS_MAX`]. If the rest does not fit into the memory budget, the call fails.

use crate::{continuation::FetchStep, env::Env, headers, status};
use call::{CallId, Charge};
use member::reader::ReadJob;
use state::{ChunkedResponse, KvReply};
use std::collections::{BTreeMap, VecDeque};

/// Maximum number of chunks that one turn requests from the reader threads.
const CHUNKS_PER_TURN: usize = 4;

/// Milliseconds for which a slow client may pin a view.
const VIEW_MS_MAX: u64 = 60_000;

#[derive(Debug, Default)]
pub struct ChunkedResponses {
    responses: BTreeMap<CallId, Response>,
    /// Calls whose clients have room for another chunk. It may contain duplicates and calls that have ended.
    ready: VecDeque<CallId>,
}

#[derive(Debug)]
struct Response {
    /// `None` while a reader thread encodes the next chunk.
    rest: Option<Box<ChunkedResponse>>,
    started_ms: u64,
    /// The share of the memory budget that covers the list of rows still to send.
    charge: Charge,
}

impl ChunkedResponses {
    pub fn send_first(&mut self, id: CallId, first: &KvReply, rest: Box<ChunkedResponse>, env: &mut Env<'_>) {
        let header = headers::fields(env.member);
        let sent = env.outbox.chunk(id, rest.remaining(), |out| first.encode(header, out));
        let charge = env.budget.charge(rest.bytes());
        self.responses.insert(id, Response { rest: Some(rest), started_ms: env.now_ms, charge });
        env.backlogs.open(id);
        self.count_sent(id, sent, env);
    }

    pub fn send_next(&mut self, id: CallId, rest: Box<ChunkedResponse>, chunk: &[u8], env: &mut Env<'_>) {
        let Some(response) = self.responses.get_mut(&id) else { return };
        let sent = env.outbox.chunk(id, rest.remaining(), |out| out.extend_from_slice(chunk));
        if rest.remaining() == 0 {
            self.responses.remove(&id);
            return env.backlogs.close(id);
        }
        response.rest = Some(rest);
        self.count_sent(id, sent, env);
    }

    fn count_sent(&mut self, id: CallId, bytes: usize, env: &mut Env<'_>) {
        env.backlogs.add(id, bytes);
        if env.backlogs.has_room(id) {
            self.ready.push_back(id);
        }
    }

    pub fn on_room(&mut self, id: CallId) {
        if self.responses.get(&id).is_some_and(|response| response.rest.is_some()) {
            self.ready.push_back(id);
        }
    }

    pub fn advance(&mut self, env: &mut Env<'_>) {
        let mut requested = 0;
        while requested < CHUNKS_PER_TURN
            && let Some(id) = self.ready.pop_front()
        {
            if let Some(rest) = self.responses.get_mut(&id).and_then(|response| response.rest.take()) {
                requested += 1;
                request_chunk(id, rest, env);
            }
        }
    }

    pub fn release_old_views(&mut self, env: &mut Env<'_>) {
        self.responses.retain(|id, response| {
            if env.now_ms < response.started_ms + VIEW_MS_MAX {
                return true;
            }
            let Some(mut rest) = response.rest.take() else { return true };
            let fits = response.charge.try_set(rest.remaining());
            if fits {
                rest.disable_chunking();
                request_chunk(*id, rest, env);
            } else {
                env.fail(*id, &status::response_too_large(rest.remaining(), env.budget.remaining(), false));
            }
            fits
        });
    }

    pub fn cancel(&mut self, id: CallId) {
        self.responses.remove(&id);
    }

    pub fn has_work(&self) -> bool {
        !self.ready.is_empty()
    }

    pub fn is_empty(&self) -> bool {
        self.responses.is_empty()
    }
}

fn request_chunk(id: CallId, rest: Box<ChunkedResponse>, env: &mut Env<'_>) {
    super::run_while_wanted(id, FetchStep::NextChunk, env, |tag, wanted| ReadJob::Chunk {
        tag,
        wanted,
        rest,
    });
}
