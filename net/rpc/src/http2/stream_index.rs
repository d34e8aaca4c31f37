//! Maps the IDs of a connection's open streams to their slots.
//!
//! The client chooses the IDs, and could make them collide in a hash table. But it must choose them in ascending order,
//! so appending keeps an array sorted, and a lookup is at worst a binary search. Invariant: the entries of ended streams
//! outnumber those of open ones by at most [`ENDED_SLACK`].

/// The slot in the entry of a stream that has ended.
const ENDED: u32 = u32::MAX;
/// Extra entries of ended streams, which make compactions rare while few streams are open.
const ENDED_SLACK: usize = 32;

#[derive(Clone, Copy, Debug)]
struct Entry {
    id: u32,
    slot: u32,
}

#[derive(Debug, Default)]
pub(super) struct StreamIndex {
    /// Ascending by stream ID.
    entries: Vec<Entry>,
    open_count: usize,
}

impl StreamIndex {
    #[inline]
    pub(super) fn push(&mut self, id: u32, slot: usize) {
        assert!(self.entries.last().is_none_or(|last| last.id < id), "stream IDs ascend");
        self.entries.push(Entry { id, slot: slot as u32 });
        self.open_count += 1;
    }

    #[inline]
    pub(super) fn get(&self, id: u32) -> Option<usize> {
        let slot = self.entries[self.position(id)?].slot;
        (slot != ENDED).then_some(slot as usize)
    }

    /// Removes a stream, which must be open.
    #[inline]
    pub(super) fn remove(&mut self, id: u32) {
        self.open_count -= 1;
        if self.open_count == 0 {
            self.entries.clear();
            return;
        }

        let position = self.position(id).expect("an open stream has an entry");
        self.entries[position].slot = ENDED;
        if self.entries.len() > 2 * self.open_count + ENDED_SLACK {
            self.entries.retain(|entry| entry.slot != ENDED);
        }
    }

    #[inline]
    fn position(&self, id: u32) -> Option<usize> {
        // Clients normally use every odd number, so the ID of a recent stream gives its distance from the end.
        let last = self.entries.last()?.id;
        let guess = (self.entries.len() - 1).wrapping_sub((last.wrapping_sub(id) / 2) as usize);
        if self.entries.get(guess).is_some_and(|entry| entry.id == id) {
            return Some(guess);
        }
        self.entries.binary_search_by_key(&id, |entry| entry.id).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn the_index_equals_a_map_and_stays_small(
            steps in prop::collection::vec((1u32..3, prop::collection::vec(any::<prop::sample::Index>(), 0..2)), 0..400),
            removals_per_step in 1usize..3,
        ) {
            let (mut index, mut model, mut last) = (StreamIndex::default(), BTreeMap::new(), 1);
            for (slot, (gap, removed)) in steps.into_iter().enumerate() {
                last += 2 * gap;
                index.push(last, slot);
                model.insert(last, slot);
                for choice in removed.iter().cycle().take(removals_per_step.min(model.len())) {
                    let id = *model.keys().nth(choice.index(model.len())).unwrap();
                    prop_assert_eq!(index.get(id), model.remove(&id));
                    index.remove(id);
                }
                prop_assert!(index.entries.len() <= 2 * model.len() + ENDED_SLACK);
            }
            for id in 0..last + 5 {
                prop_assert_eq!(index.get(id), model.get(&id).copied());
            }
        }
    }
}
