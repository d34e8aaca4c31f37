//! One life of a member: the machine and its stages, moved along by events, as `bin/etcd/src/server.rs` moves them.
//!
//! It never touches another process: what leaves it is an [`Effect`]. Its clock runs at a speed of its own.

use crate::{
    draw::Draw,
    plant::Plant,
    rpc::{CallId, Said},
    schedule::{MS, Micros},
    stages::{CommitStage, Committed, Fault, LogStage, ReadStage},
};
use api::Api;
use bytes::Bytes;
use call::{
    Budget, HttpRequest, HttpResponse, Outbox, Word,
    peer::{self, Answer, RequestError, RequestId},
};
use disk::Disk;
use member::{
    Member, Notice, Outputs, Settings, SnapshotJob,
    consensus::Consensus,
    log_writer::LogWriter,
    raft::{Node, NodeConfig, Refused},
    reader::ReadDone,
    request_id::RequestIds,
    restart::{self, Beginning, Layout},
};
use proto::raftpb;
use state::Version;
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

pub const HEARTBEAT_MS: u64 = 100;
pub const ELECTION_TICKS: usize = 10;
/// As the server makes up for ticks after it was held up.
const TICKS_BEHIND_MAX: u64 = 1;
/// Election timeouts without a leader after which streams that want one are cut.
const LEADERLESS_MAX: u64 = 3;
const SEGMENT_BYTES: u64 = 32 * 1024;
/// So few that some entries look at more.
const ENTRY_KEYS_MAX: usize = 2;
const TXN_KEYS_MAX: usize = 3;
/// So little that files are rewritten by themselves, too.
const FREE_BYTES_MAX: u64 = 16 * 1024;
/// More than anything here takes.
const CLIENT_MEMORY_BYTES: usize = 1 << 30;
/// What the client of a stream may be behind: a few events.
pub const BACKLOG_BYTES_MAX: usize = 512;
const PURGE_EVERY_TICKS: u64 = 40;

/// Something that becomes due in a process.
#[derive(Debug)]
pub enum Due {
    Turn,
    Tick,
    /// The time the member asked to be woken at.
    Wake(Micros),
    Log,
    Commit,
    Read(u64),
    Segment,
    Versions(BTreeMap<u64, Option<Version>>),
    /// How a request to another member has ended.
    Answered {
        token: u64,
        result: Result<Answer, RequestError>,
    },
    /// The transport is through with a snapshot to this peer.
    SnapshotSent {
        peer: u64,
        delivered: bool,
    },
}

impl Due {
    /// For the trace.
    pub fn name(&self) -> &'static str {
        match self {
            Due::Turn => "turn",
            Due::Tick => "tick",
            Due::Wake(_) => "wake",
            Due::Log => "log",
            Due::Commit => "commit",
            Due::Read(_) => "read",
            Due::Segment => "segment",
            Due::Versions(_) => "versions",
            Due::Answered { .. } => "answered",
            Due::SnapshotSent { .. } => "snapshot sent",
        }
    }
}

/// What leaves a process.
#[derive(Debug)]
pub enum Effect {
    After(Micros, Due),
    Send(raftpb::Message),
    SendSnapshot(SnapshotJob),
    AskVersions,
    Say(CallId, Said),
    /// A request to another member, beside raft.
    Ask(peer::Request),
    Respond(RequestId, HttpResponse),
    Notice(Notice),
}

/// What a process may use while it handles an event.
#[derive(Debug)]
pub struct Cx<'a> {
    pub now: Micros,
    pub draw: &'a mut Draw,
    pub plant: &'a mut Plant,
    pub effects: Vec<Effect>,
}

impl Cx<'_> {
    fn after(&mut self, delay: Micros, due: Due) {
        self.effects.push(Effect::After(delay, due));
    }
}

