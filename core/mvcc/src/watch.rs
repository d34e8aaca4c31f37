//! Watches: matches changes to watchers and queues their events. Start at [`Hub`].
//!
//! Apply passes its changes to [`Hub::notify`], which only queues responses ([`Delivery`]), so apply never waits for a
//! client. A watcher stops getting live changes if its stream is blocked because the client reads too slowly, or if a
//! turn has queued 1 MB for the stream or 16 MB for all streams, less if memory is short. Reader threads then read the
//! missed changes from history ([`Hub::catch_up`]) in passes of 256 KB or 1,000 revisions, and each pass queues about
//! 2 MB at most. No event is lost.
//!
//! Invariants: a watcher gets each revision at most once, in order; its events of one revision are in one delivery; a
//! change is encoded once for all watchers that receive it together; after events or a progress notification with the
//! revision `r`, a watcher gets no event at or below `r`.

mod delivery;
mod event;
mod held;
mod hub;
mod intervals;
mod ranges;
mod stream;

pub use delivery::{Delivery, StreamId};
pub use event::{ColdRow, Event};
pub use hub::{
    ALL_QUEUED_BYTES_MAX, CatchUp, Create, Filters, Hub, PASS_QUEUED_BYTES_MAX, REVISIONS_PER_PASS_MAX,
    Refused, WATCHERS_PER_SLICE,
};
pub use stream::QUEUED_BYTES_MAX;
