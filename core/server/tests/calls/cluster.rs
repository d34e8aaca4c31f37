//! Three members on simulated disks, on one thread. Time passes only while a test waits for a response.

use api::auth::secret::SecretJob;
use bytes::Bytes;
use call::{
    CallId, Event, HttpRequest, Metadata, ResponsePart,
    peer::{ReceivedResponse, RequestId},
};
use data_dir::{DataDir, Layout};
use disk::{Disk, sim::SimDisk};
use member::restart::{self, Bootstrap, InitialMember, NewCluster};
use proto::{Message, etcdserverpb::LeaseKeepAliveRequest, raftpb};
use server::{Config, Exit, Output, PeerEvent, Server, inline::InlineDriver};
use std::{collections::HashMap, sync::Arc};
use units::Time;

pub const LEADER: usize = 0;
pub const FOLLOWER: usize = 1;
const NAMES: [&str; 3] = ["a", "b", "c"];
pub const HEARTBEAT_MS: u64 = 100;
/// The number of turns that `Cluster::run` gives each member. It is enough for any exchange that needs no timer.
const TURNS: usize = 20;

pub struct Process {
    pub server: Server,
    pub driver: InlineDriver,
    pub exit: Option<Exit>,
}

impl Process {
    pub fn start(name: &str) -> Process {
        Process::start_with(name, |_| {})
    }

    fn start_with(name: &str, configure: fn(&mut Config)) -> Process {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let layout = Layout {
            wal_dir: "d/member/wal".into(),
            snap_dir: "d/member/snap".into(),
            segment_bytes: 16 << 10,
        };
        let initial = |name: &str| InitialMember {
            name: name.into(),
            peer_urls: vec![format!("http://{name}.example:2380")],
        };
        let members = NAMES.map(initial).into();
        let new = Some(Bootstrap::NewCluster(NewCluster { token: "t".into(), name: name.into(), members }));
        let opened = restart::open(
            &DataDir::new(&disk, &layout),
            bolt::Options::default(),
            state::Options::default(),
            new,
        )
        .unwrap();
        let mut config = Config::for_tests(opened.member_id, opened.cluster_id);
        configure(&mut config);
        let server = Server::new(config, opened.log, opened.state, Time(1)).unwrap();
        Process { server, driver: InlineDriver::new(opened.committer, Time(1)), exit: None }
    }
}

#[derive(Default)]
pub struct Cluster {
    pub processes: Vec<Process>,
    /// Raft messages to [`FOLLOWER`] are lost. Its HTTP requests still reach the leader.
    pub follower_is_cut_off: bool,
    /// Raft messages to [`LEADER`] are lost.
    pub leader_is_cut_off: bool,
    /// If true, requests to the peer port of [`LEADER`] get no response.
    pub leader_ignores_requests: bool,
    /// If true, forwarded renewals lose the fields that Go etcd neither sends nor reads.
    pub renews_like_go: bool,
    /// If present, responses on the peer port wait here, with their receivers.
    pub held_responses: Option<Vec<(usize, PeerEvent)>>,
    /// The messages that each call has received.
    pub messages: HashMap<CallId, Vec<Vec<u8>>>,
    /// The data of the entry that was replicated last.
    pub last_entry: Vec<u8>,
    /// The time that passes before each turn.
    pub turn_ms: u64,
    /// The password and token jobs of all members. The test runs them.
    pub secret_jobs: Vec<SecretJob>,
    /// The number of calls started so far.
    calls: u32,
    /// The sender and token of each HTTP request between members, by request ID.
    peer_requests: Vec<(usize, u64)>,
    responses: HashMap<CallId, Result<Bytes, String>>,
}

impl Cluster {
    pub fn start() -> Cluster {
        Cluster::start_with(|_| {})
    }

    pub fn start_with(configure: fn(&mut Config)) -> Cluster {
        let processes = NAMES.map(|name| Process::start_with(name, configure)).into();
        let mut cluster = Cluster { processes, ..Cluster::default() };
        cluster.run();
        cluster.processes[LEADER].server.member_mut().campaign_once_applied();
        cluster.run();
        cluster
    }

    /// Calls the leader as user `root`, and panics if the call fails.
    pub fn write(&mut self, method: &str, request: &impl Message) {
        let call = self.send(LEADER, "root", method, request.encode_to_vec());
        self.response::<()>(call).unwrap();
    }

