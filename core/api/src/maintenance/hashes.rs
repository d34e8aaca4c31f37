//! Hashes of the key space or the database file.
//!
//! Computing a hash reads all rows, and needs memory for each key changed since the last compaction. So only one is computed
//! at a time.

use crate::{
    call_queue::CallQueue,
    continuation::MaintenanceStep,
    env::Env,
    headers, peer,
    slow::CallTiming,
    status,
    waits::{Requester, Ticket},
};
use call::CallId;
use member::reader::{Interest, Pace, ReadJob};
use mvcc::{HashJob, HashKv};
use proto::etcdserverpb as pb;
use std::collections::VecDeque;

/// Maximum number of queued hash requests from the peer port. They need a limit because any host can send them, and
/// they are not canceled when their sender disconnects.
const PEERS_MAX: usize = 16;

#[derive(Clone, Copy, Debug)]
pub enum HashTarget {
    /// The keys at `revision`. Revision 0 means the current one when the computation starts. If `rests` is true, hashing
    /// pauses regularly, to leave time for other work.
    Keys {
        revision: i64,
        rests: bool,
    },
    File,
}

#[derive(Debug)]
struct HashRequest {
    requester: Requester,
    target: HashTarget,
    timing: CallTiming,
}

#[derive(Debug, Default)]
pub struct Hashes {
    /// Queued hash requests from peers, which check for corruption. They are served before those from clients.
    peers: VecDeque<HashRequest>,
    clients: CallQueue<HashRequest>,
    running: Option<Ticket>,
    /// The client call for which a hash job was last started. Dropping the `Interest` when that call is canceled stops the
    /// job early.
    interest: Option<(CallId, Interest)>,
}

impl Hashes {
    pub fn request(&mut self, requester: Requester, target: HashTarget, env: &mut Env<'_>) {
        if !self.enqueue(requester, target, env.timer.current)
            && let Requester::Peer(id) = requester
        {
            env.outbox.respond(id, peer::text(503, "too many hashes are asked for"));
        }
        self.start_next(env);
    }

    /// Queues a request. Returns false for a peer's request if [`PEERS_MAX`] of them are already queued.
    fn enqueue(&mut self, requester: Requester, target: HashTarget, timing: CallTiming) -> bool {
        match requester {
            Requester::Client(id) => self.clients.push(id, HashRequest { requester, target, timing }),
            Requester::Peer(_) if self.peers.len() >= PEERS_MAX => return false,
            Requester::Peer(_) => self.peers.push_back(HashRequest { requester, target, timing }),
        }
        true
    }

    fn dequeue(&mut self) -> Option<HashRequest> {
        self.peers.pop_front().or_else(|| self.clients.pop().map(|(_, request)| request))
    }

    /// Called when the reader job `ticket` has finished. If that job was computing a hash, starts the next queued hash.
    pub fn on_job_finished(&mut self, ticket: Ticket, env: &mut Env<'_>) {
        if self.running.take_if(|running| *running == ticket).is_some() {
            self.start_next(env);
        }
    }

    fn start_next(&mut self, env: &mut Env<'_>) {
        while self.running.is_none()
            && let Some(HashRequest { requester, target, timing }) = self.dequeue()
        {
            env.timer.current = timing;
            let pace = match (requester, target) {
                (Requester::Client(id), _) => {
                    let (interest, wanted) = Interest::new(id.connection);
                    self.interest = Some((id, interest));
                    Pace::WhileWanted(wanted)
                }
                (Requester::Peer(_), HashTarget::Keys { rests: true, .. }) => Pace::Resting,
                (Requester::Peer(_), _) => Pace::Prompt,
            };
            self.running = start(requester, target, pace, env);
        }
    }

    pub fn cancel(&mut self, id: CallId) {
        self.clients.remove(id);
        self.interest.take_if(|(client, _)| *client == id);
    }

    pub fn is_empty(&self) -> bool {
        self.peers.is_empty() && self.clients.is_empty()
    }
}

/// Starts to compute a hash. Returns the ticket of the reader job, or `None` if the request was answered at once.
fn start(requester: Requester, target: HashTarget, pace: Pace, env: &mut Env<'_>) -> Option<Ticket> {
    let next = MaintenanceStep::Hash;
    let HashTarget::Keys { revision, .. } = target else {
        let read_tx = env.member.state().read_tx().clone();
        return Some(env.run_on_reader(requester, next, |tag| ReadJob::hash_file(tag, read_tx, pace)));
    };

    match (env.member.state_mut().hash_kv(revision), requester) {
        (Ok(HashJob::Work(work)), _) => {
            return Some(env.run_on_reader(requester, next, |tag| ReadJob::HashKv { tag, work, pace }));
        }
        (Ok(HashJob::Done(hash)), _) => send_kv_hash(requester, hash, env),
        (Err(reject), Requester::Client(id)) => env.fail(id, &status::of_reject(&reject)),
        (Err(reject), Requester::Peer(id)) => {
            env.outbox.respond(id, peer::text(400, peer::hash_refusal(reject)))
        }
    }
    None
}

pub fn send_kv_hash(requester: Requester, hash: HashKv, env: &mut Env<'_>) {
    match requester {
        Requester::Client(id) => {
            let HashKv { hash, compact_revision, hash_revision, current_revision, .. } = hash;
            let header = headers::at(env.member, current_revision);
            env.reply(id, &pb::HashKvResponse { header, hash, compact_revision, hash_revision });
        }
        Requester::Peer(id) => env.outbox.respond(id, peer::hash_kv(hash, env.member.settings().cluster_id)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use call::peer::RequestId;

    #[test]
    fn members_go_first_and_few_of_them_wait() {
        let mut hashes = Hashes::default();
        let client = |stream| Requester::Client(CallId { connection: 1, stream });
        let mut add = |requester| hashes.enqueue(requester, HashTarget::File, CallTiming::default());
        assert!((1..100).all(|stream| add(client(stream))));
        assert!((0..PEERS_MAX as u64).all(|id| add(Requester::Peer(RequestId(id)))));
        assert!(!add(Requester::Peer(RequestId(99))));
        assert!(add(client(100)));
        hashes.cancel(CallId { connection: 1, stream: 1 });
        let mut first = std::iter::from_fn(|| hashes.dequeue()).map(|request| request.requester);
        assert!((0..PEERS_MAX as u64).all(|id| first.next() == Some(Requester::Peer(RequestId(id)))));
        assert!(first.eq((2..101).map(client)));
    }
}
