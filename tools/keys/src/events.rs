//! Reads the past events of a key or a range with a watch, and finds their end.
//!
//! The end is an event at or after the last revision of interest, or a progress notification. A member sends that only
//! after all earlier events. Go etcd drops a progress request while the watcher catches up, so the request is repeated.

use std::time::Duration;

use client::{CallOptions, method};
use proto::{
    etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, watch_request::RequestUnion},
    mvccpb::Event,
};
use tokio::time::{Instant, timeout};

use crate::{cluster::Cluster, error::Error};

/// The pause between progress requests doubles within these bounds. Go etcd serves watchers that catch up every 100 ms.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(2);
const POLL_PAUSE_MAX: Duration = Duration::from_millis(50);
/// A watch may be silent for this long, or for the time limit of a call. A member may read the history of all keys for it.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The first version of Go etcd whose progress notifications cannot overtake events.
const ORDERED_PROGRESS: [u64; 3] = [3, 5, 13];
/// The pause before a progress request to an older member, in which it most likely catches up.
const UNORDERED_PAUSE: Duration = Duration::from_secs(2);

pub struct Events<'a> {
    pub key: &'a [u8],
    /// Empty for one key.
    pub range_end: Vec<u8>,
    pub first_revision: i64,
    pub last_revision: i64,
    pub end: End,
}

/// How the end of the events is recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The key has an event at the last revision.
    Event,
    Progress,
    /// The member may send a progress notification before earlier events.
    UnorderedProgress,
}

impl End {
    /// The end for a key that does not exist, on a member of this version.
    pub fn of_version(version: &str) -> End {
        let numbers: Vec<u64> = version.split(['.', '-']).map_while(|part| part.parse().ok()).collect();
        if numbers.len() >= 3 && numbers[..] < ORDERED_PROGRESS[..] {
            End::UnorderedProgress
        } else {
            End::Progress
        }
    }
}

impl Events<'_> {
    /// Passes on each event. If the first revision is compacted, the error has the revision of the compaction.
    pub async fn read(
        &self,
        cluster: &Cluster,
        mut take: impl FnMut(Event) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let create = WatchCreateRequest {
            key: self.key.to_vec().into(),
            range_end: self.range_end.clone().into(),
            start_revision: self.first_revision,
            fragment: true,
            ..WatchCreateRequest::default()
        };

        let call = CallOptions { require_leader: true, ..CallOptions::default() };
        let open = cluster.client.duplex(&method::WATCH, call, request(RequestUnion::CreateRequest(create)));
        let (sender, mut receiver) =
            timeout(cluster.timeout, open).await.map_err(|_| client::Error::DeadlineExceeded)??;

        let mut pause = if self.end == End::UnorderedProgress { UNORDERED_PAUSE } else { POLL_PAUSE_MIN };
        let mut heard = Instant::now();
        let mut is_created = false;
        loop {
            let Ok(response) = timeout(pause, receiver.next()).await else {
                if heard.elapsed() > SILENCE_MAX.max(cluster.timeout) {
                    return Err(client::Error::DeadlineExceeded.into());
                }
                if is_created && self.end != End::Event {
                    let progress = request(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                    sender.send(progress);
                }
                pause = pause.max((pause * 2).min(POLL_PAUSE_MAX));
                continue;
            };

            let response = response?.ok_or(client::Error::UnexpectedEof)?;
            if response.compact_revision != 0 {
                return Err(Error::Compacted(response.compact_revision));
            }
            if response.canceled {
                return Err(Error::WatchEnded(client::Error::Plain(response.cancel_reason)));
            }

            let mut reached = 0;
            if response.created || !response.events.is_empty() {
                heard = Instant::now();
                is_created = true;
            } else {
                // This is a progress notification.
                reached = response.header.unwrap_or_default().revision;
            }
            for event in response.events {
                reached = event.kv.as_ref().map_or(0, |row| row.mod_revision);
                if reached <= self.last_revision {
                    take(event)?;
                }
            }

            // The events of one revision may continue in the next fragment.
            if reached > self.last_revision || reached == self.last_revision && !response.fragment {
                return Ok(());
            }
        }
    }
}

fn request(union: RequestUnion) -> WatchRequest {
    WatchRequest { request_union: Some(union) }
}

#[cfg(test)]
mod tests {
    use super::End;

    #[test]
    fn old_members_are_recognized() {
        assert_eq!(["3.5.0", "3.5.12"].map(End::of_version), [End::UnorderedProgress; 2]);
        assert_eq!(["3.5.13", "3.10.0", "3.8.0-alpha.0", ""].map(End::of_version), [End::Progress; 4]);
    }
}