    /// Starts a call with the client certificate of `user`.
    pub fn send(&mut self, to: usize, user: &str, name: &str, body: Vec<u8>) -> CallId {
        self.send_with(to, Metadata { common_name: Some(user.into()), ..Metadata::default() }, name, body)
    }

    pub fn send_with(&mut self, to: usize, metadata: Metadata, name: &str, body: Vec<u8>) -> CallId {
        self.calls += 1;
        let id = CallId { connection: 1, stream: self.calls };
        let body = body.into();
        let methods = api::table();
        let method = methods.iter().position(|method| method.path.ends_with(&format!("/{name}"))).unwrap();
        let events = match methods[method].client_stream {
            true => vec![Event::Open { id, method, metadata }, Event::Message { id, body }],
            false => vec![Event::Call { id, method, metadata, body }],
        };
        self.processes[to].driver.client_events.extend(events);
        self.run();
        id
    }

    /// Waits for the first message of a call, or the text of its error.
    pub fn response<M: Message + Default>(&mut self, call: CallId) -> Result<M, String> {
        for _ in 0..100 {
            if let Some(response) = self.responses.remove(&call) {
                return response.map(|body| M::decode(body).unwrap());
            }
            for process in &mut self.processes {
                process.driver.now += HEARTBEAT_MS;
            }
            self.run();
        }
        panic!("no response");
    }

    pub fn run(&mut self) {
        for index in (0..TURNS).flat_map(|_| 0..NAMES.len()) {
            let Process { server, driver, exit: exit @ None } = &mut self.processes[index] else { continue };
            driver.now += self.turn_ms;
            *exit = server.turn(driver).unwrap();
            driver.responses.drain(|id, word, body| {
                let message = (!matches!(word, ResponsePart::Fail(_))).then(|| body.to_vec());
                self.messages.entry(id).or_default().extend(message);
                self.responses.entry(id).or_insert(match word {
                    ResponsePart::Fail(status) => Err(status.message),
                    _ => Ok(Bytes::copy_from_slice(body)),
                });
            });
            for output in driver.run_jobs().unwrap() {
                self.transmit(index, output);
            }
        }
    }

    fn transmit(&mut self, from: usize, output: Output) {
        let (to, event) = match output {
            Output::Messages(messages) => {
                return messages.into_iter().for_each(|message| self.transmit_raft(message));
            }
            Output::Request(request) => {
                let to =
                    NAMES.iter().position(|name| request.urls[0].contains(&format!("//{name}."))).unwrap();
                if self.leader_ignores_requests && to == LEADER {
                    return;
                }
                let id = RequestId(self.peer_requests.len() as u64);
                self.peer_requests.push((from, request.token));
                let method = request.method.into();
                let path = request.path;
                let mut body = request.body;
                if self.renews_like_go && path == "/leases" {
                    body = LeaseKeepAliveRequest::decode(body).unwrap().encode_to_vec().into();
                }
                let headers =
                    request.headers.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
                let request = HttpRequest { method, path, query: String::new(), headers, body };
                (to, PeerEvent::Request { id, request })
            }
            Output::Response(RequestId(id), response) => {
                let (to, token) = self.peer_requests[id as usize];
                let answer =
                    ReceivedResponse { status: response.status, headers: Vec::new(), body: response.body };
                let event = PeerEvent::Response { token, result: Ok(answer) };
                match &mut self.held_responses {
                    Some(held) => return held.push((to, event)),
                    None => (to, event),
                }
            }
            Output::Secret(job) => return self.secret_jobs.push(job),
            _ => return,
        };
        self.processes[to].driver.peer_events.push(event);
    }

    fn transmit_raft(&mut self, message: raftpb::Message) {
        if let Some(entry) = message.entries.last() {
            self.last_entry = entry.data().to_vec();
        }
        let is_receiver =
            |process: &Process| process.server.member().settings().member_id == message.receiver();
        let to = self.processes.iter().position(is_receiver).unwrap();
        if !(self.follower_is_cut_off && to == FOLLOWER || self.leader_is_cut_off && to == LEADER) {
            self.processes[to].driver.peer_events.push(PeerEvent::Messages(vec![message]));
        }
    }
}
