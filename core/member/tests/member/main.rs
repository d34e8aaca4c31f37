//! Tests of a whole member, with a simulated disk and clock and all stages on one thread.

use backend::Committer;
use data_dir::{DataDir, Layout};
use disk::{
    Disk, OpenMode,
    sim::{Crash, SimDisk},
};
use member::{
    InstallJob, Member, Notice, Outputs, Settings, SnapshotJob,
    auto_compaction::{AutoCompaction, Policy},
    consensus::Consensus,
    log_writer::{LogJob, LogWriter},
    proposal::Payload,
    raft::{Node, NodeConfig, Role},
    reader,
    request_id::RequestIds,
    restart::{Bootstrap, InitialMember, NewCluster, install, open},
};
use mvcc::{
    KeyRange, RangeEnd,
    watch::{Create, Delivery, Filters},
};
use proto::{Message, etcdserverpb as pb, raftpb};
use state::{Reject, Reply};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use units::{Index, MemberId, Term, Time};

mod cluster;
mod compaction;
mod damage;
mod image;
mod limits;
mod repeats;
mod restart;
mod settings;

/// A test fails if it has not finished after this many turns.
const TURNS_MAX: usize = 10_000;

/// The size of a log segment. It is small so that a test's log has several segments.
const SEGMENT_BYTES: u64 = 16 << 10;

/// Enough turns to apply the log and win an election without advancing the clock.
const QUIET_TURNS: usize = 10;

/// The retention of automatic compaction: a month, so that only a test that advances the clock that far compacts.
const RETENTION_MS: u64 = 30 * 24 * 3_600_000;

/// A fatal error.
type Fault = Box<dyn std::error::Error>;

struct World {
    disk: Arc<dyn Disk>,
    member: Member,
    writer: LogWriter,
    committer: Committer,
    now: Time,
    replies: Vec<(u64, Result<Reply, Reject>)>,
    deliveries: Vec<Delivery>,
    notices: Vec<Notice>,
    /// Tokens of the reads that may be served.
    readable: Vec<u64>,
    /// Tokens of the reads that a leader change aborted.
    cut_off: Vec<u64>,
    /// Outgoing raft messages.
    messages: Vec<raftpb::Message>,
    snapshots: Vec<SnapshotJob>,
    installs: Vec<InstallJob>,
    asks_versions: bool,
    /// True if the test applies long entries itself.
    defers_long_entries: bool,
    /// If set, the jobs for reader threads collect here, and the test runs them.
    held_reads: Option<Vec<reader::ReadJob>>,
    /// The greatest number of entries one turn proposed.
    entries_per_turn_max: usize,
    /// The index of the snapshot from which the member started; 0 without a snapshot.
    snapshot_index: Index,
}

fn layout() -> Layout {
    Layout {
        wal_dir: PathBuf::from("d/member/wal"),
        snap_dir: PathBuf::from("d/member/snap"),
        segment_bytes: SEGMENT_BYTES,
    }
}

fn default_settings(member_id: MemberId, cluster_id: u64, name: &str) -> Settings {
    Settings {
        member_id,
        cluster_id,
        name: name.into(),
        client_urls: vec![format!("http://{name}.example:2379")],
        election_ms: 1000,
        request_timeout_ms: 7000,
        snapshot_entries: 50,
        catchup_entries: 20,
        trim_entries: 1000,
        log_bytes_max: 64 << 20,
        queued_bytes_max: 64 << 20,
        sends_from_wal: false,
        keeps_wal_for_absent: true,
        batch_bytes_max: 16 << 20,
        quota_bytes: None,
        request_bytes_max: 1 << 20,
        compaction_pause_ms: 10,
        is_compaction_pause_given: false,
        batch_interval_ms: 100,
        batch_changes_max: backend::BATCH_CHANGES_MAX,
        downgrade_check_ms: Some(5000),
        entry_keys_max: usize::MAX,
        revokes_go_first: false,
        release: state::version::SERVER,
        lease_timing: state::lease::Timing::default(),
        free_bytes_min: Some(u64::MAX),
    }
}