/// The process's own clock.
#[derive(Clone, Copy, Debug)]
struct Clock {
    started: Micros,
    /// How much faster than the simulation's, in millionths.
    fast_ppm: i64,
    /// What it shows at the start.
    origin_ms: u64,
}

impl Clock {
    fn ms(&self, now: Micros) -> u64 {
        let real = (now - self.started) as i64;
        self.origin_ms + ((real + real * self.fast_ppm / 1_000_000) / 1000) as u64
    }

    /// When it shows this.
    fn when(&self, ms: u64) -> Micros {
        let shown = (ms.saturating_sub(self.origin_ms) * 1000) as i64;
        self.started + (shown - shown * self.fast_ppm / 1_000_000).max(0) as u64
    }
}

/// What a process is started with.
#[derive(Clone, Debug)]
pub struct Boot {
    pub name: String,
    pub beginning: Beginning,
    pub fast_ppm: i64,
    pub snapshot_entries: u64,
    pub catchup_entries: u64,
    pub trim_entries: u64,
    pub log_bytes_max: u64,
}

#[derive(Debug)]
pub struct Process {
    pub member: Member,
    api: Api,
    outbox: Outbox,
    log: LogStage,
    commit: CommitStage,
    read: ReadStage,
    out: Outputs,
    clock: Clock,
    next_tick_ms: u64,
    leaderless_since_ms: Option<u64>,
    ticks: u64,
    turn_due: bool,
    wake: Option<Micros>,
}

pub fn layout() -> Layout {
    Layout {
        wal_dir: PathBuf::from("d/member/wal"),
        snap_dir: PathBuf::from("d/member/snap"),
        segment_bytes: SEGMENT_BYTES,
    }
}

fn settings(boot: &Boot, member_id: u64, cluster_id: u64) -> Settings {
    let election_ms = HEARTBEAT_MS * ELECTION_TICKS as u64;
    Settings {
        member_id,
        cluster_id,
        name: boot.name.clone(),
        client_urls: vec![format!("http://{}:2379", boot.name)],
        election_ms,
        request_timeout_ms: 5000 + 2 * election_ms,
        snapshot_entries: boot.snapshot_entries,
        catchup_entries: boot.catchup_entries,
        trim_entries: boot.trim_entries,
        log_bytes_max: boot.log_bytes_max,
        quota_bytes: None,
        request_bytes_max: 1 << 20,
        compaction_pause_ms: 10,
        batch_interval_ms: 100,
        batch_changes_max: backend::BATCH_CHANGES_MAX,
        downgrade_check_ms: Some(5000),
        entry_keys_max: ENTRY_KEYS_MAX,
        revokes_go_first: false,
        release: release(),
        lease_timing: state::lease::Timing::default(),
        free_bytes_max: FREE_BYTES_MAX,
    }
}

/// As the server's, but small where a simulation's data are.
fn api_config(settings: &Settings) -> api::Config {
    api::Config {
        txn_ops_max: 128,
        request_bytes_max: 256,
        request_timeout_ms: settings.request_timeout_ms,
        heartbeat_ms: HEARTBEAT_MS,
        slow_read_ms: u64::MAX,
        slow_request_ms: u64::MAX,
        strict_reconfig_check: true,
        healthy_after_ms: 500,
        backlog_bytes_max: BACKLOG_BYTES_MAX,
        progress_interval_ms: 700,
        // Either way a lease lives as long as was promised.
        renews_at_once: settings.member_id.is_multiple_of(2),
        serves_while_defragmenting: true,
        quota_shown: 0,
        version: settings.release.to_string(),
        unix_origin_ms: 0,
        tokens: api::auth::tokens::Kind::None,
    }
}

/// What every member says it runs.
pub fn release() -> Version {
    Version::parse("3.7.0").expect("a version")
}

