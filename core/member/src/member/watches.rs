//! Feeds the watch hub: with the changes of applied entries, and with history for the watchers that lag.

use crate::{outputs::Outputs, reader::ReadJob};
use mvcc::watch::Hub;
use state::State;

/// Passes the changes of the last applied entry to the watchers.
pub(super) fn notify(hub: &mut Hub, state: &mut State) {
    let (mvcc, buffer) = state.keys_for_watchers();
    hub.notify(mvcc.changes(), mvcc, buffer);
}

/// True if [`catch_up`] would make progress without new input.
pub(super) fn has_work(hub: &Hub) -> bool {
    hub.has_closed() || hub.may_catch_up()
}

pub(super) fn catch_up(hub: &mut Hub, state: &mut State, out: &mut Outputs) {
    hub.remove_closed();

    let (mvcc, buffer) = state.keys_for_watchers();
    if let Some(pass) = hub.catch_up(mvcc, buffer) {
        out.reads.push(ReadJob::History { view: buffer.view(), pass });
    }
}
