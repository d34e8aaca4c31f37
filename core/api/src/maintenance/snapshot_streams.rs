//! The Snapshot method: streams an image of the database as fast as its client reads.

use crate::{call_queue::StreamQueue, continuation::MaintenanceStep, env::Env, waits::Ticket};
use call::CallId;
use member::{
    Notice,
    reader::{Chunk, ImageReader, ReadJob},
};
use proto::etcdserverpb as pb;
use std::collections::BTreeMap;
use units::Time;

/// Maximum number of jobs that read chunks for `Snapshot` streams at the same time. A limit is needed because the memory
/// budget does not count their results. Four are enough to keep busy the two reader threads that run long jobs.
const JOBS_MAX: usize = 4;

#[derive(Debug)]
struct Backup {
    image: Box<ImageReader>,
    /// The storage schema version of the database that is being sent.
    version: String,
}

#[derive(Debug, Default)]
pub struct SnapshotStreams {
    /// The snapshot streams for which no reader job is running.
    waiting: StreamQueue<Backup>,
    jobs: Vec<Ticket>,
    /// When each snapshot stream started. Unlike `waiting`, this includes the streams whose reader job is running.
    started_at: BTreeMap<CallId, Time>,
}

impl SnapshotStreams {
    pub fn start(&mut self, id: CallId, env: &Env<'_>) {
        self.started_at.insert(id, env.now);

        let state = env.member.state();
        let version = state.storage_version().map(|v| v.to_string()).unwrap_or_default();
        self.waiting.push(
            id,
            Backup { image: Box::new(ImageReader::new(state.read_tx())), version },
            env.backlogs,
        );
    }

    /// Starts a reader job for the next chunks of each snapshot stream whose client has read enough of the earlier ones.
    pub fn advance(&mut self, env: &mut Env<'_>) {
        while self.has_work()
            && let Some((id, Backup { image, version })) = self.waiting.ready.pop_with_memory(env)
        {
            let ticket = env.run_on_reader(id, MaintenanceStep::SendBackup { version }, |tag| {
                ReadJob::Image { tag, connection: id.connection, image }
            });
            self.jobs.push(ticket);
        }
    }

    pub fn has_work(&self) -> bool {
        self.waiting.ready.has_turns() && self.jobs.len() < JOBS_MAX
    }

    pub fn on_job_finished(&mut self, ticket: Ticket) {
        self.jobs.retain(|job| *job != ticket);
    }

    pub fn resume_connection(&mut self, connection: u64) {
        self.waiting.ready.resume(connection);
    }

    pub fn send(
        &mut self,
        id: CallId,
        version: String,
        image: Box<ImageReader>,
        chunks: Vec<Chunk>,
        env: &mut Env<'_>,
    ) {
        for chunk in chunks {
            let response = pb::SnapshotResponse {
                header: None,
                remaining_bytes: chunk.remaining,
                blob: chunk.bytes,
                version: version.clone(),
            };
            env.backlogs.add(id, env.outbox.send_message(id, &response));
        }

        match image.is_finished() {
            true => {
                self.close(id, env);
                env.finish(id);
            }
            false => self.waiting.push(id, Backup { image, version }, env.backlogs),
        }
    }

    pub fn on_room(&mut self, id: CallId) {
        self.waiting.on_room(id);
    }

    pub fn close(&mut self, id: CallId, env: &mut Env<'_>) {
        self.waiting.remove(id);
        if let Some(started_at) = self.started_at.remove(&id) {
            env.out.notices.push(Notice::BackupEnded { took_ms: env.now - started_at });
        }
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}
