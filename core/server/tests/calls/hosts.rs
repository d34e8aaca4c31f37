//! Members at addresses, with faults that upkeep must find. The clock advances one heartbeat interval per step.

use api::auth::secret::{Secret, SecretJob, SecretResult};
use call::{
    CallId, Event, HttpRequest, HttpResponse, Metadata, ResponsePart,
    peer::{ReceivedResponse, Request, RequestError, RequestId},
};
use data_dir::{DataDir, Layout};
use disk::{Disk, sim::SimDisk};
use member::{
    Cause, Fault, Member,
    log_writer::LogDone,
    reader::ReadDone,
    restart::{self, Bootstrap, InitialMember, NewCluster},
};
use proto::{Message, etcdserverpb as pb, raftpb};
use server::{Config, Exit, JobResult, Output, PeerEvent, Server, inline::InlineDriver};
use std::sync::Arc;
use units::{MemberId, Time};

const HEARTBEAT_MS: u64 = 100;
/// Turns of each member in one step. They are enough for any exchange that needs no timer.
const TURNS: usize = 20;
/// A test fails if its condition does not hold after this many steps.
const STEPS_MAX: usize = 600;

pub fn url(address: &str) -> String {
    format!("http://{address}.example:2380")
}

pub fn layout() -> Layout {
    Layout { wal_dir: "d/member/wal".into(), snap_dir: "d/member/snap".into(), segment_bytes: 16 << 10 }
}

/// The cluster whose members have the letters of `names` as their names and addresses.
pub fn new_cluster(names: &str, name: char) -> NewCluster {
    let initial = |name: char| InitialMember { name: name.into(), peer_urls: vec![url(&name.to_string())] };
    NewCluster { token: "t".into(), name: name.into(), members: names.chars().map(initial).collect() }
}

/// Answers a request in place of a host, or returns `None` to let it through.
pub type Interceptor = fn(&Request, &Member) -> Option<HttpResponse>;

pub struct Host {
    /// Requests for this URL reach the host.
    pub url: String,
    /// If set, the host's own requests for this URL reach the host itself.
    pub own_name: Option<String>,
    pub server: Server,
    pub driver: InlineDriver,
    pub interceptor: Interceptor,
    /// The reason why the process has ended.
    pub end: Option<Result<Exit, Fault>>,
    pub accepts_clients: bool,
    /// True if authentication was off when the host began to accept clients.
    pub began_open: bool,
    pub messages_sent: usize,
    /// If set, no raft message reaches the host.
    pub is_deaf: bool,
    /// No raft message of this type reaches the host.
    pub lost_type: Option<raftpb::MessageType>,
    /// If set, the result of a hash arrives only in the next step.
    pub hashes_slowly: bool,
    /// The number of snapshots that the member has logged.
    pub disk_snapshots: usize,
    pub snapshots_sent: usize,
    /// If set, the host receives its index in place of each `?` that follows `value` in an entry.
    pub garbles_entries: bool,
    /// The number of peers that were compared and that differ, for each comparison of hashes.
    pub comparisons: Vec<(usize, usize)>,
    /// True if the last comparison found no majority.
    pub is_undecided: bool,
    pub space_notices: Vec<upkeep::SpaceNotice>,
    /// The texts with which clients' calls have failed.
    pub errors: Vec<String>,
}

impl Host {
    pub fn member(&self) -> &Member {
        self.server.member()
    }

    /// The cause of the fault that has ended the process.
    pub fn damage(&self) -> Option<Cause> {
        self.end.as_ref()?.as_ref().err().map(Fault::cause)
    }
}

#[derive(Default)]
pub struct Hosts {
    pub all: Vec<Host>,
    /// The sender and token of each HTTP request, by request ID.
    requests: Vec<(usize, u64)>,
    calls: u32,
    now: Time,
}

impl Hosts {
    /// Starts a new cluster, and waits until all members serve. The first one leads.
    pub fn found(names: &str, configure: impl Fn(&mut Config)) -> Hosts {
        let mut hosts = Hosts::default();
        for name in names.chars() {
            hosts.start(Arc::new(SimDisk::new()), new_cluster(names, name), &configure);
        }
        hosts.all[0].server.member_mut().campaign_once_applied();
        hosts.until(|all| all.iter().all(|host| host.accepts_clients));
        hosts
    }

    /// Starts a process, and returns its index. It is at the first URL that it advertises.
    pub fn start(
        &mut self,
        disk: Arc<dyn Disk>,
        cluster: NewCluster,
        configure: impl Fn(&mut Config),
    ) -> usize {
        let peer_urls = vec![url(&cluster.name)];
        self.boot(disk, peer_urls, Bootstrap::NewCluster(cluster), configure)
    }

