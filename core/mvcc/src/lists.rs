//! A slab of lists, each identified by a number. The slab is divided into chunks of bounded size, because a single
//! large table would be copied whenever it grows, and that would stall a write.

use slab::Slab;

/// Maximum number of lists per chunk.
const CHUNK: usize = 4096;

#[derive(Debug)]
pub(crate) struct Lists<T> {
    chunks: Vec<Slab<T>>,
    /// Indexes of the chunks that are not full.
    open: Vec<usize>,
}

impl<T> Default for Lists<T> {
    fn default() -> Self {
        Lists { chunks: Vec::new(), open: Vec::new() }
    }
}

impl<T: Default> Lists<T> {
    /// Adds an empty list and returns its number.
    pub fn insert(&mut self) -> usize {
        let at = match self.open.last() {
            Some(at) => *at,
            None => {
                self.chunks.push(Slab::new());
                self.open.push(self.chunks.len() - 1);
                self.chunks.len() - 1
            }
        };

        let chunk = &mut self.chunks[at];
        let index = chunk.insert(T::default());
        if chunk.len() == CHUNK {
            self.open.pop();
        }
        at * CHUNK + index
    }

    pub fn get(&self, number: usize) -> Option<&T> {
        self.chunks.get(number / CHUNK)?.get(number % CHUNK)
    }

    pub fn get_mut(&mut self, number: usize) -> Option<&mut T> {
        self.chunks.get_mut(number / CHUNK)?.get_mut(number % CHUNK)
    }

    /// Removes the list with this number. Panics if there is no such list.
    pub fn remove(&mut self, number: usize) -> T {
        let at = number / CHUNK;
        let chunk = &mut self.chunks[at];
        if chunk.len() == CHUNK {
            self.open.push(at);
        }

        let list = chunk.remove(number % CHUNK);
        if chunk.is_empty() {
            // Replace the empty slab, which would otherwise keep its allocation.
            *chunk = Slab::new();
        }
        list
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.chunks.iter().map(Slab::len).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_reused_and_other_lists_are_unaffected() {
        let mut lists = Lists::<Vec<usize>>::default();
        let numbers: Vec<usize> = (0..3 * CHUNK).map(|_| lists.insert()).collect();
        assert_eq!(numbers, (0..3 * CHUNK).collect::<Vec<_>>());
        for number in &numbers {
            lists.get_mut(*number).unwrap().push(*number);
        }
        for number in [CHUNK, 7, 8] {
            lists.remove(number);
            assert!(lists.get(number).is_none() && lists.get_mut(number).is_none());
        }
        let mut again: Vec<usize> = (0..4).map(|_| lists.insert()).collect();
        again.sort_unstable();
        assert_eq!(again, [7, 8, CHUNK, 3 * CHUNK]);
        assert_eq!(lists.len(), 3 * CHUNK + 1);
        assert_eq!(lists.get(9), Some(&vec![9]));
        (CHUNK..2 * CHUNK).for_each(|number| _ = lists.remove(number));
        assert_eq!(lists.chunks[1].capacity(), 0, "an empty chunk takes no memory");
    }
}