impl World {
    fn start(disk: Arc<dyn Disk>, now: Time) -> World {
        let mut world = World::new(disk, now);
        world.until(|w| w.notices.contains(&Notice::Published));
        world
    }

    /// Opens a member without running a turn.
    fn new(disk: Arc<dyn Disk>, now: Time) -> World {
        World::open(disk, now).unwrap()
    }

    fn open(disk: Arc<dyn Disk>, now: Time) -> Result<World, Fault> {
        World::open_with(disk, now, bolt::Options::default(), |_| {})
    }

    fn open_with(
        disk: Arc<dyn Disk>,
        now: Time,
        options: bolt::Options,
        change: impl FnOnce(&mut Settings),
    ) -> Result<World, Fault> {
        World::open_among(&["a"], 0, disk, now, options, change)
    }

    /// Opens the member `names[place]` of a cluster.
    fn open_among(
        names: &[&str],
        place: usize,
        disk: Arc<dyn Disk>,
        now: Time,
        options: bolt::Options,
        change: impl FnOnce(&mut Settings),
    ) -> Result<World, Fault> {
        let layout = layout();
        let initial = |name: &&str| InitialMember {
            name: (*name).into(),
            peer_urls: vec![format!("http://{name}.example:2380")],
        };
        let members = names.iter().map(initial).collect();
        let new =
            Some(Bootstrap::NewCluster(NewCluster { token: "t".into(), name: names[place].into(), members }));
        let opened = open(&DataDir::new(&disk, &layout), options, state::Options::default(), new)?;
        // Use distinct odd seeds, because the generator sets the lowest bit. Equal seeds would give equal election
        // timeouts, which split every vote.
        let seed = 2 * place as u64 + 1;
        let config = NodeConfig { id: opened.member_id, election_ticks: 10, pre_vote: true, seed };
        let index = opened.log.index;
        let consensus =
            Consensus::new(Node::new(&config, opened.log)?, RequestIds::new(opened.member_id, now.0));
        let mut settings = default_settings(opened.member_id, opened.cluster_id, names[place]);
        change(&mut settings);
        Ok(World {
            member: Member::new(
                settings,
                consensus,
                opened.state,
                Some(AutoCompaction::new(Policy::Periodic { retention_ms: RETENTION_MS }, now)),
                index,
                now.0,
            ),
            writer: LogWriter::new(disk.clone(), opened.wal, layout.snap_dir),
            committer: opened.committer,
            disk,
            now,
            replies: Vec::new(),
            deliveries: Vec::new(),
            notices: Vec::new(),
            readable: Vec::new(),
            cut_off: Vec::new(),
            messages: Vec::new(),
            snapshots: Vec::new(),
            installs: Vec::new(),
            defers_long_entries: false,
            held_reads: None,
            asks_versions: false,
            entries_per_turn_max: 0,
            snapshot_index: index,
        })
    }

    /// Advances by one heartbeat and runs a turn. Disk jobs complete immediately.
    fn turn(&mut self) {
        self.now += 100;
        self.member.tick();
        self.quiet_turn().unwrap();
    }

