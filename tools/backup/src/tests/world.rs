//! A writer beside each member, one store and one clock. Jobs run on the test's thread, at seeded moments.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use follow::{Hash, Interrupt, Member, Probe, Sink, Witness};
use jiff::{SignedDuration, Timestamp};
use seeded::Rng;

use super::{
    cluster::{Cluster, MEMBERS, Truth, scratch},
    memory::Memory,
};
use crate::{
    archive::Archive,
    catalog::{Chain, LogBranch, Target, choose},
    error::Error,
    format::{keys::Keys, name::Object},
    label::Label,
    prospect::Prospect,
    replay::{Replay, Replayed},
    retention::Retention,
    store::Store,
    writer::{Context, Host, Recovery, Settings, Verification, Writer},
};

const STEPS_PER_SECOND: u64 = 4;
/// The clock's start, in seconds since 1970.
const EPOCH: i64 = 1_800_000_000;

/// The log objects of two minutes.
pub const SWITCH_LOGS_MAX: usize = 24;

/// Makes the writers' view of the store.
type Lens = Box<dyn Fn(Memory) -> Box<dyn Store>>;
type Work = Box<dyn FnOnce() + Send>;
type Upheaval = Box<dyn FnOnce(&mut Cluster) + Send>;

pub struct Shared {
    pub cluster: Cluster,
    pub uptime: Duration,
    /// The error of each host's clock.
    pub skews: [SignedDuration; MEMBERS],
    /// The history of each member's last snapshot.
    saved: [usize; MEMBERS],
    /// The history of each chain's base, by the random part of its name.
    pub origins: BTreeMap<u32, usize>,
    rng: Rng,
    jobs: Vec<Work>,
    /// Happens while the next snapshot is being saved.
    pub during_snapshot: Option<Upheaval>,
}

impl Shared {
    fn now(&self) -> Timestamp {
        Timestamp::from_second(EPOCH).unwrap() + self.uptime
    }
}

/// The machine and the member of one writer.
struct Seat {
    shared: Arc<Mutex<Shared>>,
    n: usize,
}

impl Host for Seat {
    fn now(&self) -> Timestamp {
        let shared = self.shared.lock().unwrap();
        shared.now() + shared.skews[self.n]
    }

    fn uptime(&self) -> Duration {
        self.shared.lock().unwrap().uptime
    }

    fn random(&self) -> u32 {
        let shared = &mut *self.shared.lock().unwrap();
        let random = shared.rng.below(1 << 32) as u32;
        shared.origins.insert(random, shared.saved[self.n]);
        random
    }

    fn directory(&self) -> Option<u64> {
        Some(self.shared.lock().unwrap().cluster.nodes[self.n].directory)
    }

    fn recoveries(&self) -> Vec<Recovery> {
        self.shared.lock().unwrap().cluster.nodes[self.n].former.clone()
    }

    fn spawn(&self, work: Work) {
        self.shared.lock().unwrap().jobs.push(work);
    }

    fn verify(&self, _tip: Object) -> Verification {
        unreachable!("these writers do not verify")
    }
}

impl Member for Seat {
    fn probe(&self) -> Result<Probe, follow::Error> {
        let time = self.now();
        let probe = self.shared.lock().unwrap().cluster.probe(self.n, time);
        probe.ok_or(follow::Error::Unreachable { reasons: "cut off".into() })
    }

    fn snapshot(&self, sink: &mut Sink<'_>) -> Result<Timestamp, follow::Error> {
        let time = self.probe()?.time;
        let mut shared = self.shared.lock().unwrap();
        shared.saved[self.n] = shared.cluster.histories.len() - 1;
        for (number, piece) in shared.cluster.snapshot(self.n).chunks(1 << 20).enumerate() {
            // A large snapshot takes so long that the member purges its log meanwhile.
            if number > 0 {
                shared.cluster.write(5);
                shared.cluster.purge(self.n, 3);
            }
            sink(piece, 0)?;
        }
        if let Some(upheaval) = shared.during_snapshot.take() {
            upheaval(&mut shared.cluster);
        }
        Ok(time)
    }

