//! What the thread that owns the state spends on a put and on a linearizable get, sockets and system calls aside:
//! `serial PATH [KEYS PUTS GETS]`.
//!
//! Calls come in as from a front, a few hundred a turn, are logged (nothing is written), applied and answered. Puts of
//! 256-byte values to scattered keys, then gets of a tenth of them. What the commit thread does is not counted. Prints
//! nanoseconds of CPU an operation.

use api::{Api, Context};
use backend::Committer;
use bytes::{Bytes, BytesMut};
use call::{Budget, CallId, Event, Metadata, Outbox};
use disk::RealDisk;
use member::{
    Member, Outputs, Settings,
    consensus::Consensus,
    log_writer::{LogDone, LogJob},
    raft::{Node, NodeConfig, NodeLog},
    reader,
    request_id::RequestIds,
};
use nix::time::{ClockId, clock_gettime};
use proto::{
    Message,
    etcdserverpb::{PutRequest, RangeRequest},
    raftpb::ConfState,
};
use state::{State, Version};
use std::{env, error::Error, path::Path, sync::Arc, time::Duration};

const VALUE: [u8; 256] = [b'v'; 256];
/// Calls that come in together, and how many of them by one connection.
const CALLS_PER_TURN: usize = 250;
const CALLS_PER_READ: usize = 10;
const HEARTBEAT_MS: u64 = 100;

/// The one that the server has.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Nanoseconds this thread has run.
fn cpu_ns() -> Result<u64, Box<dyn Error>> {
    Ok(Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)?).as_nanos() as u64)
}

fn key(n: usize) -> Bytes {
    format!("{n:08}").into()
}

struct Owner {
    api: Api,
    member: Member,
    out: Outputs,
    outbox: Outbox,
    committer: Committer,
    now_ms: u64,
    spent_ns: u64,
    answered: usize,
}

impl Owner {
    fn open(path: &Path) -> Result<Owner, Box<dyn Error>> {
        let options = bolt::Options { no_sync: true, ..bolt::Options::default() };
        let committer = Committer::open(Arc::new(RealDisk), path, options)?;
        let state = State::open(committer.reader(), state::Options::default())?;
        let config = NodeConfig { id: 1, election_ticks: 10, pre_vote: true, seed: 1 };
        let log = NodeLog { conf_state: ConfState::simple(vec![1], vec![]), ..NodeLog::default() };
        let consensus = Consensus::new(Node::new(&config, log)?, RequestIds::new(1, 1));
        let settings = Settings {
            member_id: 1,
            cluster_id: 1,
            name: "serial".into(),
            client_urls: vec!["http://127.0.0.1:2379".into()],
            election_ms: 10 * HEARTBEAT_MS,
            request_timeout_ms: 7000,
            snapshot_entries: 10_000,
            catchup_entries: 5000,
            trim_entries: 10_000,
            log_bytes_max: 64 << 20,
            quota_bytes: Some(8 << 30),
            request_bytes_max: 2 << 20,
            compaction_pause_ms: 10,
            batch_interval_ms: 100,
            batch_changes_max: backend::BATCH_CHANGES_MAX,
            downgrade_check_ms: None,
            entry_keys_max: usize::MAX,
            revokes_go_first: false,
            release: Version::parse("3.7.0")?,
            lease_timing: state::lease::Timing::default(),
            free_bytes_max: u64::MAX,
        };
        let api = api::Config {
            txn_ops_max: 128,
            request_bytes_max: settings.request_bytes_max,
            request_timeout_ms: settings.request_timeout_ms,
            heartbeat_ms: HEARTBEAT_MS,
            slow_read_ms: 100,
            slow_request_ms: 300,
            strict_reconfig_check: true,
            healthy_after_ms: 5000,
            backlog_bytes_max: 8 << 20,
            progress_interval_ms: 600_000,
            renews_at_once: true,
            serves_while_defragmenting: true,
            tokens: api::auth::tokens::Kind::None,
            quota_shown: 0,
            version: settings.release.to_string(),
            unix_origin_ms: 0,
        };
        let mut member = Member::new(settings, consensus, state, None, 0, 1);
        member.stand_once_applied();
        let mut owner = Owner {
            api: Api::new(api, Budget::new(1 << 30), 1),
            member,
            out: Outputs::default(),
            outbox: Outbox::new(1),
            committer,
            now_ms: 1,
            spent_ns: 0,
            answered: 0,
        };
        while owner.member.consensus().standing().leader == 0 {
            owner.turn()?;
        }
        Ok(owner)
    }

