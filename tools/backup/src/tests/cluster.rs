//! Three members as a writer sees them: real log files on simulated disks, and one state machine for their answers.
//!
//! It has no raft. It writes the sequences of records that raft can produce, and remembers which entries were committed.
//! All histories have the same IDs, and entries of the same sizes, so that only their content tells them apart.

use std::{os::unix::fs::FileExt as _, path::Path, sync::Arc};

use disk::sim::SimDisk;
use follow::{ApplyChecks, Hash, Log, Position, Probe, Replica, Scratch, Witness};
use jiff::Timestamp;
use proto::{
    Message as _, etcdserverpb as pb,
    raftpb::{Entry, EntryType, HardState},
    walpb,
};
use seeded::Rng;
use units::{Index, MemberId, Term};
use wal::Wal;

use crate::writer::Recovery;

pub const MEMBERS: usize = 3;
const FIRST_CLUSTER_ID: u64 = 0xc1;
const DIR: &str = "member/wal";
const SEGMENT_BYTES: u64 = 4096;

pub struct Cluster {
    /// The committed entries of each history, from index 1. The last history is the present one.
    pub histories: Vec<Vec<Entry>>,
    pub nodes: Vec<Node>,
    id: u64,
    /// The label of the snapshot from which it was restored.
    label: Option<Vec<u8>>,
    term: Term,
    /// A member that was forced to start has no leader yet.
    must_elect: bool,
    replica: Option<Replica>,
    next_request: u64,
    rng: Rng,
}

pub struct Node {
    pub log: Log,
    /// Changes with each new data directory.
    pub directory: u64,
    /// Changes with each start of the member.
    pub process: u64,
    /// The directories that recoveries have set aside.
    pub former: Vec<Recovery>,
    wal: Option<Wal>,
    /// The log equals the history up to this index, and ends at `last`.
    matching: Index,
    last: Index,
    /// The commit index in the log.
    commit: Index,
    pub is_connected: bool,
    /// True if the member's database has another value than [`Cluster::write_balance`] has logged.
    pub has_wrong_balance: bool,
    /// True if the member has found that out, or an alarm says so.
    pub is_outvoted: bool,
}

/// All that a restore must reproduce.
#[derive(Debug, PartialEq)]
pub struct Truth {
    index: Index,
    hash: Option<Hash>,
    leases: Vec<i64>,
}

impl Truth {
    pub fn of(replica: &mut Replica) -> Truth {
        let mut leases: Vec<i64> = replica.state().leases().iter().map(|lease| lease.id).collect();
        leases.sort_unstable();
        Truth { index: replica.index(), hash: replica.hash(replica.revision()).unwrap(), leases }
    }

    pub fn after(entries: &[Entry]) -> Truth {
        Truth::of(&mut replay(entries))
    }
}

pub fn scratch() -> Scratch {
    Scratch::new(&std::env::temp_dir()).unwrap()
}

fn replay(entries: &[Entry]) -> Replica {
    let mut replica = Replica::open(scratch()).unwrap();
    entries.iter().for_each(|entry| _ = replica.apply(entry, ApplyChecks::All).unwrap());
    replica
}

fn balance(value: &'static str) -> Vec<u8> {
    let put = Some(pb::PutRequest { key: "balance".into(), value: value.into(), ..Default::default() });
    pb::InternalRaftRequest { put, ..Default::default() }.encode_to_vec()
}

fn content(saved: &Scratch) -> Vec<u8> {
    let mut bytes = vec![0; saved.file.metadata().unwrap().len() as usize];
    saved.file.read_exact_at(&mut bytes, 0).unwrap();
    bytes
}

impl Cluster {
    pub fn new(mut rng: Rng) -> Cluster {
        let next_request = rng.between(1 << 50, 1 << 51);
        let node = |_| {
            let log = Log { disk: Arc::new(SimDisk::new()), dir: DIR.into() };
            Node {
                log,
                directory: 0,
                process: 0,
                former: Vec::new(),
                wal: None,
                matching: Index::ZERO,
                last: Index::ZERO,
                commit: Index::ZERO,
                is_connected: true,
                has_wrong_balance: false,
                is_outvoted: false,
            }
        };
        let nodes = (0..MEMBERS).map(node).collect();
        let mut cluster = Cluster {
            histories: Vec::new(),
            nodes,
            id: FIRST_CLUSTER_ID,
            label: None,
            term: Term::ZERO,
            must_elect: false,
            replica: None,
            next_request,
            rng,
        };
        cluster.restore(false);
        cluster
    }

