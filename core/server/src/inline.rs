//! Runs a server on the caller's thread, for tests and fuzzers. The caller queues inputs, sets the clock and decides when
//! background jobs run.
//!
//! The WAL is not written, so the server cannot be restarted.

use crate::{
    io::{JobResult, Output, PeerEvent},
    server::{Driver, Server},
};
use backend::Committer;
use call::{Batch, Event, Outbox};
use member::{
    Fault,
    log_writer::{LogDone, LogJob},
    raft::NodeLog,
    reader,
    restart::change_entry,
};
use proto::raftpb::{ConfChange, ConfChangeType, ConfState, HardState};
use std::{collections::VecDeque, mem};
use units::{Index, MemberId, Term, Time};

/// Returns the log of a new cluster whose only member has the ID 1.
pub fn single_member_log() -> NodeLog {
    let add = ConfChange {
        id: Some(0),
        r#type: Some(ConfChangeType::ConfChangeAddNode as i32),
        node_id: Some(1),
        context: Some(r#"{"id":1,"peerURLs":["http://127.0.0.1:2380"]}"#.into()),
    };

    NodeLog {
        hard_state: HardState::new(Term(1), MemberId::NONE, Index(1)),
        conf_state: ConfState::simple(vec![MemberId(1)], vec![]),
        entries: vec![change_entry(Term(1), Index(1), &add)],
        ..NodeLog::default()
    }
}

#[derive(Debug)]
pub struct InlineDriver {
    pub now: Time,
    /// The Unix time, in milliseconds, at which `now` was 0.
    pub unix_origin_ms: u64,
    pub client_events: Vec<Event>,
    pub peer_events: Vec<PeerEvent>,
    pub job_results: VecDeque<JobResult>,
    /// The responses to clients from the last [`Server::turn`]. The next call discards them.
    pub responses: Batch,
    /// The jobs and messages that the server has emitted since the last call of [`InlineDriver::run_jobs`].
    pub outputs: Vec<Output>,
    committer: Committer,
}

impl InlineDriver {
    pub fn new(committer: Committer, now: Time) -> InlineDriver {
        InlineDriver {
            now,
            unix_origin_ms: 0,
            client_events: Vec::new(),
            peer_events: Vec::new(),
            job_results: VecDeque::new(),
            responses: Batch::default(),
            outputs: Vec::new(),
            committer,
        }
    }

    /// Runs the queued log, commit, defragmentation and read jobs. Returns all other outputs, such as messages for
    /// peers.
    pub fn run_jobs(&mut self) -> Result<Vec<Output>, Fault> {
        let mut others = Vec::new();
        for output in mem::take(&mut self.outputs) {
            let result = match output {
                Output::Log(LogJob::Persist(job)) => JobResult::Logged(vec![LogDone::Persisted(job.number)]),
                Output::Log(LogJob::Snapshot(snapshot)) => {
                    let index = snapshot.metadata.unwrap_or_default().raft_index();
                    JobResult::Logged(vec![LogDone::SnapshotSaved { index }])
                }
                Output::Commit(batch) => JobResult::Committed(self.committer.commit(&batch)?),
                Output::Defragment { bytes_max, .. } => self.defragment(bytes_max)?,
                Output::Read(job) => JobResult::Read(reader::run(job)?),
                other => {
                    others.push(other);
                    continue;
                }
            };
            self.job_results.push_back(result);
        }

        Ok(others)
    }

    fn defragment(&mut self, bytes_max: u64) -> Result<JobResult, Fault> {
        self.committer.begin_defragmentation(false, bytes_max);
        loop {
            if let Some(outcome) = self.committer.defragment_step()? {
                return Ok(JobResult::Defragmented(outcome));
            }
        }
    }
}

impl Driver for InlineDriver {
    fn now(&self) -> Time {
        self.now
    }

    fn unix_ms(&self) -> u64 {
        self.unix_origin_ms + self.now.0
    }

    fn peer_events(&mut self) -> Vec<PeerEvent> {
        mem::take(&mut self.peer_events)
    }

    fn client_events(&mut self, server: &mut Server) {
        for event in self.client_events.drain(..) {
            assert!(server.on_client_event(event).is_none(), "this driver serves only gRPC");
        }
    }

    fn job_result(&mut self, _: &mut Server) -> Option<JobResult> {
        self.job_results.pop_front()
    }

    fn execute(&mut self, output: Output) {
        self.outputs.push(output);
    }

    fn deliver(&mut self, outbox: &mut Outbox) {
        // The swap below hands `self.responses` to the outbox for reuse, so first discard the old responses that it holds.
        self.responses.drain(|_, _, _| {});
        mem::swap(&mut self.responses, &mut outbox.batches_mut()[0]);
    }
}
