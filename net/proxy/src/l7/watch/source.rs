//! Makes the requests of upstream watches, and prepares their notifications for the proxy's clients.

use crate::l7::{namespace::Namespace, upstream::Upstream};
use bytes::Bytes;
use client::watch::{Notification, Watcher};
use prost::Message;
use proto::{etcdserverpb::WatchCreateRequest, mvccpb::Event};
use std::sync::Arc;
use tonic::metadata::AsciiMetadataValue;

/// The events of a notification are cut between revisions, into pieces of at most this many bytes. A Go member sends 1,000
/// revisions at once, which can exceed a client's limit on messages, and would be lost whole if its stream were ended.
const PIECE_BYTES_MAX: usize = 64 << 10;

pub type Token = Option<AsciiMetadataValue>;
/// The key and range end of a watch.
pub type Range = (Bytes, Bytes);

#[derive(Clone)]
pub struct Source {
    pub upstream: Arc<Upstream>,
    pub namespace: Namespace,
}

impl Source {
    /// Returns a new upstream stream, which opens when it is first read.
    pub fn watcher(&self, token: &Token) -> Watcher {
        Watcher::without_leader(&self.upstream.client_for_stream(token.clone())).with_created_notify()
    }

    pub fn request(&self, (mut key, mut range_end): Range, start_revision: i64) -> WatchCreateRequest {
        self.namespace.add_prefix(&mut key, &mut range_end);
        WatchCreateRequest {
            key,
            range_end,
            start_revision,
            // Any watcher may join later, so the upstream watch requests both options. Each watcher filters for itself.
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        }
    }

    pub fn pieces(&self, mut notification: Notification) -> impl Iterator<Item = Notification> + use<> {
        for event in &mut notification.events {
            self.namespace.strip_pairs(event.kv.iter_mut().chain(&mut event.prev_kv));
        }
        cut(notification)
    }
}

fn cut(mut whole: Notification) -> impl Iterator<Item = Notification> {
    let mut events = std::mem::take(&mut whole.events).into_iter();
    let mut is_first = true;
    std::iter::from_fn(move || {
        if !std::mem::take(&mut is_first) && events.len() == 0 {
            return None;
        }

        let count = first_piece(events.as_slice());
        let mut piece = Notification { events: events.by_ref().take(count).collect(), ..whole.clone() };
        // A Go member reports its current revision even if older events are still to come. Clients resume after
        // the header's revision, and would miss those events.
        if let Some(last) = piece.events.last() {
            piece.header.revision = revision(last);
        }
        Some(piece)
    })
}

/// Returns the number of events in the first piece, which has at least one revision.
fn first_piece(events: &[Event]) -> usize {
    let mut count = 0;
    let mut bytes = 0;
    for same in events.chunk_by(|a, b| revision(a) == revision(b)) {
        bytes += same.iter().map(Message::encoded_len).sum::<usize>();
        if count > 0 && bytes > PIECE_BYTES_MAX {
            break;
        }
        count += same.len();
    }
    count
}

pub fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::mvccpb::KeyValue;

    #[test]
    fn a_notification_is_cut_only_between_revisions() {
        let event = |mod_revision| {
            let value = vec![0; PIECE_BYTES_MAX * 2 / 5].into();
            Event { kv: Some(KeyValue { mod_revision, value, ..KeyValue::default() }), ..Event::default() }
        };
        let pieces = |revisions: &[i64]| {
            let mut whole = Notification {
                events: revisions.iter().copied().map(event).collect(),
                ..Notification::default()
            };
            whole.header.revision = 9;
            Vec::from_iter(cut(whole).map(|piece| (piece.events.len(), piece.header.revision)))
        };
        assert_eq!(pieces(&[1, 2, 3, 4, 4, 4, 5]), [(2, 2), (1, 3), (3, 4), (1, 5)]);
        assert_eq!(pieces(&[]), [(0, 9)]);
    }
}