    pub fn history(&self) -> &[Entry] {
        self.histories.last().unwrap()
    }

    pub fn commit(&self) -> Index {
        Index(self.history().len() as u64)
    }

    pub fn replica(&mut self) -> &mut Replica {
        self.replica.as_mut().unwrap()
    }

    fn request(&mut self, index: Index) -> Entry {
        self.next_request += 1;
        let id = self.next_request;
        let revision = self.replica().revision();
        let header = Some(pb::RequestHeader { id, ..Default::default() });
        let mut request = pb::InternalRaftRequest { header, ..Default::default() };
        let key = format!("key{}", self.rng.below(9)).into();
        let lease = self.rng.between(1, 4) as i64;
        match self.rng.below(40) {
            0 => request.compaction = Some(pb::CompactionRequest { revision: revision - 1, physical: false }),
            1 | 2 => request.lease_grant = Some(pb::LeaseGrantRequest { id: lease, ttl: 60 }),
            3 => request.lease_revoke = Some(pb::LeaseRevokeRequest { id: lease }),
            4 => request.delete_range = Some(pb::DeleteRangeRequest { key, ..Default::default() }),
            kind => {
                let value = format!("{id:0100}").into();
                let lease = if kind < 10 { lease } else { 0 };
                request.put = Some(pb::PutRequest { key, value, lease, ..Default::default() });
            }
        }
        Entry::new(EntryType::EntryNormal, self.term, index, request.encode_to_vec().into())
    }

    /// Commits `count` requests.
    pub fn write(&mut self, count: u64) {
        // A member with uncommitted entries was the leader, and has been deposed.
        if std::mem::take(&mut self.must_elect) || self.nodes.iter().any(|node| node.last > self.commit()) {
            self.elect();
        }
        for _ in 0..count {
            let entry = self.request(self.commit() + 1);
            self.append(entry);
        }
        (0..MEMBERS).for_each(|n| self.replicate(n, count));
    }

    /// Commits a put of a megabyte.
    pub fn write_large(&mut self) {
        let put = Some(pb::PutRequest {
            key: "large".into(),
            value: vec![1; 1 << 20].into(),
            ..Default::default()
        });
        let data = pb::InternalRaftRequest { put, ..Default::default() }.encode_to_vec();
        self.append(Entry::new(EntryType::EntryNormal, self.term, self.commit() + 1, data.into()));
    }

    /// Commits a key that no other request touches.
    pub fn write_balance(&mut self) {
        self.append(Entry::new(
            EntryType::EntryNormal,
            self.term,
            self.commit() + 1,
            balance("right").into(),
        ));
        self.write(1);
    }

    pub fn elect(&mut self) {
        self.term += 1;
        self.append(Entry::new(EntryType::EntryNormal, self.term, self.commit() + 1, Vec::new().into()));
        (0..MEMBERS).for_each(|n| self.replicate(n, 1));
    }

    fn append(&mut self, entry: Entry) {
        self.replica().apply(&entry, ApplyChecks::All).unwrap();
        self.histories.last_mut().unwrap().push(entry);
    }

    /// Sends the missing entries. The log's commit index stays behind by the `pending` newest, as a real one does.
    pub fn replicate(&mut self, n: usize, pending: u64) {
        let node = &mut self.nodes[n];
        let history = self.histories.last().unwrap();
        if node.is_connected && node.matching < Index(history.len() as u64) {
            let wal = node.wal.as_mut().unwrap();
            history[node.matching.0 as usize..].iter().for_each(|entry| wal.append_entry(entry));
            node.matching = Index(history.len() as u64);
            node.last = Index(history.len() as u64);
            node.commit = node.commit.max(node.last - pending);
            wal.append_state(&HardState::new(self.term, MemberId::NONE, node.commit));
            wal.sync().unwrap();
        }
    }

