//! A state machine with its backend and its log, driven as the member drives it.

use backend::{Batch, Committer};
use bytes::Bytes;
use proto::{Message, etcdserverpb as pb, raftpb};
use state::{
    Applied, Bounds, Context, Error, Failure, Fetched, KvReply, KvResponse, Options, RangeFetch, RangeStart,
    RangeStep, State,
};
use std::{collections::VecDeque, path::Path, sync::Arc};
use units::{Index, MemberId, Term};

/// Number of turns within which a test's range must finish.
const TURNS_MAX: usize = 1000;

pub struct World {
    pub committer: Committer,
    pub state: State,
    pub context: Context,
    options: Options,
    sealed: VecDeque<Batch>,
    log: Vec<raftpb::Entry>,
    term: Term,
}

pub fn new_committer() -> Committer {
    committer(bolt::Options::default())
}

pub fn committer(options: bolt::Options) -> Committer {
    let disk = Arc::new(disk::sim::SimDisk::new());
    Committer::open(disk, Path::new("db"), options).unwrap()
}

impl World {
    pub fn new(options: Options) -> World {
        World::open(new_committer(), options)
    }

    pub fn open(committer: Committer, options: Options) -> World {
        let state = State::open(committer.reader(), options.clone()).unwrap();
        let context = Context { member_id: MemberId(1), ..Context::default() };
        World { committer, state, context, options, sealed: VecDeque::new(), log: Vec::new(), term: Term(2) }
    }

    pub fn apply(&mut self, request: pb::InternalRaftRequest) -> Result<Applied, Error> {
        let data = request.encode_to_vec().into();
        self.apply_data(raftpb::EntryType::EntryNormal, data)
    }

    pub fn apply_data(&mut self, kind: raftpb::EntryType, data: Bytes) -> Result<Applied, Error> {
        let entry = self.log(kind, data);
        self.state.apply(&entry, &self.context)
    }

    /// Appends the request to the log and returns its entry, without applying it.
    pub fn entry(&mut self, request: pb::InternalRaftRequest) -> raftpb::Entry {
        self.log(raftpb::EntryType::EntryNormal, request.encode_to_vec().into())
    }

    fn log(&mut self, kind: raftpb::EntryType, data: Bytes) -> raftpb::Entry {
        let entry = raftpb::Entry::new(kind, self.term, Index(self.log.len() as u64 + 1), data);
        self.log.push(entry.clone());
        entry
    }

    pub fn request_id(&self) -> u64 {
        self.log.len() as u64 + 1001
    }

    /// Seals and commits all changes.
    pub fn commit(&mut self) {
        self.sealed.extend(self.state.seal());
        while let Some(batch) = self.sealed.pop_front() {
            let read_tx = self.committer.commit(&batch).unwrap();
            self.state.committed(read_tx);
        }
    }

    /// Loses all uncommitted changes, and then replays the whole log.
    pub fn crash(&mut self) {
        self.sealed.clear();
        self.state = State::open(self.committer.reader(), self.options.clone()).unwrap();
        let consistent = self.state.consistent_index();
        for entry in &self.log {
            let applied = self.state.apply(entry, &self.context).unwrap();
            assert_eq!(applied.fresh, entry.raft_index() > consistent);
        }
    }

    pub fn range(&mut self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Failure> {
        let outcome = self.state.range(request)?;
        Ok(self.finish(outcome)?.message().unwrap())
    }

    pub fn txn_read(&mut self, request: pb::TxnRequest) -> Result<KvReply, Failure> {
        let outcome = self.state.txn_read(request)?;
        self.finish(outcome)
    }

    fn finish(&mut self, outcome: RangeStart) -> Result<KvReply, Failure> {
        let mut task = match outcome {
            RangeStart::Reply(reply) => return Ok(reply),
            RangeStart::Task(task) => task,
        };
        for _ in 0..TURNS_MAX {
            match self.state.step_range(&mut task)? {
                RangeStep::Again => {}
                RangeStep::Reply(reply) => return Ok(reply),
                RangeStep::Fetch(fetch) => return Ok(fetched(*fetch)),
            }
        }
        panic!("a range does not end");
    }

    /// Runs one compaction step, including any reader job, and commits.
    pub fn compaction_step(&mut self) -> mvcc::CompactionStep {
        let mut step = self.state.compaction_step();
        if step == mvcc::CompactionStep::Read {
            let read = self.state.compaction_read().expect("nobody else reads");
            step = self.state.compaction_walked(read.run().unwrap());
        }
        self.commit();
        step
    }

    /// Rows of a bucket as they are committed.
    pub fn rows(&self, bucket: backend::Bucket) -> Vec<(Bytes, Bytes)> {
        let mut cursor = self.state.read_tx().cursor(bucket.name()).unwrap();
        let mut rows = Vec::new();
        while let Some(row) = cursor.next().unwrap() {
            rows.push(row);
        }
        rows
    }
}

/// Runs all jobs of a fetch.
pub fn finished(fetch: RangeFetch, bounds: Bounds) -> Fetched {
    match fetch.run(bounds).unwrap() {
        Fetched::Unfinished(fetch) => finished(*fetch, bounds),
        fetched => fetched,
    }
}

pub fn fetched(fetch: RangeFetch) -> KvReply {
    match finished(fetch, Bounds::whole(usize::MAX)) {
        Fetched::Reply(reply) => reply,
        other => panic!("{other:?}"),
    }
}

pub fn resolve(outcome: &KvResponse) -> KvReply {
    match outcome.clone() {
        KvResponse::Reply(reply) => reply,
        KvResponse::Fetch(fetch) => fetched(*fetch),
    }
}
