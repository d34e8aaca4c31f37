//! The table of calls that wait: each waits for one thing, and knows what comes then.
//!
//! It never looks at the member: the API tells what has come, and goes on with what is given back. Invariants: a call
//! waits for one thing at a time; a wait ends once. Whoever is gone stays until what it waits for comes or its time is
//! up (an answer to it is ignored), unless nothing bounds that time.

use crate::{
    auth::{caller::Credentials, login::Login},
    methods::Route,
};
use call::{CallId, peer::RequestId};
use proto::etcdserverpb::{
    AuthRoleGrantPermissionRequest, LeaseTimeToLiveRequest, RangeRequest, TxnRequest,
    downgrade_request::DowngradeAction,
};
use rustc_hash::FxHashMap;
use state::{Version, auth, kv::RangeStream};
use std::{
    cmp::Reverse,
    collections::{BinaryHeap, VecDeque},
    net::SocketAddr,
};

/// Who asked: a client, or another member by HTTP on the peer port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asker {
    Client(CallId),
    Peer(RequestId),
}

/// Names a wait: an ID of the member's, which a proposal shares with its request.
pub type Ticket = u64;

/// What a call waits for; it decides what it means that the time is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum For {
    /// A proposal's result.
    Proposal,
    /// A round that shows this member's log to be the cluster's.
    Read,
    /// Everything up to this index to be applied.
    Applied(u64),
    /// So many batches to be committed.
    Commit(u64),
    /// An answer of the leader's.
    Leader,
    /// A reader thread.
    Reader,
    /// A password to be hashed or compared, or a token to be signed.
    Secret,
    /// Another member to lead.
    Transfer,
    /// Requests that the API makes for it.
    Errand,
}

/// What comes when it has come.
#[derive(Debug)]
pub enum Then {
    /// The proposal's own response.
    Respond,
    /// The members, and the one of this ID that was added.
    MemberAdd(u64),
    MemberRemove,
    MemberUpdate,
    Promote {
        id: u64,
        /// The asker's authentication token.
        token: Option<String>,
    },
    Downgrade(DowngradeAction, Version),
    DowngradeEnabled,
    MemberList,
    Range(RangeRequest, Credentials),
    RangeStream(RangeRequest, Credentials),
    Txn(TxnRequest, Credentials),
    /// The values of a range are there, of what a write replaced, or of this.
    RangeFetched(Option<RangeRequest>),
    /// The next piece of an answer is encoded.
    Piece,
    /// The values of a stream's next message are there; `last` ends it.
    ChunkFetched {
        stream: Box<RangeStream>,
        last: bool,
    },
    /// The first keep-alive of a stream, or one that another member has sent on.
    Renew {
        lease: i64,
    },
    /// A follower catches up before it checks the keys of a keep-alive's lease.
    CheckRenewal,
    TimeToLive(LeaseTimeToLiveRequest, Credentials),
    /// Checks that a grant has taken effect.
    Grant(Box<(AuthRoleGrantPermissionRequest, auth::Caller)>),
    Hash,
    HashKv,
    /// A backup's next chunks. `version`: the storage's, in each of them; `None` until it begins.
    Backup {
        version: Option<String>,
    },
    /// The leadership goes from this member to that one.
    Transfer {
        from: u64,
        to: u64,
    },
    /// A password to be compared, or the entry of a login.
    LogIn(Box<Login>),
    /// A password to be hashed for this request.
    Hashed(Box<(auth::Request, Credentials)>),
    /// A login's token to be signed.
    Signed,
    /// An HTTP health check: nothing is returned but that it worked.
    Probe,
    /// Known to the errand.
    Errand,
}

/// Of the call that is being worked on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Begun {
    /// `None`: another member asks.
    pub route: Option<Route>,
    pub remote: Option<SocketAddr>,
    pub since_ms: u64,
    /// How long it took until a read was known to be of now.
    pub agreed_ms: u64,
}

#[derive(Debug)]
pub struct Waiting {
    pub asker: Asker,
    pub what: For,
    pub then: Then,
    pub since_ms: u64,
    pub begun: Begun,
}

/// When to give up. Milliseconds of the loop's clock.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    /// The server's; `u64::MAX` for none. Waits for one kind of thing have it in the order in which they began.
    pub own_ms: u64,
    /// The client's, if it sent one.
    pub client_ms: Option<u64>,
}