    fn witnesses(&self) -> Vec<Witness> {
        self.shared.lock().unwrap().cluster.witnesses(self.n)
    }

    fn hash(&self, revision: i64) -> Result<Option<Hash>, follow::Error> {
        Ok(self.shared.lock().unwrap().cluster.hash(self.n, revision))
    }

    fn peer_hashes(&self, revision: i64) -> Result<Vec<Option<Hash>>, follow::Error> {
        Ok(self.shared.lock().unwrap().cluster.peer_hashes(self.n, revision))
    }

    fn is_outvoted(&self) -> Result<bool, follow::Error> {
        Ok(self.shared.lock().unwrap().cluster.nodes[self.n].is_outvoted)
    }
}

pub struct World {
    shared: Arc<Mutex<Shared>>,
    pub store: Memory,
    pub writers: [Option<(Writer, Arc<Context>)>; MEMBERS],
    pub rng: Rng,
    /// These settings apply to the writers that start afterwards.
    pub key_file: Option<String>,
    pub base_interval: SignedDuration,
    pub retention: Option<Retention>,
    pub is_write_only: bool,
    pub lens: Lens,
    /// The writers die and start again whenever a chain has got its first object with this prefix.
    pub fatal_object: Option<&'static str>,
}

impl World {
    pub fn new(seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let shared = Shared {
            cluster: Cluster::new(rng.fork()),
            uptime: Duration::ZERO,
            skews: Default::default(),
            saved: Default::default(),
            origins: BTreeMap::new(),
            rng: Rng::new(!seed),
            jobs: Vec::new(),
            during_snapshot: None,
        };
        World {
            shared: Arc::new(Mutex::new(shared)),
            store: Memory::new(seed),
            writers: Default::default(),
            rng,
            key_file: None,
            base_interval: SignedDuration::from_hours(24),
            retention: None,
            is_write_only: false,
            lens: Box::new(|store| Box::new(store)),
            fatal_object: None,
        }
    }

    /// A world in which member 0 writes, and the others stand by.
    pub fn settled() -> World {
        let mut world = World::new(1);
        world.start(0);
        world.run(10, 1);
        (1..MEMBERS).for_each(|n| world.start(n));
        world.run(20, 1);
        assert_eq!(world.writing(), [0]);
        world
    }

