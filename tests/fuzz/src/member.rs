//! Fuzzes a complete server with arbitrary client requests and raft messages. [`InlineDriver`] runs its jobs on the
//! calling thread. A client request may be refused, but must not stop the member.

use crate::{parts, split_mode};
use backend::Committer;
use bytes::Bytes;
use call::{CallId, Event, HttpRequest, Metadata, peer::RequestId};
use disk::sim::SimDisk;
use member::raft::NodeLog;
use proto::{
    Message,
    raftpb::{self, ConfState},
};
use server::{
    Config, Fault, PeerEvent, Server,
    inline::{InlineDriver, single_member_log},
};
use state::State;
use std::{path::Path, sync::Arc};
use units::{MemberId, Time};

/// Simulated milliseconds per turn (one iteration of the server's main loop): a tenth of a heartbeat interval.
const TURN_MS: u64 = 10;
/// The number of turns to run after each call or message.
const TURNS: usize = 3;
/// The number of extra turns to run after the last call.
const LAST_TURNS: usize = 30;
/// The HTTP routes of the peer port that do not carry raft messages.
const PATHS: [&str; 6] = [
    "/members",
    "/members/promote/1",
    "/leases",
    "/leases/internal",
    "/members/hashkv",
    "/downgrade/enabled",
];

/// Sends each of the input's [`parts`] as a request to a single member. A part's first byte selects a gRPC method or a
/// peer route, and the rest is the body.
pub(crate) fn calls(input: &[u8]) {
    let methods = api::table();
    let mut harness = Harness::new(single_member_log());
    while harness.server.member().consensus().status().leader == MemberId::NONE {
        harness.turn().expect("a new member works");
    }
    for (number, part) in (1..).zip(parts(input)) {
        let (method, body) = split_mode(part);
        let id = CallId { connection: 1, stream: number };
        let body = Bytes::copy_from_slice(body);
        let metadata = Metadata::default();
        match methods.get(method) {
            Some(known) if known.client_stream => {
                harness.event(Event::Open { id, method, metadata });
                harness.event(Event::Message { id, body });
            }
            Some(_) => harness.event(Event::Call { id, method, metadata, body }),
            None => harness.send_request(PATHS[method % PATHS.len()], body),
        }
        (0..TURNS).for_each(|_| harness.turn().expect("no client stops a member"));
    }
    (0..LAST_TURNS).for_each(|_| harness.turn().expect("no client stops a member"));
}

/// Delivers each of the input's [`parts`] as a raft message to the first member of a three-member cluster.
pub(crate) fn messages(input: &[u8]) {
    let mut harness = Harness::new(NodeLog {
        conf_state: ConfState::simple(vec![MemberId(1), MemberId(2), MemberId(3)], vec![]),
        ..NodeLog::default()
    });
    for part in parts(input) {
        // Decode and deliver the message as the peer transport does with the body of a POST.
        let Ok(message) = raftpb::Message::decode(Bytes::copy_from_slice(part)) else { continue };
        harness.driver.peer_events.push(PeerEvent::Messages(vec![message]));
        // An error is legitimate here: peers can commit any entry, and one that cannot be applied stops the member.
        if (0..TURNS).try_for_each(|_| harness.turn()).is_err() {
            return;
        }
    }
}

struct Harness {
    server: Server,
    driver: InlineDriver,
}

impl Harness {
    fn new(log: NodeLog) -> Harness {
        Harness::open(log).expect("a new member opens")
    }

    fn open(log: NodeLog) -> Result<Harness, Fault> {
        let options = bolt::Options { no_sync: true, ..bolt::Options::default() };
        let committer = Committer::open(Arc::new(SimDisk::new()), Path::new("db"), options)?;
        let state = State::open(committer.reader(), state::Options::default())?;
        let mut config = Config::for_tests(MemberId(1), 1);
        // With small limits, even a short input triggers snapshots and the code for entries that touch many keys.
        config.member.snapshot_entries = 10;
        config.member.entry_keys_max = 2;
        config.member.catchup_entries = 5;
        config.member.trim_entries = 5;
        Ok(Harness {
            server: Server::new(config, log, state, Time(1))?,
            driver: InlineDriver::new(committer, Time(1)),
        })
    }

    fn event(&mut self, event: Event) {
        self.driver.client_events.push(event);
    }

    fn send_request(&mut self, path: &str, body: Bytes) {
        let method = if path.starts_with("/leases") || path.contains("promote") { "POST" } else { "GET" };
        let method = method.to_owned();
        let path = path.to_owned();
        let query = String::new();
        let request = HttpRequest { method, path, query, headers: Vec::new(), body };
        self.driver.peer_events.push(PeerEvent::Request { id: RequestId(1), request });
    }

    fn turn(&mut self) -> Result<(), Fault> {
        self.server.turn(&mut self.driver)?;
        self.driver.now += TURN_MS;
        self.driver.run_jobs().map(drop)
    }
}