impl Deadline {
    /// A call without a deadline of its client's waits as long as it is open.
    pub const NONE: Deadline = Deadline { own_ms: u64::MAX, client_ms: None };

    pub fn at(own_ms: u64) -> Deadline {
        Deadline { own_ms, client_ms: None }
    }

    /// The client's alone.
    pub fn of_client(self) -> Deadline {
        Deadline { own_ms: u64::MAX, ..self }
    }
}

/// A wait whose time is up, and whether that was by the client's deadline.
#[derive(Debug)]
pub struct Expired {
    pub ticket: Ticket,
    pub waiting: Waiting,
    pub by_client: bool,
}

/// What the metrics show of proposals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProposalFigures {
    pub pending: usize,
    /// Since the start: those whose time was up, and those that their callers gave up.
    pub failed: u64,
}

/// Kinds of [`For`] that have deadlines of the server's, each with its own timeout.
const KINDS: usize = 4;

#[derive(Debug, Default)]
pub struct Waits {
    calls: FxHashMap<Ticket, Waiting>,
    /// Of calls that nothing but their clients ends: their waits end with them.
    unbounded: FxHashMap<CallId, Ticket>,
    own: [VecDeque<(u64, Ticket)>; KINDS],
    client: BinaryHeap<Reverse<(u64, Ticket)>>,
    /// Waits for [`For::Applied`] and [`For::Commit`], in the order in which they began.
    applied: VecDeque<(u64, Ticket)>,
    committed: VecDeque<(u64, Ticket)>,
    proposals: ProposalFigures,
}

impl Waits {
    pub fn add(&mut self, ticket: Ticket, by: Deadline, waiting: Waiting) {
        match waiting.what {
            For::Applied(index) => self.applied.push_back((index, ticket)),
            For::Commit(batch) => self.committed.push_back((batch, ticket)),
            For::Proposal => self.proposals.pending += 1,
            For::Read | For::Leader | For::Reader | For::Secret | For::Transfer | For::Errand => {}
        }
        match (by.own_ms, waiting.asker) {
            (u64::MAX, Asker::Client(call)) => drop(self.unbounded.insert(call, ticket)),
            (u64::MAX, Asker::Peer(_)) => {}
            (own_ms, _) => self.own[kind(waiting.what)].push_back((own_ms, ticket)),
        }
        if let Some(at) = by.client_ms.filter(|at| *at < by.own_ms) {
            self.client.push(Reverse((at, ticket)));
        }
        self.calls.insert(ticket, waiting);
    }

    /// Ends a wait; `None` if nobody waits any more.
    pub fn take(&mut self, ticket: Ticket) -> Option<Waiting> {
        let waiting = self.calls.remove(&ticket)?;
        if waiting.what == For::Proposal {
            self.proposals.pending -= 1;
        }
        if let Asker::Client(call) = waiting.asker
            && !self.unbounded.is_empty()
        {
            self.unbounded.remove(&call);
        }
        Some(waiting)
    }

    pub fn get(&self, ticket: Ticket) -> Option<&Waiting> {
        self.calls.get(&ticket)
    }

    pub fn has(&self, ticket: Ticket) -> bool {
        self.calls.contains_key(&ticket)
    }

    /// What waited for this to be applied.
    pub fn applied(&mut self, index: u64) -> Vec<Waiting> {
        let ready = ready(&mut self.applied, index);
        ready.into_iter().filter_map(|ticket| self.take(ticket)).collect()
    }

    /// What waited for so many batches to be committed.
    pub fn committed(&mut self, batches: u64) -> Vec<Waiting> {
        let ready = ready(&mut self.committed, batches);
        ready.into_iter().filter_map(|ticket| self.take(ticket)).collect()
    }

    /// The call is gone; its wait, if that would never end otherwise.
    pub fn gone(&mut self, id: CallId) -> Option<Waiting> {
        let ticket = self.unbounded.get(&id).copied()?;
        let waiting = self.take(ticket)?;
        if waiting.what == For::Proposal {
            self.proposals.failed += 1;
        }
        Some(waiting)
    }

