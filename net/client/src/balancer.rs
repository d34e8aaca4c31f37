//! Keeps one connection per endpoint and picks among them round robin.
//!
//! While no endpoint is connected, [`Balancer::pick`] waits. Retrying calls is left to the client.
//!
//! Each endpoint has a task that connects, publishes the channel and sleeps until a caller reports it broken. The task
//! then reconnects, first immediately and after that with exponential backoff. The mutex guards the table that tasks
//! and callers share, and is never held across an await.
//!
//! Invariant: an endpoint's `generation` grows by one with every channel published for it, so that a late report about
//! an earlier, broken channel can be ignored.

use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use crate::config::Config;
use crate::connect::{connect, tls_text};
use crate::endpoint::Endpoint;

/// The delay after the first failed attempt to connect, as in gRPC's connection backoff.
const BACKOFF_FIRST: Duration = Duration::from_secs(1);
/// The factor by which the delay grows after each further failure, as in gRPC.
const BACKOFF_FACTOR: f64 = 1.6;
/// The longest delay between attempts to connect, as in gRPC.
const BACKOFF_MAX: Duration = Duration::from_secs(120);

/// A connected endpoint as [`Balancer::pick`] returns it.
#[derive(Debug, Clone)]
pub(crate) struct Picked {
    pub(crate) channel: Channel,
    slot: usize,
    generation: u64,
}

#[derive(Debug)]
pub(crate) struct Balancer {
    shared: Arc<Shared>,
    config: Config,
    /// The connection tasks, started by the first pick. Dropping the set aborts them.
    tasks: Mutex<Option<JoinSet<()>>>,
}

#[derive(Debug)]
struct Shared {
    table: Mutex<Table>,
    /// Notified when a channel is published.
    changed: Notify,
    /// One per endpoint; notified when that endpoint's channel is reported broken.
    broken: Vec<Notify>,
}

#[derive(Debug)]
struct Table {
    slots: Vec<Slot>,
    /// The slot that the next pick tries first.
    next: usize,
    last_error: Option<String>,
}

/// The connection state of one endpoint.
#[derive(Debug, Default)]
struct Slot {
    channel: Option<Channel>,
    generation: u64,
}

impl Balancer {
    pub(crate) fn new(config: &Config) -> Balancer {
        let count = config.endpoints.len();
        let table = Table { slots: (0..count).map(|_| Slot::default()).collect(), next: 0, last_error: None };
        let broken = (0..count).map(|_| Notify::new()).collect();
        let shared = Arc::new(Shared { table: Mutex::new(table), changed: Notify::new(), broken });
        Balancer { shared, config: config.clone(), tasks: Mutex::new(None) }
    }

    /// Waits until an endpoint is connected, and returns the next one in round-robin order. Needs a tokio runtime.
    pub(crate) async fn pick(&self) -> Picked {
        self.start();

        loop {
            // Register before looking at the table: `notify_waiters` wakes only the callers that already wait.
            let changed = self.shared.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();

            if let Some(picked) = self.shared.table().pick() {
                return picked;
            }
            changed.await;
        }
    }

    /// Reports that a call failed because its connection broke, so that the endpoint's task reconnects.
    pub(crate) fn report_broken(&self, picked: &Picked, error: &(dyn Error + 'static)) {
        // Record a TLS error as a failure to connect: in TLS 1.3, a client learns that its certificate was refused only
        // after it has finished its side of the handshake.
        if let Some(text) = tls_text(error) {
            self.shared.table().last_error = Some(format!("error reading server preface: {text}"));
        }

        if self.shared.table().invalidate(picked.slot, picked.generation) {
            self.shared.broken[picked.slot].notify_one();
        }
    }

    /// Returns the latest connection error, which grpc-go reports for a call that times out without a connection.
    pub(crate) fn last_error(&self) -> Option<String> {
        self.shared.table().last_error.clone()
    }

    fn start(&self) {
        let mut tasks = lock(&self.tasks);
        if tasks.is_some() {
            return;
        }

        let mut set = JoinSet::new();
        for (slot, text) in self.config.endpoints.iter().enumerate() {
            set.spawn(keep_connected(
                Arc::clone(&self.shared),
                slot,
                Endpoint::parse(text),
                self.config.clone(),
            ));
        }
        *tasks = Some(set);
    }
}

impl Shared {
    fn table(&self) -> MutexGuard<'_, Table> {
        lock(&self.table)
    }
}

impl Table {
    fn pick(&mut self) -> Option<Picked> {
        let count = self.slots.len();
        let slot =
            (0..count).map(|step| (self.next + step) % count).find(|i| self.slots[*i].channel.is_some())?;
        self.next = (slot + 1) % count;

        let Slot { channel, generation } = &self.slots[slot];
        channel.clone().map(|channel| Picked { channel, slot, generation: *generation })
    }

    fn publish(&mut self, slot: usize, channel: Channel) {
        let slot = &mut self.slots[slot];
        slot.generation += 1;
        slot.channel = Some(channel);
    }

    /// Removes the slot's channel if it still has this `generation`. Returns false if that channel was already removed
    /// or replaced.
    fn invalidate(&mut self, slot: usize, generation: u64) -> bool {
        let slot = &mut self.slots[slot];
        slot.generation == generation && slot.channel.take().is_some()
    }
}

async fn keep_connected(shared: Arc<Shared>, slot: usize, endpoint: Endpoint, config: Config) {
    let mut pause = BACKOFF_FIRST;
    loop {
        match connect(&endpoint, &config).await {
            Ok(channel) => {
                shared.table().publish(slot, channel);
                shared.changed.notify_waiters();

                shared.broken[slot].notified().await;
                pause = BACKOFF_FIRST;
            }
            Err(text) => {
                log::debug!(target: config.logger, endpoint = config.endpoints[slot].as_str(), error = text.as_str();
                    "connection attempt failed");
                shared.table().last_error = Some(text);

                tokio::time::sleep(pause).await;
                pause = pause.mul_f64(BACKOFF_FACTOR).min(BACKOFF_MAX);
            }
        }
    }
}

/// Locks a mutex and ignores poisoning: a panic cannot leave the values guarded in this crate inconsistent.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(count: usize) -> Table {
        Table { slots: (0..count).map(|_| Slot::default()).collect(), next: 0, last_error: None }
    }

    fn channel() -> Channel {
        tonic::transport::Endpoint::from_static("http://127.0.0.1:1").connect_lazy()
    }

    #[tokio::test]
    async fn connected_endpoints_are_picked_round_robin() {
        let mut table = table(3);
        assert!(table.pick().is_none());
        table.publish(0, channel());
        table.publish(2, channel());
        let order: Vec<usize> = (0..4).map(|_| table.pick().unwrap().slot).collect();
        assert_eq!(order, [0, 2, 0, 2]);
    }

    #[tokio::test]
    async fn a_late_report_does_not_break_the_new_connection() {
        let mut table = table(1);
        table.publish(0, channel());
        let old = table.pick().unwrap();
        assert!(table.invalidate(old.slot, old.generation));
        table.publish(0, channel());
        assert!(!table.invalidate(old.slot, old.generation));
        assert!(table.pick().is_some());
    }
}