impl Process {
    /// Opens what is on the disk. `cx.now` becomes the process's start.
    pub fn start(disk: &Arc<dyn Disk>, boot: &Boot, cx: &mut Cx<'_>) -> Result<Process, restart::Error> {
        let layout = layout();
        let bolt = bolt::Options { cache_bytes: 1 << 20, piece_bytes: 4 << 10, ..bolt::Options::default() };
        let options = state::Options { txn_keys_max: TXN_KEYS_MAX, ..state::Options::default() };
        let mut opened = restart::open(disk, &layout, bolt.clone(), options, || Ok(boot.beginning.clone()))?;
        cx.plant.opened(&mut opened);
        let clock = Clock { started: cx.now, fast_ppm: boot.fast_ppm, origin_ms: cx.now / MS + 1 };
        let now_ms = clock.ms(cx.now);
        let config = NodeConfig {
            id: opened.member_id,
            election_ticks: ELECTION_TICKS,
            pre_vote: true,
            seed: cx.draw.number(),
        };
        let snapshot_index = opened.log.index;
        let consensus =
            Consensus::new(Node::new(&config, opened.log)?, RequestIds::new(opened.member_id, now_ms));
        let settings = settings(boot, opened.member_id, opened.cluster_id);
        let api = Api::new(api_config(&settings), Budget::new(CLIENT_MEMORY_BYTES), cx.draw.number());
        let member = Member::new(settings, consensus, opened.state, None, snapshot_index, now_ms);
        let writer = LogWriter::new(disk.clone(), opened.wal, layout.snap_dir.clone());
        let mut process = Process {
            member,
            api,
            outbox: Outbox::new(1),
            log: LogStage::new(disk.clone(), writer, layout.segment_bytes),
            commit: CommitStage::new(disk.clone(), layout, bolt, opened.committer),
            read: ReadStage::default(),
            out: Outputs::default(),
            clock,
            next_tick_ms: now_ms + HEARTBEAT_MS,
            leaderless_since_ms: None,
            ticks: 0,
            turn_due: false,
            wake: None,
        };
        process.schedule_tick(cx);
        process.want_turn(cx);
        Ok(process)
    }

    /// Something has become due.
    pub fn due(&mut self, due: Due, cx: &mut Cx<'_>) -> Result<(), Fault> {
        let now_ms = self.clock.ms(cx.now);
        self.member.set_time(now_ms);
        match due {
            Due::Turn => {
                self.turn_due = false;
                return self.turn(cx);
            }
            Due::Wake(at) if self.wake == Some(at) => {
                self.wake = None;
                return self.turn(cx);
            }
            Due::Wake(_) => return Ok(()),
            Due::Tick => {
                self.tick(cx);
                if self.ticks.is_multiple_of(PURGE_EVERY_TICKS) {
                    self.commit.purge()?;
                }
            }
            Due::Log => {
                for done in self.log.end()? {
                    self.member.log_done(done, &mut self.out);
                }
                self.begin_stages(cx)?;
            }
            Due::Commit => {
                let done = self.commit.end()?;
                self.committed(done, now_ms);
                self.begin_stages(cx)?;
            }
            Due::Read(number) => match self.read.end(number)? {
                done @ (ReadDone::History { .. } | ReadDone::Compaction(_) | ReadDone::Rows) => {
                    self.member.read_done(done, &mut self.out).map_err(|e| format!("history: {e}"))?;
                }
                done => self.with_api(now_ms, |api, cx| api.read_done(done, cx)),
            },
            Due::Segment => self.log.prepared(),
            Due::Versions(others) => self.member.versions_known(others),
            Due::Answered { token, result } => {
                self.with_api(now_ms, |api, cx| api.answered(token, result, cx));
            }
            Due::SnapshotSent { peer, delivered } => self.member.snapshot_sent(peer, delivered),
        }
        self.want_turn(cx);
        Ok(())
    }

