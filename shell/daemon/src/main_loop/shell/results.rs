//! Records the results of the worker threads in metrics and logs, on their way to the server.

use super::Shell;
use crate::{
    reports::{notices, observe},
    workers::stages::{Done, LogTiming},
};
use server::{JobResult, Server};

impl Shell {
    pub(super) fn record_result(&mut self, done: Done, server: &mut Server) -> JobResult {
        match done {
            Done::Log { done, took } => {
                self.stall_at("raftAfterSave", server);
                self.record_log_write(&took);
                JobResult::Logged(done)
            }
            Done::Committed { read_tx, took, open_commits } => {
                observe::committed(&self.metrics, &took, open_commits);
                JobResult::Committed(read_tx)
            }
            Done::Defragmented { read_tx, took } => {
                self.metrics.backend_defrag.observe_time(took);
                self.metrics.defrag_inflight.set(0);
                notices::defragmented(&read_tx, took, server.api().is_defragmenting());
                JobResult::Defragmented(read_tx)
            }
            Done::Installed(state) => {
                self.stall_at("raftAfterApplySnap", server);
                self.stall_at("raftAfterWALRelease", server);
                self.metrics.snapshot_apply_in_progress.set(0);
                JobResult::Installed(state)
            }
            Done::Read { done, took } => {
                observe::read(&self.metrics, &done, took);
                JobResult::Read(done)
            }
            Done::DiskSpace { space, aside_bytes } => {
                self.metrics.aside_bytes.with([]).set(aside_bytes as i64);
                JobResult::DiskSpace(space)
            }
            Done::Secret { ticket, result } => JobResult::Secret { ticket, result },
            Done::Purged(names) => {
                notices::purged(&names);
                JobResult::HandledByDriver
            }
            Done::Gateway(turn) => {
                if let Some(gateway) = &mut self.clients.gateway {
                    for event in gateway.take(turn, server.outbox()) {
                        self.client_event(event, server);
                    }
                }
                JobResult::HandledByDriver
            }
            Done::HttpResponse { call, response } => {
                server.outbox().http(call, response);
                JobResult::HandledByDriver
            }
        }
    }

    pub(super) fn record_log_write(&self, took: &LogTiming) {
        observe::logged(&self.metrics, took);
        notices::synced(took.sync);
    }
}
