//! The watch hub, and the history reads by which its unsynced watchers catch up, one read at a time.

use crate::{
    outputs::Outputs,
    reader::{HistoryJob, ReadJob},
};
use mvcc::{
    Change,
    watch::{CatchUp, Hub},
};
use state::State;

#[derive(Debug, Default)]
pub(super) struct Watches {
    pub hub: Hub,
    history_in_flight: bool,
}

impl Watches {
    /// True if [`Watches::catch_up`] would make progress without new input.
    pub fn has_work(&self) -> bool {
        self.hub.has_cold_rows()
            || self.hub.has_closed()
            || !self.history_in_flight && self.hub.may_catch_up()
    }

    pub fn catch_up(&mut self, state: &mut State, out: &mut Outputs) {
        self.hub.remove_closed();
        if self.hub.has_cold_rows() {
            out.reads.push(ReadJob::Previous(self.hub.take_cold_rows()));
        }
        if !self.history_in_flight
            && let Some(pass) = self.hub.catch_up(state.revision(), state.mvcc().compact_revision())
        {
            self.history_in_flight = true;
            out.reads.push(ReadJob::History(HistoryJob { view: state.view(), pass }));
        }
    }

    pub fn history_read(
        &mut self,
        pass: CatchUp,
        changes: &[Change],
        next: i64,
        state: &State,
    ) -> Result<(), mvcc::Error> {
        self.history_in_flight = false;
        self.hub.caught_up(pass, changes, next, state.revision(), state.mvcc(), state.buffer())
    }
}