    pub fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap()
    }

    pub fn now(&self) -> Timestamp {
        self.shared().now()
    }

    pub fn archive(&self) -> Archive {
        let mut keys = Keys::default();
        self.key_file.iter().for_each(|file| keys.add_identities(file).unwrap());
        Archive { store: Box::new(self.store.clone()), keys }
    }

    /// Starts a writer in place of the one that may be there, whose jobs still run.
    pub fn start(&mut self, n: usize) {
        let seat = || Box::new(Seat { shared: self.shared.clone(), n });
        let settings = Settings {
            work_dir: std::env::temp_dir(),
            base_interval: self.base_interval,
            log_bytes_min: 1 << 20,
            object_bytes: 8192,
            retention: self.retention,
            switch_logs_max: SWITCH_LOGS_MAX,
            may_drop_key: false,
            verifies: false,
            is_write_only: self.is_write_only,
        };
        let log = self.shared().cluster.nodes[n].log.clone();
        let archive = Archive { store: (self.lens)(self.store.clone()), ..self.archive() };
        let cx = Arc::new(Context {
            host: seat(),
            member: seat(),
            log,
            archive,
            settings,
            reports: Arc::default(),
        });
        self.writers[n] = Some((Writer::new(cx.clone()), cx));
    }

    pub fn start_all(&mut self) {
        (0..MEMBERS).for_each(|n| self.start(n));
    }

    /// Ends all writers and their jobs at once.
    pub fn lose_power(&mut self) {
        self.writers = Default::default();
        let jobs = std::mem::take(&mut self.shared().jobs);
        drop(jobs);
    }

    /// Lets time pass, with up to `load` requests in each step.
    pub fn run(&mut self, seconds: u64, load: u64) {
        (0..seconds * STEPS_PER_SECOND).for_each(|_| self.step(load));
    }

    pub fn step(&mut self, load: u64) {
        let count = self.rng.below(load + 1);
        let mut shared = self.shared();
        shared.uptime += Duration::from_millis(1000 / STEPS_PER_SECOND);
        if count > 0 {
            shared.cluster.write(count);
        }
        drop(shared);
        self.writers.iter_mut().flatten().for_each(|(writer, _)| writer.step());
        let jobs = std::mem::take(&mut self.shared().jobs);
        if jobs.is_empty() {
            return;
        }
        let before = self.fatal_chains();
        for job in jobs {
            if self.rng.percent(70) { job() } else { self.shared().jobs.push(job) }
        }
        if !self.fatal_chains().is_subset(&before) {
            let running: Vec<usize> = (0..MEMBERS).filter(|n| self.writers[*n].is_some()).collect();
            self.lose_power();
            running.into_iter().for_each(|n| self.start(n));
        }
    }

    fn fatal_chains(&self) -> BTreeSet<String> {
        let Some(prefix) = self.fatal_object else { return BTreeSet::new() };
        let content = self.store.content();
        let fatal = content.objects.keys().filter(|(_, name)| name.starts_with(prefix));
        fatal.map(|(chain, _)| chain.clone()).collect()
    }

    /// The value of a metric of writer `n`, which is 0 if it does not run.
    pub fn metric(&self, n: usize, name: &str) -> f64 {
        let page = self.writers[n]
            .as_ref()
            .map(|(_, cx)| cx.reports.metrics(cx.host.now(), cx.host.uptime()))
            .unwrap_or_default();
        let value = page.lines().find_map(|line| line.strip_prefix(&format!("quorate_backup_{name} ")));
        value.map_or(0.0, |value| value.parse().unwrap())
    }

    pub fn writing(&self) -> Vec<usize> {
        (0..MEMBERS).filter(|n| self.metric(*n, "writing") == 1.0).collect()
    }

    pub fn chains(&self) -> Vec<Chain> {
        Chain::load_all(&self.archive()).unwrap()
    }

    pub fn replay(&self, branch: &LogBranch, target: Target) -> Result<Replayed, Error> {
        Replay {
            archive: &self.archive(),
            branch,
            target,
            hashes: &branch.hashes(),
            checks_revisions: true,
            interrupt: &Interrupt::default(),
        }
        .run(scratch())
    }

    /// Replaces the cluster with one that is restored from this state by the printed commands.
    pub fn adopt(&self, restored: &Replayed) {
        let label = Label::new(restored.chain, &self.chains(), true).encode();
        self.shared().cluster.restore_labeled(label);
    }

    /// Asserts that a restore without a target needs no choice, and gives the cluster's state.
    #[track_caller]
    pub fn assert_latest(&mut self) {
        self.run(10, 0);
        let mut latest = self.restore(Target::Latest, "").unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(Truth::of(&mut latest.replica), Truth::of(self.shared().cluster.replica()));
    }

    /// The doctor's view, without a key.
    pub fn prospect(&self) -> Prospect {
        let archive = Archive { keys: Keys::default(), ..self.archive() };
        Prospect::of(&archive, &self.chains(), &(self.now()..=self.now())).unwrap()
    }

    pub fn refusal(&self, target: Target) -> String {
        self.restore(target, "").err().expect("a refusal").to_string()
    }

    pub fn restore(&self, target: Target, selector: &str) -> Result<Replayed, Error> {
        self.replay(&choose(&self.archive(), &self.chains(), target, selector)?, target)
    }
}

impl Drop for World {
    /// A job holds its context, which holds the list of jobs.
    fn drop(&mut self) {
        let jobs = self.shared.lock().map(|mut shared| std::mem::take(&mut shared.jobs)).unwrap_or_default();
        drop(jobs);
    }
}
