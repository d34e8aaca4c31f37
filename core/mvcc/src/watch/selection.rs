//! The changes that a watcher asks for.

use crate::{Change, KeyRange};

/// Which events a watcher does not want.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Filters {
    pub no_put: bool,
    pub no_delete: bool,
}

impl Filters {
    pub(super) fn allow(self, change: &Change) -> bool {
        if change.tombstone { !self.no_delete } else { !self.no_put }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Selection {
    pub range: KeyRange,
    pub filters: Filters,
    pub prev_kv: bool,
}