    /// Lets time pass without a stall, and without a turn.
    fn idle(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            self.now += 100;
            self.member.set_time(self.now);
        }
    }

    /// A turn in which no time has passed.
    fn quiet_turn(&mut self) -> Result<(), Fault> {
        self.member.set_time(self.now);
        let mut out = Outputs::default();
        self.member_turn(&mut out)?;
        for round in 0.. {
            assert!(round < TURNS_MAX, "the member finds no rest");
            if let Some(held) = &mut self.held_reads {
                held.append(&mut out.reads);
            }
            let log = std::mem::take(&mut out.log);
            let commit = std::mem::take(&mut out.commit);
            let reads = std::mem::take(&mut out.reads);
            if log.is_empty() && commit.is_empty() && reads.is_empty() {
                break;
            }
            let entries = log.iter().map(|job| match job {
                member::log_writer::LogJob::Persist(persist) => persist.entries.len(),
                _ => 0,
            });
            self.entries_per_turn_max = self.entries_per_turn_max.max(entries.sum());
            if !log.is_empty() {
                for done in self.writer.handle(log)? {
                    self.member.log_done(done, &mut out);
                }
            }
            for batch in commit {
                let read_tx = self.committer.commit(&batch)?;
                self.member.committed(read_tx, &mut out);
            }
            for job in reads {
                self.member.read_done(reader::run(job)?, &mut out)?;
            }
            self.member_turn(&mut out)?;
        }
        self.replies.append(&mut out.replies);
        self.deliveries.append(&mut self.member.hub_mut().take());
        self.notices.append(&mut out.notices);
        self.readable.append(&mut out.readable);
        self.cut_off.append(&mut out.cut_off);
        self.messages.append(&mut out.messages);
        self.snapshots.append(&mut out.snapshots);
        self.installs.append(&mut out.installs);
        self.asks_versions |= out.ask_versions;
        Ok(())
    }

    fn member_turn(&mut self, out: &mut Outputs) -> Result<(), Fault> {
        self.member.turn(self.now, out)?;
        if !self.defers_long_entries
            && let Some((entry, _)) = self.member.take_long_entry()
        {
            let applied = entry.apply()?;
            self.member.long_entry_applied(applied, out);
        }
        Ok(())
    }

    fn until(&mut self, done: impl Fn(&World) -> bool) {
        for _ in 0..TURNS_MAX {
            if done(self) {
                return;
            }
            self.turn();
        }
        panic!("not through after {TURNS_MAX} turns");
    }

    fn call(&mut self, payload: Payload<'_>) -> Result<Reply, Reject> {
        let id = self.member.propose(payload).unwrap();
        self.until(|w| w.replies.iter().any(|(done, _)| *done == id));
        let at = self.replies.iter().position(|(done, _)| *done == id).unwrap();
        self.replies.swap_remove(at).1
    }

    fn put(&mut self, key: &str, lease: i64) {
        let key = bytes::Bytes::copy_from_slice(key.as_bytes());
        let request = pb::PutRequest { key, value: "v".into(), lease, ..Default::default() };
        self.call(Payload::Put(&request.encode_to_vec())).unwrap();
    }
}

fn from_the_first(start_revision: i64) -> Create {
    Create {
        range: KeyRange { key: "\0".into(), end: RangeEnd::Open },
        start_revision,
        watch_id: 0,
        prev_kv: true,
        fragment: false,
        progress_notify: false,
        filters: Filters::default(),
    }
}

/// Counts the delivered events. A delivery from history may have several.
fn events(world: &World) -> usize {
    let count = |delivery: &Delivery| match delivery {
        Delivery::Events { events: mvcc::watch::Events::Loaded(events), .. } => events.len(),
        _ => 0,
    };
    world.deliveries.iter().map(count).sum()
}

/// A history read must include the store's current revision. Otherwise the watcher would never catch up.
#[test]
fn a_watcher_from_the_past_sees_the_last_revision_and_then_what_comes() {
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    for n in 0..5 {
        world.put(&format!("k{n}"), 0);
    }
    let revision = world.member.state().revision();
    world.member.hub_mut().open(1);
    world.member.hub_mut().create(1, from_the_first(1), revision).unwrap();
    world.until(|w| events(w) >= 5);
    assert_eq!((events(&world), world.member.hub().slow_count()), (5, 0));
    world.put("later", 0);
    world.until(|w| events(w) >= 6);
    assert_eq!(events(&world), 6);
}

