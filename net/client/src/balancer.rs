//! Keeps one connection per endpoint and picks among them round robin.
//!
//! While no endpoint is connected, [`Balancer::pick`] waits. Retrying calls is left to the client.
//!
//! An endpoint connects when a pick finds it without an open connection. Its task tries immediately, and after that with
//! exponential backoff. The mutex guards the table that tasks and callers share, and is never held across an await.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;

use crate::channel::Channel;
use crate::config::Config;
use crate::connect::connect;
use crate::endpoint::Endpoint;

/// The delay after the first failed attempt to connect, as in gRPC's connection backoff.
const BACKOFF_FIRST: Duration = Duration::from_secs(1);
/// The factor by which the delay grows after each further failure, as in gRPC.
const BACKOFF_FACTOR: f64 = 1.6;
/// The longest delay between attempts to connect. With gRPC's two minutes, one connection of the proxy could grant a lease
/// long before another can renew it.
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// A connected endpoint as [`Balancer::pick`] returns it.
#[derive(Debug)]
pub(crate) struct Picked {
    pub(crate) channel: Channel,
    /// Becomes true when the endpoint is removed from the balancer.
    pub(crate) is_removed: watch::Receiver<bool>,
}

#[derive(Debug)]
pub(crate) struct Balancer {
    config: Config,
    table: Mutex<Table>,
    /// Notified when an endpoint has connected, or the endpoints have changed.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Table {
    slots: Vec<Slot>,
    /// The slot that the next pick tries first.
    next: usize,
    last_error: Option<String>,
}

#[derive(Debug)]
struct Slot {
    endpoint: String,
    state: State,
    is_removed: watch::Sender<bool>,
}

#[derive(Debug)]
enum State {
    Idle,
    Connecting(AbortHandle),
    Connected(Channel),
}

impl Drop for Slot {
    fn drop(&mut self) {
        if let State::Connecting(task) = &self.state {
            task.abort();
        }
    }
}

impl Balancer {
    pub(crate) fn new(config: &Config) -> Arc<Balancer> {
        let balancer = Balancer { config: config.clone(), table: Mutex::default(), changed: Notify::new() };
        balancer.set_endpoints(&config.endpoints);
        Arc::new(balancer)
    }

    /// Replaces the endpoints, and keeps the connections of those that stay. A repeated endpoint counts once, as in grpc-go.
    pub(crate) fn set_endpoints(&self, endpoints: &[String]) {
        let mut table = lock(&self.table);
        for slot in table.slots.extract_if(.., |slot| !endpoints.contains(&slot.endpoint)) {
            slot.is_removed.send_replace(true);
        }

        for endpoint in endpoints {
            if table.slots.iter().all(|slot| slot.endpoint != *endpoint) {
                let is_removed = watch::Sender::new(false);
                table.slots.push(Slot { endpoint: endpoint.clone(), state: State::Idle, is_removed });
            }
        }
        self.changed.notify_waiters();
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        lock(&self.table).slots.iter().map(|slot| slot.endpoint.clone()).collect()
    }

    /// Waits until an endpoint is connected, and returns the next one in round-robin order. Needs a tokio runtime.
    pub(crate) async fn pick(self: &Arc<Self>) -> Picked {
        loop {
            // `notify_waiters` wakes only the futures that exist, so this one is made before the look at the table.
            let changed = self.changed.notified();
            if let Some(picked) = self.try_pick() {
                return picked;
            }
            changed.await;
        }
    }

    /// Returns the latest connection error, which grpc-go reports for a call that times out without a connection.
    pub(crate) fn last_error(&self) -> Option<String> {
        lock(&self.table).last_error.clone()
    }

    fn try_pick(self: &Arc<Self>) -> Option<Picked> {
        let mut table = lock(&self.table);
        for slot in &mut table.slots {
            let needs_connection = match &slot.state {
                State::Idle => true,
                State::Connecting(_) => false,
                State::Connected(channel) => channel.is_closed(),
            };
            if needs_connection {
                let task = keep_trying(Arc::downgrade(self), slot.endpoint.clone(), self.config.clone());
                slot.state = State::Connecting(tokio::spawn(task).abort_handle());
            }
        }

        for _ in 0..table.slots.len() {
            let at = table.next % table.slots.len();
            table.next = at + 1;
            if let Slot { state: State::Connected(channel), is_removed, .. } = &table.slots[at] {
                return Some(Picked { channel: channel.clone(), is_removed: is_removed.subscribe() });
            }
        }
        None
    }

    fn publish(&self, endpoint: &str, channel: Channel) {
        if let Some(slot) = lock(&self.table).slots.iter_mut().find(|slot| slot.endpoint == endpoint) {
            slot.state = State::Connected(channel);
        }
        self.changed.notify_waiters();
    }
}

async fn keep_trying(balancer: Weak<Balancer>, endpoint: String, config: Config) {
    let mut pause = BACKOFF_FIRST;
    loop {
        let connected = connect(&Endpoint::parse(&endpoint), &config).await;
        match (balancer.upgrade(), connected) {
            (None, _) => return,
            (Some(balancer), Ok(channel)) => return balancer.publish(&endpoint, channel),
            (Some(balancer), Err(text)) => {
                log::debug!(target: config.logger, endpoint = endpoint.as_str(), error = text.as_str();
                    "connection attempt failed");
                lock(&balancer.table).last_error = Some(text);
            }
        }

        tokio::time::sleep(pause).await;
        pause = pause.mul_f64(BACKOFF_FACTOR).min(BACKOFF_MAX);
    }
}

/// Locks a mutex and ignores poisoning: a panic cannot leave the values guarded in this crate inconsistent.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