    /// Logs entries on one member that will never be committed.
    pub fn propose_in_vain(&mut self, n: usize, count: u64) {
        if self.nodes[n].last == self.commit() && self.nodes[n].matching == self.commit() {
            let entries: Vec<Entry> =
                (1..=count).map(|offset| self.request(self.commit() + offset)).collect();
            let node = &mut self.nodes[n];
            let wal = node.wal.as_mut().unwrap();
            entries.iter().for_each(|entry| wal.append_entry(entry));
            node.last += count;
            node.commit = node.matching;
            wal.append_state(&HardState::new(self.term, MemberId::NONE, node.commit));
            wal.sync().unwrap();
        }
    }

    /// Logs a snapshot of the present state. On a member that is behind, its commit index covers stale entries.
    pub fn install_snapshot(&mut self, n: usize) {
        let index = self.commit();
        let term = self.history().last().unwrap().term;
        let node = &mut self.nodes[n];
        let wal = node.wal.as_mut().unwrap();
        wal.append_snapshot(&walpb::Snapshot { index: Some(index.0), term, conf_state: None });
        wal.append_state(&HardState::new(self.term, MemberId::NONE, index));
        wal.sync().unwrap();
        if node.matching < index {
            node.matching = index;
            node.last = index;
        }
        node.commit = index;
    }

    pub fn purge(&mut self, n: usize, kept: usize) {
        let node = &mut self.nodes[n];
        node.wal.as_mut().unwrap().release_to(node.commit).unwrap();
        wal::purge(&*node.log.disk, Path::new(DIR), "wal", kept).unwrap();
    }

    fn empty_log(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        node.wal = None;
        node.directory = self.rng.below(u64::MAX);
        node.process = !node.directory;
        node.former.clear();
        let _absent = node.log.disk.remove_dir_all(Path::new(DIR));
        node.log.disk.create_dir_all(Path::new("member")).unwrap();
        let ids = pb::Metadata { node_id: Some(n as u64 + 1), cluster_id: Some(self.id) };
        node.wal =
            Some(Wal::create_sized(node.log.disk.clone(), Path::new(DIR), &ids, SEGMENT_BYTES).unwrap());
        node.matching = Index::ZERO;
        node.last = Index::ZERO;
        node.commit = Index::ZERO;
        node.is_connected = true;
    }

    /// Gives a member an empty disk and a snapshot.
    pub fn replace(&mut self, n: usize) {
        self.empty_log(n);
        self.install_snapshot(n);
    }

    /// Begins another history at index 1. With `is_long`, it is at once longer than the last.
    pub fn restore(&mut self, is_long: bool) {
        let length = self.histories.last().map_or(0, Vec::len) as u64;
        self.histories.push(Vec::new());
        self.label = None;
        self.term = Term(1);
        self.replica = Some(replay(&[]));
        (0..MEMBERS).for_each(|n| self.empty_log(n));
        self.write(if is_long { length + 3 } else { 3 });
    }

    /// Begins another history as the commands of `backup restore` do. A writer does not look at the keys, so they are not copied.
    pub fn restore_labeled(&mut self, label: Vec<u8>) {
        self.id = self.rng.below(u64::MAX);
        self.restore(false);
        self.label = Some(label);
    }

    /// Changes the keys without an entry that tells so, as a member does that applies an entry by other rules.
    pub fn misapply(&mut self) {
        let index = self.commit() + 1;
        let put = Some(pb::PutRequest { key: "unlogged".into(), ..Default::default() });
        let data = pb::InternalRaftRequest { put, ..Default::default() }.encode_to_vec();
        self.append(Entry::new(EntryType::EntryNormal, self.term, index, data.into()));
        self.histories.last_mut().unwrap()[index.0 as usize - 1].data = None;
        self.write(0);
    }

    /// Commits a write through the v2 API.
    pub fn write_v2(&mut self) {
        // The fields ID, Method and Path of `etcdserverpb.Request`.
        let data = b"\x08\x07\x12\x03PUT\x1a\x04/1/k".to_vec();
        let entry = Entry::new(EntryType::EntryNormal, self.term, self.commit() + 1, data.into());
        self.append(Entry { data: None, ..entry.clone() });
        *self.histories.last_mut().unwrap().last_mut().unwrap() = entry;
        self.write(0);
    }

