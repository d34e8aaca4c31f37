//! Runs concurrent clients against every member and records their operations for the audit.

mod leases;
mod registers;
pub mod watchers;

pub use leases::of_key as lease_of_key;

use crate::Failure;
use crate::api::CallError;
use crate::testbed::{POLL, WAIT_MAX};
use history::{Operation, Outcome, Timestamp, lease};
use seeded::Rng;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The number of key-value clients (see [`registers`]) per member.
const CLIENTS: u64 = 4;
/// The number of client IDs reserved for each member. A client's ID divided by this is the number of its member.
const CLIENTS_PER_MEMBER_MAX: u64 = 100;
/// The timeout of a call, after which its outcome is unknown.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// A key-value client's pause between two calls.
const PAUSE: Duration = Duration::from_millis(3);
/// A client's pause after a call that failed, for example because the member is down.
const PAUSE_UNCONNECTED: Duration = Duration::from_millis(40);

/// The clock for recorded operations, in nanoseconds since its start.
#[derive(Clone, Copy, Debug)]
pub struct Clock(Instant);

/// The operations and leases that a load's clients recorded.
#[derive(Debug, Default)]
pub struct Recorded {
    pub operations: Vec<Operation>,
    pub leases: Vec<lease::LeaseHistory>,
}

#[derive(Debug)]
pub struct Load {
    clients: Arc<Clients>,
    tasks: JoinSet<Recorded>,
}

/// Shared by all clients of one load.
#[derive(Debug)]
struct Clients {
    /// The number of this load. It is part of keys and lease IDs, so that different loads do not collide.
    round: u64,
    clock: Clock,
    stopped: AtomicBool,
    /// The number of successful operations.
    succeeded: AtomicU64,
}

impl Load {
    /// Starts clients on each of `members`.
    pub fn start(members: &[usize], round: u64, clock: Clock, random: &mut Rng) -> Load {
        let stopped = AtomicBool::new(false);
        let succeeded = AtomicU64::new(0);
        let clients = Arc::new(Clients { round, clock, stopped, succeeded });
        let mut tasks = JoinSet::new();
        for member in members {
            let base = *member as u64 * CLIENTS_PER_MEMBER_MAX;
            for client in 0..CLIENTS {
                tasks.spawn(registers::run(clients.clone(), *member, base + client, random.fork()));
            }
            tasks.spawn(leases::run(clients.clone(), *member, base + CLIENTS, random.fork()));
        }
        Load { clients, tasks }
    }

    /// Waits until `count` more operations have succeeded.
    ///
    /// # Errors
    /// That takes longer than [`WAIT_MAX`].
    pub async fn wait_for_operations(&self, count: u64) -> Result<(), Failure> {
        let succeeded = || self.clients.succeeded.load(Ordering::Relaxed);
        let enough = succeeded() + count;
        let deadline = Instant::now() + WAIT_MAX;
        while succeeded() < enough {
            if Instant::now() > deadline {
                return Err("too few operations succeed although a quorum is serving".to_owned());
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    pub fn member_of(client: u64) -> usize {
        usize::try_from(client / CLIENTS_PER_MEMBER_MAX).expect("few members")
    }

    /// Stops the clients and waits for their calls in flight.
    ///
    /// # Errors
    /// A client panicked.
    pub async fn stop(mut self) -> Result<Recorded, Failure> {
        self.clients.stopped.store(true, Ordering::Relaxed);
        let mut all = Recorded::default();
        while let Some(done) = self.tasks.join_next().await {
            let done = done.map_err(|e| format!("a client: {e}"))?;
            all.operations.extend(done.operations);
            all.leases.extend(done.leases);
        }
        Ok(all)
    }
}

impl Clients {
    fn are_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Counts one successful operation.
    fn count(&self) {
        self.succeeded.fetch_add(1, Ordering::Relaxed);
    }
}

impl Clock {
    pub fn start() -> Clock {
        Clock(Instant::now())
    }

    /// Returns a seed derived from the wall clock.
    pub fn seed() -> u64 {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
        now.as_secs() << 20 | u64::from(now.subsec_micros())
    }

    pub fn now(self) -> Timestamp {
        u64::try_from(self.0.elapsed().as_nanos()).expect("runs are short")
    }
}

/// Returns the outcome to record for a call that ended with an error.
fn error_outcome(error: &CallError) -> Outcome {
    match error {
        CallError::NotSent(_) | CallError::Refused(_) => Outcome::Failed,
        CallError::Unknown(_) => Outcome::Unknown,
    }
}
