//! The responses that the hub queues for watch streams.

use super::Event;

/// Identifies a watch stream; assigned by the caller.
pub type StreamId = u64;

/// Estimated bytes of memory per delivery, excluding its events.
const DELIVERY_BYTES: usize = 100;

/// One response for a stream. Deliveries must be sent in the order in which `Hub::take` returns them.
#[derive(Clone, Debug, PartialEq, Eq)]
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
        events: Vec<Event>,
    },
    /// A progress notification. A `watch_id` of -1 addresses the whole stream.
    Progress {
        stream: StreamId,
        watch_id: i64,
        revision: i64,
    },
}

impl Delivery {
    pub(super) fn stream(&self) -> StreamId {
        match *self {
            Delivery::Created { stream, .. }
            | Delivery::Canceled { stream, .. }
            | Delivery::Compacted { stream, .. }
            | Delivery::Events { stream, .. }
            | Delivery::Progress { stream, .. } => stream,
        }
    }

    pub(super) fn events(&self) -> &[Event] {
        if let Delivery::Events { events, .. } = self { events } else { &[] }
    }
}

/// Estimated bytes of memory of a delivery with these events.
pub(super) fn bytes(events: &[Event]) -> usize {
    DELIVERY_BYTES + events.iter().map(Event::encoded_len).sum::<usize>()
}