    /// Starts a member that the first host's cluster has added.
    pub fn join(&mut self, address: &str, member_id: MemberId, configure: impl Fn(&mut Config)) -> usize {
        let bootstrap = Bootstrap::Join { member_id, cluster_id: self.all[0].member().settings().cluster_id };
        self.boot(Arc::new(SimDisk::new()), vec![url(address)], bootstrap, configure)
    }

    fn boot(
        &mut self,
        disk: Arc<dyn Disk>,
        peer_urls: Vec<String>,
        bootstrap: Bootstrap,
        configure: impl Fn(&mut Config),
    ) -> usize {
        let new = Some(bootstrap);
        let opened = restart::open(
            &DataDir::new(&disk, &layout()),
            bolt::Options::default(),
            state::Options::default(),
            new,
        )
        .unwrap();
        self.run(opened, peer_urls, configure)
    }

    /// Starts a process on files that are open already.
    pub fn run(
        &mut self,
        opened: restart::Opened,
        peer_urls: Vec<String>,
        configure: impl Fn(&mut Config),
    ) -> usize {
        let mut config = Config::for_tests(opened.member_id, opened.cluster_id);
        config.upkeep.process.number = self.all.len() as u64;
        config.upkeep.process.peer_urls = peer_urls;
        configure(&mut config);
        self.all.push(Host {
            url: config.upkeep.process.peer_urls[0].clone(),
            own_name: None,
            server: Server::new(config, opened.log, opened.state, self.now).unwrap(),
            driver: InlineDriver::new(opened.committer, self.now),
            interceptor: |_, _| None,
            end: None,
            accepts_clients: false,
            began_open: false,
            messages_sent: 0,
            is_deaf: false,
            lost_type: None,
            hashes_slowly: false,
            disk_snapshots: 0,
            snapshots_sent: 0,
            garbles_entries: false,
            comparisons: Vec::new(),
            is_undecided: false,
            space_notices: Vec::new(),
            errors: Vec::new(),
        });
        self.all.len() - 1
    }

    pub fn kill(&mut self, host: usize) {
        self.all[host].end = Some(Ok(Exit::ShutDown));
    }

    /// Writes a key through a host, and waits until that host has applied it.
    pub fn put(&mut self, host: usize, value: &str) {
        let revision = self.all[host].member().state().revision();
        self.call(
            host,
            "Put",
            &pb::PutRequest { key: "k".into(), value: value.to_owned().into(), ..Default::default() },
        );
        self.until(|all| all[host].member().state().revision() > revision);
    }

    pub fn call(&mut self, host: usize, name: &str, request: &impl Message) {
        self.calls += 1;
        let id = CallId { connection: 1, stream: self.calls };
        let body = request.encode_to_vec().into();
        let method =
            api::table().iter().position(|method| method.path.ends_with(&format!("/{name}"))).unwrap();
        self.all[host].driver.client_events.push(Event::Call {
            id,
            method,
            metadata: Metadata::default(),
            body,
        });
    }

    #[track_caller]
    pub fn until(&mut self, is_done: impl Fn(&[Host]) -> bool) {
        for _ in 0..STEPS_MAX {
            self.step();
            if is_done(&self.all) {
                return;
            }
        }
        panic!("the condition never held");
    }

    pub fn pass_seconds(&mut self, seconds: u64) {
        (0..seconds * 1000 / HEARTBEAT_MS).for_each(|_| self.step());
    }

    pub fn step(&mut self) {
        self.now += HEARTBEAT_MS;
        let count = self.all.len();
        let mut late = Vec::new();
        for index in (0..TURNS).flat_map(|_| 0..count) {
            let Host { server, driver, end: end @ None, disk_snapshots, errors, .. } = &mut self.all[index]
            else {
                continue;
            };
            let is_saved = |done: &LogDone| matches!(done, LogDone::SnapshotSaved { .. });
            let has_saved =
                |result: &&JobResult| matches!(result, JobResult::Logged(all) if all.iter().any(is_saved));
            *disk_snapshots += driver.job_results.iter().filter(has_saved).count();
            driver.now = self.now;
            *end = server.turn(driver).transpose();
            driver.responses.drain(|_, part, _| {
                if let ResponsePart::Fail(status) = part {
                    errors.push(status.message);
                }
            });
            driver.run_jobs().unwrap().into_iter().for_each(|output| self.execute(index, output));
            let Host { driver, hashes_slowly, .. } = &mut self.all[index];
            let is_late = |result: &JobResult| {
                *hashes_slowly && matches!(result, JobResult::Read(ReadDone::HashKv { .. }))
            };
            let at = driver.job_results.iter().position(is_late);
            late.extend(at.map(|at| (index, driver.job_results.remove(at))));
        }
        late.into_iter().for_each(|(index, result)| self.all[index].driver.job_results.extend(result));
    }

