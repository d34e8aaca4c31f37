//! Watchers of the whole key space: long-lived ones that reconnect after faults, and one-off reads of the history.

use super::{CALL_TIMEOUT, Clock};
use crate::Failure;
use crate::api::Api;
use crate::testbed::{POLL, WAIT_MAX};
use history::{Change, Timestamp};
use proto::etcdserverpb as pb;
use proto::mvccpb::{Event as Wire, event::EventType};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Limit on a watcher's queued events. The watcher stops reading while the queue is full.
const QUEUED_EVENTS_MAX: usize = 1 << 17;

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub revision: i64,
    pub change: Change,
    /// When the watcher received the event.
    pub at: Timestamp,
}

/// Watches a member from a given revision on, reopening the stream whenever it breaks.
#[derive(Debug)]
pub struct Watcher {
    pub member: usize,
    events: mpsc::Receiver<Result<Event, Failure>>,
    task: JoinHandle<()>,
}

impl Watcher {
    pub fn start(member: usize, first: i64, clock: Clock) -> Watcher {
        let (sender, events) = mpsc::channel(QUEUED_EVENTS_MAX);
        Watcher { member, events, task: tokio::spawn(watch(member, first, clock, sender)) }
    }

    /// Receives events until one at `revision` or later has arrived. `from` collects them.
    ///
    /// # Errors
    /// No event arrived within [`WAIT_MAX`], or the member canceled the watch.
    pub async fn through(&mut self, revision: i64, from: &mut Vec<Event>) -> Result<(), Failure> {
        while from.last().is_none_or(|event| event.revision < revision) {
            match tokio::time::timeout(WAIT_MAX, self.events.recv()).await {
                Ok(Some(event)) => from.push(event?),
                Ok(None) => return Err("the watcher has ended".to_owned()),
                Err(_) => {
                    let last = from.last().map_or(0, |event| event.revision);
                    let member = self.member;
                    return Err(format!("the watcher of member {member} gets nothing after revision {last}"));
                }
            }
        }
        Ok(())
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn watch(member: usize, mut next: i64, clock: Clock, events: mpsc::Sender<Result<Event, Failure>>) {
    let mut api = Api::new(member, CALL_TIMEOUT);
    while !events.is_closed() {
        if let Ok((_sender, mut responses)) = api.watch(next).await {
            while let Ok(Some(response)) = responses.message().await {
                if response.canceled {
                    let reason = format!("the watch from {next} was canceled: {response:?}");
                    // The receiver is gone only when the test is over.
                    let _ = events.send(Err(reason)).await;
                    return;
                }
                for event in response.events {
                    let event = from_wire(event, clock.now());
                    next = event.revision + 1;
                    if events.send(Ok(event)).await.is_err() {
                        return;
                    }
                }
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Reads the events of the revisions `first..=last` from a member, waiting for it to catch up.
///
/// # Errors
/// The watch fails or times out.
pub async fn history(member: usize, first: i64, last: i64, clock: Clock) -> Result<Vec<Event>, Failure> {
    let mut events: Vec<Event> = Vec::new();
    if first > last {
        return Ok(events);
    }
    let (_sender, mut responses) = Api::new(member, CALL_TIMEOUT).watch(first).await?;
    // All events of a revision arrive in one response.
    while events.last().is_none_or(|event| event.revision < last) {
        let response: pb::WatchResponse = tokio::time::timeout(WAIT_MAX, responses.message())
            .await
            .map_err(|_| format!("member {member}: the history from {first} to {last} timed out"))?
            .map_err(|status| status.to_string())?
            .ok_or("the watch ended")?;
        if response.canceled {
            return Err(format!("member {member}: the watch from {first} was canceled: {response:?}"));
        }
        events.extend(response.events.into_iter().map(|event| from_wire(event, clock.now())));
    }
    events.retain(|event| event.revision <= last);
    Ok(events)
}

fn from_wire(event: Wire, at: Timestamp) -> Event {
    let put = event.r#type() == EventType::Put;
    let kv = event.kv.unwrap_or_default();
    let revision = kv.mod_revision;
    let change = if put { Change::put(kv.key, kv.value, kv.lease) } else { Change::delete(kv.key) };
    Event { revision, change, at }
}
