//! Watches: matches changes to watchers and queues their events. Start at [`Hub`].
//!
//! Apply passes its changes to [`Hub::notify`], which only queues responses ([`Delivery`]), so apply never waits for a client. A
//! watcher stops getting live changes if its stream is blocked because the client reads too slowly, or if one turn of the main
//! loop has queued too many bytes. It then gets the missed changes from the database ([`Hub::catch_up`]). No event is lost.
//!
//! Invariants: a watcher gets each revision at most once, in order; its events of one revision are in one delivery; the
//! hub neither copies a row nor waits for the disk; after events or a progress notification with the revision `r`, a
//! watcher gets no event at or below `r`.

mod changes;
mod delivery;
mod event;
mod hub;
mod pass;
mod ranges;
mod selection;
mod stored;
mod stream;

pub use changes::LOADED_EVENTS_MAX;
pub use delivery::{Delivery, Events, StreamId};
pub use event::{Event, EventId, SHARED_BYTES_MIN};
pub use hub::{ALL_QUEUED_BYTES_MAX, Create, Hub, PASS_QUEUED_BYTES_MAX, Refused, WATCHERS_PER_SLICE};
pub use pass::{CatchUp, History, REVISIONS_PER_PASS_MAX};
pub use selection::Filters;
pub use stored::{Allowance, Part, RESPONSE_BYTES_MAX, StoredEvents};
pub use stream::QUEUED_BYTES_MAX;
