//! The responses that the watch hub ([`super::Hub`]) queues for watch streams.

use super::{Event, StoredEvents};

/// Identifies a watch stream; assigned by the caller.
pub type StreamId = u64;

/// One response for a watch stream, or several if it has many events. Deliveries must be sent in the order in which
/// `Hub::take` returns them.
#[derive(Debug)]
pub enum Delivery {
    Created {
        stream: StreamId,
        watch_id: i64,
        revision: i64,
    },
    Canceled {
        stream: StreamId,
        watch_id: i64,
        revision: i64,
    },
    /// The next revision that the watcher needs has been compacted. The watcher stays registered on its stream until the
    /// client cancels it.
    Compacted {
        stream: StreamId,
        watch_id: i64,
        compact_revision: i64,
    },
    Events {
        stream: StreamId,
        watch_id: i64,
        /// Once these events are sent, the watcher has all its events up to this revision. The store's current revision may
        /// be higher.
        revision: i64,
        fragment: bool,
        events: Events,
    },
    /// A progress notification. A `watch_id` of -1 addresses the whole stream.
    Progress {
        stream: StreamId,
        watch_id: i64,
        revision: i64,
    },
}

/// The events of one [`Delivery`]: either in memory, or still to be read from the database.
#[derive(Debug)]
pub enum Events {
    Loaded(Vec<Event>),
    /// Events that a reader thread must load, because they are too many to hold at once or a `prev_kv` is not in memory.
    Stored(Box<StoredEvents>),
}
