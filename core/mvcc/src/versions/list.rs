//! The earlier versions of one key, oldest first.

use super::KeyState;
use crate::Revision;
use prefetch_index::prefetch_index;

#[derive(Debug)]
pub(super) enum VersionList {
    /// The compact form, 8 bytes per version, for the usual history: consecutive puts, each with sub-revision 0.
    Puts { created: i64, first_version: i64, revisions: Vec<i64> },
    /// The general form, 32 bytes per version, for a history with tombstones or other sub-revisions.
    Full(Vec<KeyState>),
}

impl Default for VersionList {
    fn default() -> Self {
        VersionList::Puts { created: 0, first_version: 0, revisions: Vec::new() }
    }
}

impl VersionList {
    pub fn len(&self) -> usize {
        match self {
            VersionList::Puts { revisions, .. } => revisions.len(),
            VersionList::Full(states) => states.len(),
        }
    }

    pub fn get(&self, index: usize) -> KeyState {
        match self {
            VersionList::Puts { created, first_version, revisions } => {
                let first = KeyState::first(Revision { main: revisions[index], sub: 0 });
                KeyState { created: *created, version: first_version + index as i64, ..first }
            }
            VersionList::Full(states) => states[index],
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = KeyState> {
        (0..self.len()).map(|index| self.get(index))
    }

    /// The number of versions that are older than `change`.
    pub fn count_before(&self, change: Revision) -> usize {
        match self {
            VersionList::Puts { revisions, .. } => {
                revisions.partition_point(|&main| Revision { main, sub: 0 } < change)
            }
            VersionList::Full(states) => states.partition_point(|state| state.at() < change),
        }
    }

    /// Prefetches the memory that the next [`VersionList::push`] writes, or copies if the list must grow.
    pub fn prefetch_end(&self) {
        match self {
            VersionList::Puts { revisions, .. } => {
                prefetch_index(revisions, revisions.len().saturating_sub(1))
            }
            VersionList::Full(states) => prefetch_index(states, states.len()),
        }
    }

    pub fn push(&mut self, state: KeyState) {
        match self {
            VersionList::Puts { created, first_version, revisions } => {
                if revisions.is_empty() {
                    *created = state.created;
                    *first_version = state.version;
                }

                let is_next = first_version.checked_add(revisions.len() as i64) == Some(state.version);
                if is_next && state.created == *created && state.at().sub == 0 {
                    revisions.push(state.at().main);
                } else {
                    *self = VersionList::Full(self.iter().chain([state]).collect());
                }
            }
            VersionList::Full(states) => states.push(state),
        }
    }

    /// Removes the oldest `count` versions, which must not be all of them, and returns them.
    pub fn remove_oldest(&mut self, count: usize) -> VersionList {
        if count == 0 {
            return VersionList::default();
        }

        let rest = match self {
            VersionList::Puts { created, first_version, revisions } => VersionList::Puts {
                created: *created,
                first_version: *first_version + count as i64,
                revisions: revisions.split_off(count),
            },
            VersionList::Full(states) => VersionList::Full(states.split_off(count)),
        };
        std::mem::replace(self, rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn both_forms_behave_like_a_vector(steps in prop::collection::vec(0..20u8, 1..30)) {
            let (mut list, mut states) = (VersionList::default(), Vec::<KeyState>::new());
            for (main, &step) in (2..).zip(&steps) {
                let at = Revision { main, sub: i64::from(step == 0) };
                let put = states.last().map_or(KeyState::first(at), |last| last.put(at));
                let state = if step == 1 { KeyState::tombstone(at) } else { put };
                list.push(state);
                states.push(state);
                if step == 2 {
                    prop_assert!(list.remove_oldest(states.len() / 2).iter().eq(states.drain(..states.len() / 2)));
                }
                prop_assert_eq!(&list.iter().collect::<Vec<_>>(), &states);
            }
            for (index, state) in states.iter().enumerate() {
                prop_assert_eq!(list.count_before(state.at()), index);
                prop_assert_eq!(list.count_before(Revision { sub: 2, ..state.at() }), index + 1);
            }
            let is_compact = matches!(list, VersionList::Puts { .. });
            prop_assert!(is_compact || steps.iter().any(|step| *step < 2));
        }
    }
}