    fn committed(&mut self, done: Committed, now_ms: u64) {
        match done {
            Committed::Batch(root) => self.member.committed(root, &mut self.out),
            Committed::Defragmented(root) => {
                let outcome = root.map(|root| self.member.defragmented(root));
                self.with_api(now_ms, |api, cx| api.defragmented(&outcome, cx));
            }
            Committed::Piece => {}
            Committed::Installed(state) => {
                self.member.installed(*state, &mut self.out);
                self.with_api(now_ms, |api, cx| api.state_replaced(cx));
            }
        }
    }

    fn with_api<R>(&mut self, now_ms: u64, act: impl FnOnce(&mut Api, &mut api::Context<'_>) -> R) -> R {
        let (member, out, outbox) = (&mut self.member, &mut self.out, &mut self.outbox);
        act(&mut self.api, &mut api::Context { member, out, outbox, now_ms })
    }

    /// The log's disk takes this much longer for what it is given next.
    pub fn hang_log(&mut self, hang: Micros) {
        self.log.hang(hang);
    }

    /// A message from a peer.
    pub fn message(&mut self, message: &raftpb::Message, cx: &mut Cx<'_>) {
        let now_ms = self.clock.ms(cx.now);
        self.member.set_time(now_ms);
        self.api.connected_mut().active(message.from(), now_ms);
        match self.member.step(message) {
            // A leader that has not applied all yet may not know who asks: he asks again.
            Ok(()) | Err(Refused::Proposal { .. }) => {}
            Err(refused) => panic!("peers send what a member takes: {refused:?}"),
        }
        self.want_turn(cx);
    }

    /// There is no connection to a peer.
    pub fn unreachable(&mut self, peer: u64) {
        self.api.connected_mut().inactive(peer);
        self.member.report_unreachable(peer);
    }

    /// Something from a client.
    pub fn hear(&mut self, event: call::Event, cx: &mut Cx<'_>) {
        let now_ms = self.clock.ms(cx.now);
        self.member.set_time(now_ms);
        let http = self.with_api(now_ms, |api, cx| api.event(event, cx));
        assert!(http.is_none(), "clients speak gRPC");
        self.want_turn(cx);
    }

    /// Another member asks something beside raft.
    pub fn peer_request(&mut self, id: RequestId, request: &HttpRequest, cx: &mut Cx<'_>) {
        let now_ms = self.clock.ms(cx.now);
        self.member.set_time(now_ms);
        self.with_api(now_ms, |api, cx| api.peer_request(id, request, cx));
        self.want_turn(cx);
    }

    /// Something has changed.
    fn want_turn(&mut self, cx: &mut Cx<'_>) {
        if !std::mem::replace(&mut self.turn_due, true) {
            let delay = cx.draw.between(5, 200);
            cx.after(delay, Due::Turn);
        }
    }

    fn schedule_tick(&mut self, cx: &mut Cx<'_>) {
        let at = self.clock.when(self.next_tick_ms).max(cx.now + 1);
        cx.after(at - cx.now, Due::Tick);
    }

    fn tick(&mut self, cx: &mut Cx<'_>) {
        let now_ms = self.clock.ms(cx.now);
        let behind = now_ms.saturating_sub(self.next_tick_ms) / HEARTBEAT_MS;
        for _ in 0..=behind.min(TICKS_BEHIND_MAX) {
            self.member.tick();
        }
        self.next_tick_ms += (behind + 1) * HEARTBEAT_MS;
        self.with_api(now_ms, |api, cx| api.tick(cx));
        self.watch_leader(now_ms);
        self.ticks += 1;
        self.schedule_tick(cx);
    }

    fn watch_leader(&mut self, now_ms: u64) {
        if self.member.consensus().standing().leader != 0 {
            self.leaderless_since_ms = None;
            return;
        }
        let since_ms = *self.leaderless_since_ms.get_or_insert(now_ms);
        if now_ms - since_ms >= LEADERLESS_MAX * self.member.settings().election_ms {
            self.leaderless_since_ms = Some(now_ms);
            self.with_api(now_ms, |api, cx| api.no_leader(cx));
        }
    }

    fn turn(&mut self, cx: &mut Cx<'_>) -> Result<(), Fault> {
        let now_ms = self.clock.ms(cx.now);
        cx.plant.before_turn(&mut self.member, now_ms);
        self.member.turn(now_ms, &mut self.out).map_err(|e| format!("member: {e}"))?;
        if let Some((entry, mut meanwhile)) = self.member.broad_entry() {
            (0..cx.draw.between(0, 4)).for_each(|_| meanwhile.tick());
            meanwhile.turn(now_ms, &mut self.out);
            let applied = entry.apply().map_err(|e| format!("member: {e}"))?;
            meanwhile.turn(now_ms, &mut self.out);
            self.member.broad_applied(applied, &mut self.out);
        }
        self.dispatch(cx)?;
        self.with_api(now_ms, |api, cx| api.settle(cx));
        self.dispatch(cx)?;
        self.speak(cx);
        if let Some(fault) = self.api.take_fault() {
            return Err(format!("read: {fault}"));
        }
        if self.api.has_work() {
            self.want_turn(cx);
        }
        if let Some(wake_ms) = self.member.wake_ms() {
            let at = self.clock.when(wake_ms).max(cx.now + 50);
            if self.wake.is_none_or(|wake| at < wake || wake <= cx.now) {
                self.wake = Some(at);
                cx.after(at - cx.now, Due::Wake(at));
            }
        }
        Ok(())
    }

    /// Jobs to their stages, the rest out.
    fn dispatch(&mut self, cx: &mut Cx<'_>) -> Result<(), Fault> {
        for job in self.out.log.drain(..) {
            self.log.queue(cx.plant.log_job(job));
        }
        for batch in self.out.commit.drain(..) {
            self.commit.queue(cx.plant.batch(batch));
        }
        if std::mem::take(&mut self.out.defragment) | std::mem::take(&mut self.out.return_space) {
            self.commit.queue_defragment();
        }
        for job in self.out.installs.drain(..) {
            self.commit.queue_install(job);
        }
        for job in self.out.reads.drain(..) {
            let (number, takes) = self.read.begin(job, cx.draw);
            cx.after(takes, Due::Read(number));
        }
        self.begin_stages(cx)?;
        cx.effects.extend(self.out.messages.drain(..).map(Effect::Send));
        cx.effects.extend(self.out.snapshots.drain(..).map(Effect::SendSnapshot));
        cx.effects.extend(self.out.notices.drain(..).map(Effect::Notice));
        if std::mem::take(&mut self.out.ask_versions) {
            cx.effects.push(Effect::AskVersions);
        }
        Ok(())
    }

    /// What the API says to clients and to other members.
    fn speak(&mut self, cx: &mut Cx<'_>) {
        for batch in self.outbox.batches_mut() {
            batch.drain(|call, word, message| {
                let message = Bytes::copy_from_slice(message);
                let said = match word {
                    Word::Reply { .. } => Said::Reply(message),
                    Word::Message { .. } => Said::Message(message),
                    Word::Finish => Said::Finish,
                    Word::Fail(status) => Said::Fail(cx.plant.status(*status)),
                    http => unreachable!("nobody asked for {http:?}"),
                };
                cx.effects.push(Effect::Say(call, said));
            });
        }
        cx.effects.extend(self.outbox.requests.drain(..).map(Effect::Ask));
        cx.effects.extend(self.outbox.responses.drain(..).map(|(id, r)| Effect::Respond(id, r)));
    }

    fn begin_stages(&mut self, cx: &mut Cx<'_>) -> Result<(), Fault> {
        if let Some(takes) = self.log.begin(cx.draw)? {
            cx.after(takes, Due::Log);
        }
        if let Some(takes) = self.log.prepare(cx.draw) {
            cx.after(takes, Due::Segment);
        }
        if let Some(takes) = self.commit.begin(cx.draw)? {
            cx.after(takes, Due::Commit);
        }
        Ok(())
    }
}
