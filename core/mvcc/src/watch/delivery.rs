//! The responses that the hub queues for watch streams.

use super::{Event, StoredEvents};

/// Identifies a watch stream; assigned by the caller.
pub type StreamId = u64;

/// One response for a stream, or several if its events are many. Deliveries must be sent in the order in which `Hub::take` returns them.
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
    /// The watcher's next revision was compacted. The watcher stays on the stream until the client cancels it.
    Compacted {
        stream: StreamId,
        watch_id: i64,
        compact_revision: i64,
    },
    Events {
        stream: StreamId,
        watch_id: i64,
        /// With this delivery, the watcher has all its events up to this revision. The store may be further ahead.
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

/// The events of one delivery.
#[derive(Debug)]
pub enum Events {
    Loaded(Vec<Event>),
    /// The events are too many to load at once, or a previous value is not in memory.
    Stored(Box<StoredEvents>),
}