    /// Calls of one method that come in together, until each is answered. `request` encodes one.
    fn serve(&mut self, path: &str, mut request: impl FnMut(&mut BytesMut)) -> Result<(), Box<dyn Error>> {
        let method = api::table().iter().position(|method| method.path == path).ok_or("no such method")?;
        let metadata = Metadata::default();
        let mut events = Vec::new();
        for connection in 0..CALLS_PER_TURN / CALLS_PER_READ {
            let (mut read, mut ends) = (BytesMut::new(), vec![0]);
            for _ in 0..CALLS_PER_READ {
                request(&mut read);
                ends.push(read.len());
            }
            let read = read.freeze();
            events.extend(ends.windows(2).enumerate().map(|(stream, ends)| Event::Call {
                id: CallId { connection: connection as u64, stream: stream as u32 },
                method,
                metadata: metadata.clone(),
                body: read.slice(ends[0]..ends[1]),
            }));
        }
        let due = self.answered + events.len();
        let begun = cpu_ns()?;
        for event in events {
            self.with_api(|api, cx| assert!(api.event(event, cx).is_none()));
        }
        self.spent_ns += cpu_ns()? - begun;
        while self.answered < due {
            self.turn()?;
        }
        Ok(())
    }

    fn turn(&mut self) -> Result<(), Box<dyn Error>> {
        let begun = cpu_ns()?;
        self.member.set_time(self.now_ms);
        self.member.turn(self.now_ms, &mut self.out)?;
        self.with_api(|api, cx| api.settle(cx));
        let answered = &mut self.answered;
        self.outbox.batches_mut()[0].drain(|_, _, _| *answered += 1);
        let logged = std::mem::take(&mut self.out.log);
        self.spent_ns += cpu_ns()? - begun;
        for job in logged {
            let done = match job {
                LogJob::Persist(job) => LogDone::Persisted(job.number),
                LogJob::Snapshot(snapshot) => {
                    LogDone::SnapshotSaved { index: snapshot.metadata.unwrap_or_default().index() }
                }
            };
            self.member.log_done(done, &mut self.out);
        }
        for batch in std::mem::take(&mut self.out.commit) {
            let root = self.committer.commit(&batch)?;
            self.member.committed(root, &mut self.out);
        }
        for job in std::mem::take(&mut self.out.reads) {
            let done = reader::run(job)?;
            self.with_api(|api, cx| api.read_done(done, cx));
        }
        self.out.notices.clear();
        self.now_ms += 1;
        if self.now_ms.is_multiple_of(HEARTBEAT_MS) {
            self.member.tick();
            self.with_api(|api, cx| api.tick(cx));
        }
        Ok(())
    }

    fn with_api(&mut self, act: impl FnOnce(&mut Api, &mut Context<'_>)) {
        let (member, out, outbox) = (&mut self.member, &mut self.out, &mut self.outbox);
        act(&mut self.api, &mut Context { member, out, outbox, now_ms: self.now_ms });
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = env::args().collect();
    let number = |at: usize, default| args.get(at).map_or(Ok(default), |text| text.parse::<usize>());
    let (keys, puts, gets) = (number(2, 100_000)?, number(3, 500_000)?, number(4, 2_000_000)?);
    let mut owner = Owner::open(Path::new(args.get(1).ok_or("serial PATH [KEYS PUTS GETS]")?))?;
    let mut seed = 1_u64;
    let mut any = |below: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        key((seed >> 33) as usize % below)
    };
    for (name, path, calls) in
        [("put", "/etcdserverpb.KV/Put", puts), ("get", "/etcdserverpb.KV/Range", gets)]
    {
        owner.spent_ns = 0;
        for _ in 0..calls / CALLS_PER_TURN {
            owner.serve(path, |out| {
                let encoded = match name {
                    "put" => {
                        let value = Bytes::from_static(&VALUE);
                        PutRequest { key: any(keys), value, ..PutRequest::default() }.encode(out)
                    }
                    _ => RangeRequest { key: any(keys / 10), ..RangeRequest::default() }.encode(out),
                };
                encoded.expect("BytesMut grows");
            })?;
        }
        println!("{name} {} ns", owner.spent_ns / calls as u64);
    }
    Ok(())
}