/// Expired leases are revoked by proposals, a bounded number at a time, each once.
#[test]
fn expired_leases_all_go_in_batches() {
    const LEASES: i64 = 1500;
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    for id in 1..=LEASES {
        world.call(Payload::LeaseGrant(&pb::LeaseGrantRequest { id, ttl: 600 })).unwrap();
        world.put(&format!("k{id:04}"), id);
    }
    let before = world.member.state().revision();
    world.entries_per_turn_max = 0;
    // Expire all leases at once.
    world.idle(700_000);
    world.until(|w| w.member.state().leases().is_empty());
    assert_eq!(world.member.state().revision(), before + LEASES, "every revoke deleted its key, once");
    assert!(world.entries_per_turn_max <= 1024, "{} revokes at once", world.entries_per_turn_max);
}

/// Applying pauses while a reader thread loads an entry's rows, then resumes in order.
#[test]
fn an_entry_waits_for_the_rows_that_decide_it() {
    let no_cache = bolt::Options { cache_bytes: 0, ..bolt::Options::default() };
    let mut world = World::open_with(Arc::new(SimDisk::new()), Time::ZERO, no_cache, |_| {}).unwrap();
    world.until(|w| w.notices.contains(&Notice::Published));
    // Fill several pages, because an open database always keeps one page in memory.
    let value = vec![0; 5000].into();
    let filler = pb::PutRequest { key: "filler".into(), value, ..Default::default() };
    for _ in 0..8 {
        world.call(Payload::Put(&filler.encode_to_vec())).unwrap();
    }
    world.put("k", 0);
    world.until(|w| w.member.state().buffer().first_uncommitted().is_none());
    let keeps = pb::PutRequest { key: "k".into(), ignore_value: true, ..Default::default() };
    let plain = pb::PutRequest { key: "l".into(), ..Default::default() };
    let ids = [&keeps, &plain].map(|put| world.member.propose(Payload::Put(&put.encode_to_vec())).unwrap());

    let mut out = Outputs::default();
    let before = world.member.applied_index();
    let turns = |world: &mut World, out: &mut Outputs| {
        for _ in 0..QUIET_TURNS {
            world.member.turn(world.now, out).unwrap();
            for done in world.writer.handle(std::mem::take(&mut out.log)).unwrap() {
                world.member.log_done(done, out);
            }
        }
    };
    turns(&mut world, &mut out);
    assert_eq!((world.member.applied_index(), out.replies.len(), out.reads.len()), (before, 0, 1));
    world.member.read_done(reader::run(out.reads.remove(0)).unwrap(), &mut out).unwrap();
    turns(&mut world, &mut out);
    assert_eq!(out.replies.iter().map(|(id, _)| *id).collect::<Vec<_>>(), ids);
    assert!(out.reads.is_empty());
}

/// Acknowledged writes survive a power loss, with or without a snapshot.
#[test]
fn answered_writes_survive_lost_power() {
    // The member takes a snapshot every 50 entries, and its startup writes a few entries before the first put.
    for (puts, snapshot) in [(0, false), (7, false), (40, false), (60, true), (130, true)] {
        let disk = SimDisk::new();
        let mut world = World::start(Arc::new(disk.clone()), Time::ZERO);
        for n in 0..puts {
            world.put(&format!("k{n}"), 0);
        }
        let revision = world.member.state().revision();
        let now = world.now;
        assert_eq!(world.notices.iter().any(|n| matches!(n, Notice::SnapshotSaved { .. })), snapshot);
        drop(world);
        disk.crash(Crash::DropUnsynced);
        let world = World::start(Arc::new(disk), now);
        assert_eq!(world.member.state().revision(), revision, "after {puts} puts");
        assert!(world.member.state().read_tx().check().unwrap().is_empty());
        assert!(world.disk.exists(&PathBuf::from("d/member/snap/db")).unwrap());
    }
}

