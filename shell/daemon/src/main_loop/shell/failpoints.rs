//! The failpoints of the main loop. They are evaluated after the server has decided on an action and before the shell
//! executes it.
//!
//! In Go etcd, a `sleep` term pauses only one goroutine. To imitate that, a sleep at a raft or apply failpoint stalls
//! only raft: the main loop keeps serving clients from the applied state.

use super::Shell;
use crate::failpoints::{pass, stall_duration};
use call::{Outbox, ResponsePart};
use logging::fault;
use member::{Notice, log_writer::LogJob};
use server::Server;
use std::time::{Duration, Instant};

/// The longest wait for client events during a stall. A stall may exceed its `sleep` duration by this much.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub fn before_delivery(outbox: &mut Outbox) {
    let mut streams = false;
    for batch in outbox.batches_mut() {
        batch.each(|_, part, _| {
            streams |= matches!(part, ResponsePart::Message { .. } | ResponsePart::Head { .. })
        });
    }
    if streams {
        pass("beforeSendWatchResponse");
    }
}

impl Shell {
    pub(super) fn failpoints_after_apply(
        &mut self,
        applied_entries: bool,
        changed_keys: bool,
        server: &mut Server,
    ) {
        if applied_entries {
            self.stall_at("beforeApplyOneEntryNormal", server);
        }
        if changed_keys {
            pass("beforeWritebackBuf");
            pass("afterWritebackBuf");
        }

        for notice in server.pending_outputs().notices.clone() {
            match notice {
                Notice::MembersChanged(_) => self.stall_at("beforeApplyOneConfChange", server),
                Notice::CompactionScheduled { .. } => pass("compactBeforeCommitScheduledCompact"),
                Notice::CompactionFinished { .. } => {
                    pass("compactBeforeSetFinishedCompact");
                    pass("compactAfterSetFinishedCompact");
                }
                _ => {}
            }
        }

        let out = server.pending_outputs();
        let leads = server.member().consensus().is_leader();
        // Go etcd evaluates the send failpoints for every raft output, even without peers.
        let has_output = !out.messages.is_empty() || !out.log.is_empty();
        let is_snapshot = |job: &LogJob| matches!(job, LogJob::Persist(job) if job.snapshot.is_some());
        let points = [
            ("raftBeforeLeaderSend", has_output && leads),
            ("raftBeforeSaveSnap", out.log.iter().any(is_snapshot)),
            ("raftBeforeSave", has_output),
            ("raftAfterSaveSnap", !out.installs.is_empty()),
            ("raftBeforeApplySnap", !out.installs.is_empty()),
            ("raftBeforeFollowerSend", has_output && !leads),
        ];
        for (point, _) in points.into_iter().filter(|(_, reached)| *reached) {
            self.stall_at(point, server);
        }
    }

    /// Evaluates a failpoint. For the duration of a `sleep` term, serves only clients and does not run raft.
    pub(super) fn stall_at(&mut self, point: &'static str, server: &mut Server) {
        let duration = stall_duration(point);
        if duration.is_zero() {
            return;
        }

        let until = Instant::now() + duration;
        while Instant::now() < until {
            let polled = self.clients.rpc.poll(Some(POLL_INTERVAL), &mut self.clients.events);
            polled.unwrap_or_else(|error| fault::die(&error));
            server.turn_for_clients_only(self).unwrap_or_else(|error| fault::die(&error));
        }
    }
}
