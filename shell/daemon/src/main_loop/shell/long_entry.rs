//! Applies an entry that touches many keys on the thread `apply`, while the main loop keeps raft running.

use super::Shell;
use crate::workers::stages::Done;
use member::{LongEntry, LongEntryApplied};
use server::RaftOnly;
use std::{sync::Mutex, thread, time::Duration};

/// Time between two polls of raft's inputs. It is far below any heartbeat interval.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

impl Shell {
    pub(super) fn apply_on_thread(
        &mut self,
        entry: LongEntry<'_>,
        mut raft: RaftOnly<'_>,
    ) -> Result<LongEntryApplied, state::Error> {
        // The entry is kept in a mutex, not moved to the new thread, so that this thread can apply it if spawning
        // fails.
        let entry = Mutex::new(Some(entry));
        let main_loop = thread::current();
        let apply = || {
            let entry = entry.lock().unwrap_or_else(|e| e.into_inner()).take();
            let applied = entry.expect("the entry is applied once").apply();
            main_loop.unpark();
            applied
        };

        thread::scope(|scope| {
            let builder = thread::Builder::new().name("apply".into()).stack_size(state::STACK_BYTES);
            let Ok(worker) = builder.spawn_scoped(scope, apply) else { return apply() };

            while !worker.is_finished() {
                // `RaftOnly` takes only the results of the WAL. All others wait until the entry is applied.
                let mut logged = Vec::new();
                for result in self.workers.results.try_iter() {
                    match result {
                        Done::Log { done, took } => {
                            self.record_log_write(&took);
                            logged.extend(done);
                        }
                        other => self.workers.deferred.push_back(other),
                    }
                }

                raft.turn(logged, self.peers.messages(RaftOnly::accepts), self);
                thread::park_timeout(POLL_INTERVAL);
            }
            worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}