    fn execute(&mut self, from: usize, output: Output) {
        match output {
            Output::Messages(messages) => messages.into_iter().for_each(|message| self.send(from, message)),
            Output::Request(request) => self.request(from, request),
            Output::Response(id, response) => self.respond(id, Some(response)),
            Output::Snapshot(_) => self.all[from].snapshots_sent += 1,
            Output::AcceptClients => {
                let host = &mut self.all[from];
                host.accepts_clients = true;
                host.began_open = !host.member().state().auth().is_enabled();
            }
            Output::Secret(SecretJob { ticket, secret }) => self.all[from]
                .driver
                .job_results
                .push_back(JobResult::Secret { ticket, result: hash(secret) }),
            Output::Upkeep(upkeep::Event::Space(notice)) => self.all[from].space_notices.push(notice),
            Output::Upkeep(upkeep::Event::HashesCompared { compared, differing, is_undecided }) => {
                self.all[from].is_undecided = is_undecided;
                self.all[from].comparisons.push((compared, differing));
            }
            _ => {}
        }
    }

    /// Every process with the receiver's ID gets the message.
    fn send(&mut self, from: usize, message: raftpb::Message) {
        self.all[from].messages_sent += 1;
        let hears = |host: &Host| !host.is_deaf && host.lost_type != Some(message.r#type());
        let is_receiver =
            |host: &Host| hears(host) && host.member().settings().member_id == message.receiver();
        for (index, host) in self.all.iter_mut().enumerate().filter(|(_, host)| is_receiver(host)) {
            let mut message = message.clone();
            if host.garbles_entries {
                for entry in &mut message.entries {
                    let mut data = entry.data().to_vec();
                    if let Some(at) = data.windows(6).position(|window| window == b"value?") {
                        data[at + 5] = index as u8;
                        entry.data = Some(data.into());
                    }
                }
            }
            host.driver.peer_events.push(PeerEvent::Messages(vec![message]));
        }
    }

    fn request(&mut self, from: usize, request: Request) {
        let id = RequestId(self.requests.len() as u64);
        self.requests.push((from, request.token));
        let own = self.all[from].own_name.as_ref().filter(|name| **name == request.urls[0]).map(|_| from);
        let other = || self.all.iter().position(|host| host.end.is_none() && host.url == request.urls[0]);
        let Some(host) = own.or_else(other).map(|index| &mut self.all[index]) else {
            return self.respond(id, None);
        };
        if let Some(response) = (host.interceptor)(&request, host.server.member()) {
            return self.respond(id, Some(response));
        }
        let method = request.method.into();
        let path = request.path;
        let body = request.body;
        let request = HttpRequest { method, path, query: String::new(), headers: Vec::new(), body };
        host.driver.peer_events.push(PeerEvent::Request { id, request });
    }

    fn respond(&mut self, RequestId(id): RequestId, response: Option<HttpResponse>) {
        let (to, token) = self.requests[id as usize];
        let result = response.ok_or(RequestError::TimedOut).map(|HttpResponse { status, headers, body }| {
            let headers = headers.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
            ReceivedResponse { status, headers, body }
        });
        self.all[to].driver.peer_events.push(PeerEvent::Response { token, result });
    }
}

/// Stands in for bcrypt. A password's hash has three bytes for each of its own, so the tests' passwords differ in length.
fn hash(job: Secret) -> SecretResult {
    match job {
        Secret::Hash { password } => SecretResult::Hash("hash".repeat(password.len())),
        Secret::Compare { password, hash } if hash.len() == 3 * password.len() => {
            SecretResult::Match(String::new())
        }
        _ => SecretResult::Mismatch,
    }
}

/// Answers as Go etcd does where it differs, and as the transport does to a request for a stream that cannot be opened.
pub fn like_go(request: &Request, member: &Member) -> Option<HttpResponse> {
    match request.path.strip_prefix("/raft/stream/message/") {
        Some(from) if from == notation::hex(member.settings().member_id) => {
            Some(call::http::text_error(404, "error sender not found"))
        }
        Some(_) => Some(call::http::text_error(412, "to field mismatch")),
        None => request.path.starts_with("/quorate/").then(call::http::not_found),
    }
}