/// Returns the bytes of the backend file as of the last commit.
fn image(world: &World) -> Vec<u8> {
    let mut image = world.committer.reader().image();
    let mut bytes = Vec::new();
    while image.remaining() > 0 {
        bytes.extend_from_slice(&image.read(1 << 20).unwrap());
    }
    bytes
}

fn check(disk: &Arc<dyn Disk>, path: &Path, index: Index) -> Result<(), member::restart::Error> {
    let metadata = raftpb::SnapshotMetadata {
        conf_state: Some(raftpb::ConfState::simple(vec![MemberId(1)], vec![])),
        index: Some(index.0),
        term: Some(1),
    };
    let message = raftpb::Message {
        r#type: Some(raftpb::MessageType::MsgSnap as i32),
        term: Some(9),
        snapshot: Some(raftpb::Snapshot { data: None, metadata: Some(metadata) }.into()),
        ..Default::default()
    };
    let options = bolt::Options { cache_bytes: 1 << 20, ..Default::default() };
    member::restart::check_received(disk, path, options, &state::Options::default(), &message).map(drop)
}

/// A received database is untrusted, so it is validated before installation.
#[test]
fn damaged_databases_are_found_out() {
    const STEP: usize = 509;
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    (0..20).for_each(|n| world.put(&format!("k{n}"), 0));
    let mut out = Outputs::default();
    world.member.force_commit(&mut out);
    for batch in &out.commit {
        world.committer.commit(batch).unwrap();
    }
    let bytes = image(&world);
    let index = world.member.state().consistent_index();
    let open = |bytes: &[u8]| {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        disk.open(Path::new("db"), OpenMode::Create).unwrap().write_at(bytes, 0).unwrap();
        check(&disk, Path::new("db"), index)
    };
    open(&bytes).unwrap();
    assert!(open(b"").is_err() && open(b"no database").is_err() && open(&bytes[..bytes.len() / 2]).is_err());
    for at in (0..bytes.len()).step_by(STEP) {
        for byte in [bytes[at] ^ 1, !bytes[at]] {
            let mut damaged = bytes.clone();
            damaged[at] = byte;
            // Damage to a free page or to one meta page is harmless, but no damage may cause a panic.
            let _ = open(&damaged);
        }
    }
    for key in ["k0", "k19"].map(str::as_bytes) {
        let mut damaged = bytes.clone();
        let copies = bytes.windows(key.len()).enumerate().filter(|(_, window)| *window == key);
        copies.for_each(|(at, _)| damaged[at] = b'j');
        assert!(open(&damaged).unwrap_err().to_string().contains("checksum mismatch"));
    }
}

/// An entry that cannot be applied must not reach the log, where it would stop the member at every start.
#[test]
fn forwarded_proposals_that_cannot_be_applied_are_refused() {
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    let before = world.member.consensus().node().last_index();
    let forward = |kind: raftpb::EntryType, data: &'static [u8]| raftpb::Message {
        r#type: Some(raftpb::MessageType::MsgProp as i32),
        from: Some(9),
        to: Some(world.member.settings().member_id.0),
        entries: vec![raftpb::Entry::new(kind, Term::ZERO, Index::ZERO, data.into())],
        ..Default::default()
    };
    let messages = [
        forward(raftpb::EntryType::EntryNormal, b"\xff\xff"),
        // An empty change, which adds member 0.
        forward(raftpb::EntryType::EntryConfChange, b""),
    ];
    for message in &messages {
        let refused = world.member.step(message);
        world.turn();
        assert!(refused.is_err());
    }
    assert_eq!(world.member.consensus().node().last_index(), before);
}