    /// Waits whose time is up; they have ended.
    pub fn expired(&mut self, now_ms: u64) -> Vec<Expired> {
        let mut ended = Vec::new();
        while let Some((ticket, by_client)) = self.due(now_ms) {
            if let Some(waiting) = self.take(ticket) {
                self.proposals.failed += u64::from(waiting.what == For::Proposal);
                ended.push(Expired { ticket, waiting, by_client });
            }
        }
        self.shrink();
        ended
    }

    fn due(&mut self, now_ms: u64) -> Option<(Ticket, bool)> {
        if self.client.peek().is_some_and(|Reverse((at, _))| *at <= now_ms) {
            return self.client.pop().map(|Reverse((_, ticket))| (ticket, true));
        }
        let due = self.own.iter_mut().find(|own| own.front().is_some_and(|(at, _)| *at <= now_ms))?;
        due.pop_front().map(|(_, ticket)| (ticket, false))
    }

    /// Drops the timers of waits that have ended, when they outnumber those that go on.
    fn shrink(&mut self) {
        let calls = &self.calls;
        for own in &mut self.own {
            while own.front().is_some_and(|(_, ticket)| !calls.contains_key(ticket)) {
                own.pop_front();
            }
        }
        if self.client.len() > 2 * calls.len() + 1024 {
            self.client.retain(|Reverse((_, ticket))| calls.contains_key(ticket));
        }
    }

    pub fn proposal_figures(&self) -> ProposalFigures {
        self.proposals
    }

    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }
}

fn kind(what: For) -> usize {
    match what {
        For::Proposal => 0,
        For::Read => 1,
        For::Applied(_) => 2,
        For::Leader | For::Commit(_) | For::Reader | For::Secret | For::Transfer | For::Errand => 3,
    }
}

/// Takes out those whose number is reached. Those behind a later one wait with it: numbers hardly ever go back.
fn ready(waiting: &mut VecDeque<(u64, Ticket)>, reached: u64) -> Vec<Ticket> {
    let count = waiting.iter().take_while(|(number, _)| *number <= reached).count();
    waiting.drain(..count).map(|(_, ticket)| ticket).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(stream: u32) -> CallId {
        CallId { connection: 1, stream }
    }

    fn wait(stream: u32, what: For) -> Waiting {
        Waiting {
            asker: Asker::Client(call(stream)),
            what,
            then: Then::Respond,
            since_ms: 0,
            begun: Begun::default(),
        }
    }

    #[test]
    fn proposals_wait_until_their_result_or_fail() {
        let mut waits = Waits::default();
        for (ticket, own_ms) in [(1, 100), (2, 200), (3, u64::MAX), (4, 300)] {
            waits.add(ticket, Deadline::at(own_ms), wait(ticket as u32, For::Proposal));
        }
        let figures = |pending, failed| ProposalFigures { pending, failed };
        assert_eq!(waits.proposal_figures(), figures(4, 0));
        assert!(waits.take(1).is_some() && waits.take(1).is_none());
        assert_eq!(waits.proposal_figures(), figures(3, 0));
        let expired = waits.expired(250);
        assert_eq!(expired.iter().map(|e| (e.ticket, e.by_client)).collect::<Vec<_>>(), [(2, false)]);
        assert!(waits.gone(call(3)).is_some(), "nothing else would end it");
        assert!(waits.gone(call(4)).is_none(), "its deadline ends it");
        assert_eq!(waits.proposal_figures(), figures(1, 2));
    }

    #[test]
    fn each_wait_ends_once() {
        let mut waits = Waits::default();
        let by = Deadline { own_ms: 1000, client_ms: Some(500) };
        for (ticket, index) in [(1, 5), (2, 7), (3, 9)] {
            waits.add(ticket, by, wait(ticket as u32, For::Applied(index)));
        }
        let streams = |waiting: &[Waiting]| waiting.iter().map(|w| w.asker).collect::<Vec<_>>();
        assert!(waits.applied(4).is_empty());
        assert_eq!(streams(&waits.applied(7)), [1, 2].map(|stream| Asker::Client(call(stream))));
        assert!(waits.expired(499).is_empty());
        let expired = waits.expired(500);
        assert!(expired.len() == 1 && expired[0].by_client);
        assert!(waits.applied(9).is_empty() && waits.expired(5000).is_empty() && waits.is_empty());
    }
}