    /// Does what `--force-new-cluster` does: overwrites the entries after one log's commit index, in the same term.
    pub fn force(&mut self, n: usize) {
        let kept = self.history()[..self.nodes[n].commit.0 as usize].to_vec();
        self.replica = Some(replay(&kept));
        self.histories.push(kept);
        let index = self.commit();
        for node in &mut self.nodes {
            node.matching = index;
            node.last = index;
            node.is_connected = false;
        }
        self.nodes[n].is_connected = true;
        self.restart(n);
        self.write(2);
        self.must_elect = true;
        (0..MEMBERS).filter(|other| *other != n).for_each(|other| self.replace(other));
    }

    pub fn restart(&mut self, n: usize) {
        self.nodes[n].process = self.nodes[n].process.wrapping_add(1);
    }

    /// Does what `quorate restore` does with one member's log, or, given a label, with a backup.
    pub fn recover(&mut self, n: usize, label: Option<Vec<u8>>) {
        let kept = self.history()[..self.nodes[n].matching.0 as usize].to_vec();
        let replica = replay(&kept);
        let mut former = self.nodes[n].former.clone();
        former.push(Recovery {
            directory: self.nodes[n].directory,
            last: Position::of(kept.last().unwrap()),
            revision: replica.revision(),
        });
        self.replica = Some(replica);
        self.histories.push(kept);
        self.id = self.rng.below(u64::MAX);
        self.label = label.or(self.label.take());
        (0..MEMBERS).for_each(|n| self.replace(n));
        self.nodes[n].former = former;
        self.elect();
        // These writes stand for the bump of the revision.
        (0..10).for_each(|_| self.write(20));
    }

    pub fn witnesses(&self, n: usize) -> Vec<Witness> {
        let is_seen =
            |other: &usize| *other != n && self.nodes[n].is_connected && self.nodes[*other].is_connected;
        let witness = |other: usize| Witness {
            cluster_id: self.id,
            member_id: MemberId(other as u64 + 1),
            started_ms: self.nodes[other].process,
        };
        (0..MEMBERS).filter(is_seen).map(witness).collect()
    }

    pub fn probe(&mut self, n: usize, time: Timestamp) -> Option<Probe> {
        let commit = self.commit();
        let term = self.history().last().unwrap().raft_term();
        let applied = self.rng.percent(70).then_some(follow::EntryId { index: commit, term });
        let revision = self.replica().revision();
        let probe = Probe {
            cluster_id: self.id,
            member_id: MemberId(n as u64 + 1),
            time,
            commit,
            revision,
            applied,
            apply_checks: ApplyChecks::All,
        };
        self.nodes[n].is_connected.then_some(probe)
    }

    /// The state of a member, if it is not the cluster's.
    fn wrong_replica(&self, n: usize) -> Option<Replica> {
        self.nodes[n].has_wrong_balance.then(|| {
            let mut entries = self.history().to_vec();
            let put = entries.iter_mut().find(|entry| entry.data() == balance("right")).unwrap();
            put.data = Some(balance("wrong").into());
            replay(&entries)
        })
    }

    pub fn hash(&mut self, n: usize, revision: i64) -> Option<Hash> {
        let mut wrong = self.wrong_replica(n);
        let replica = wrong.as_mut().unwrap_or(self.replica());
        replica.hash(if revision == 0 { replica.revision() } else { revision }).unwrap()
    }

    pub fn peer_hashes(&mut self, n: usize, revision: i64) -> Vec<Option<Hash>> {
        let ask = |peer: usize| {
            let Node { is_connected, is_outvoted, .. } = self.nodes[peer];
            let hash = self.hash(peer, revision);
            if is_connected && !is_outvoted { hash } else { None }
        };
        (0..MEMBERS).filter(|peer| *peer != n).map(ask).collect()
    }

    pub fn snapshot(&mut self, n: usize) -> Vec<u8> {
        if let Some(wrong) = self.wrong_replica(n) {
            return content(&wrong.into_snapshot().unwrap());
        }

        let replica = self.replica.take().unwrap();
        let saved = match self.label.clone() {
            Some(label) => replica.into_labeled_snapshot(label).unwrap(),
            None => replica.into_snapshot().unwrap(),
        };
        let bytes = content(&saved);
        self.replica = Some(Replica::open(saved).unwrap());
        bytes
    }
}