/// A restarted sender's database may be newer than the index in its snapshot message, which is accepted. A database
/// older than that index is refused.
#[test]
fn a_received_database_may_be_ahead_of_its_snapshot() {
    for (ahead, accepted) in [(0, true), (1, true), (-1, false)] {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let mut world = World::start(disk.clone(), Time::ZERO);
        world.put("k", 0);
        let mut out = Outputs::default();
        world.member.force_commit(&mut out);
        for batch in &out.commit {
            world.committer.commit(batch).unwrap();
        }
        let index = world.member.state().consistent_index().0.checked_add_signed(-ahead).unwrap();
        let layout = layout();
        let path = layout.snap_dir.join(format!("{index:016x}.snap.db"));
        disk.open(&path, OpenMode::Create).unwrap().write_at(&image(&world), 0).unwrap();
        assert_eq!(check(&disk, &path, Index(index)).is_ok(), accepted, "{ahead}");
        let job = InstallJob {
            index: Index(index),
            options: state::Options::default(),
            replaces_damaged: false,
            checked: None,
        };
        let World { committer, member, .. } = world;
        match install(&disk, &layout, committer, bolt::Options::default(), job) {
            Ok((_, state)) => {
                assert!(accepted, "{ahead}");
                assert_eq!(state.revision(), member.state().revision());
            }
            Err(error) => assert!(!accepted && error.to_string().contains("does not match"), "{error}"),
        }
    }
}

/// A received snapshot cancels a pending local one, so that markers are logged in index order.
#[test]
fn an_own_snapshot_is_not_logged_after_a_received_one() {
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    let mut out = Outputs::default();
    let mut batches = Vec::new();
    for n in 0..TURNS_MAX {
        if out.notices.iter().any(|notice| matches!(notice, Notice::SnapshotTriggered { .. })) {
            break;
        }
        let put = pb::PutRequest { key: format!("k{n}").into(), ..Default::default() };
        world.member.propose(Payload::Put(&put.encode_to_vec())).unwrap();
        for _ in 0..3 {
            world.member.turn(world.now, &mut out).unwrap();
            for done in world.writer.handle(std::mem::take(&mut out.log)).unwrap() {
                world.member.log_done(done, &mut out);
            }
            batches.append(&mut out.commit);
        }
    }
    assert!(!batches.is_empty(), "its own snapshot waits for these");

    let own = world.member.settings().member_id;
    let metadata = raftpb::SnapshotMetadata {
        conf_state: Some(raftpb::ConfState::simple(vec![own], vec![])),
        index: Some((world.member.applied_index() + 100).0),
        term: Some(99),
    };
    let received = raftpb::Message {
        r#type: Some(raftpb::MessageType::MsgSnap as i32),
        to: Some(own.0),
        from: Some(7),
        term: Some(99),
        snapshot: Some(raftpb::Snapshot { data: None, metadata: Some(metadata) }.into()),
        ..Default::default()
    };
    world.member.step(&received).unwrap();
    world.member.turn(world.now, &mut out).unwrap();
    let is_received = |job: &LogJob| matches!(job, LogJob::Persist(job) if job.snapshot.is_some());
    assert!(out.log.iter().any(is_received));
    for batch in &batches {
        let read_tx = world.committer.commit(batch).unwrap();
        world.member.committed(read_tx, &mut out);
    }
    assert!(!out.log.iter().any(|job| matches!(job, LogJob::Snapshot(_))));
}

/// A sole voter leads without a tick, both at its first start and after a restart with entries to apply.
#[test]
fn a_member_alone_need_not_wait_for_an_election() {
    let disk = SimDisk::new();
    let mut world = World::start(Arc::new(disk.clone()), Time::ZERO);
    for n in 0..20 {
        world.put(&format!("k{n}"), 0);
    }
    let now = world.now;
    drop(world);
    for fresh in [true, false] {
        let disk = if fresh { SimDisk::new() } else { disk.clone() };
        let mut world = World::new(Arc::new(disk), now);
        world.member.campaign_once_applied();
        for _ in 0..QUIET_TURNS {
            world.quiet_turn().unwrap();
        }
        assert_eq!(world.member.consensus().status().role, Role::Leader, "fresh: {fresh}");
    }
}
