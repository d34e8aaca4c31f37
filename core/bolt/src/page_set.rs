//! A set of page IDs that is cheap to clone: clones share the unchanged parts of the bitmap. So each commit can keep its
//! own set of the pages that it uses.

use std::sync::Arc;

/// The bitmap of page IDs is divided into parts, which clones of a set share. This is the number of 64-bit words per part.
/// With pages of 4 KiB, a part takes 1 KiB of memory and covers 32 MiB of the file.
const WORDS: usize = 128;
const PART_PAGES: u64 = WORDS as u64 * 64;

#[derive(Clone, Debug, Default)]
pub struct PageSet {
    parts: Vec<Arc<[u64; WORDS]>>,
}

/// The position of a page's bit in a [`PageSet`].
struct Position {
    part: usize,
    word: usize,
    /// A mask that selects the page's bit in its word.
    bit: u64,
}

fn position(id: u64) -> Position {
    Position { part: (id / PART_PAGES) as usize, word: (id % PART_PAGES / 64) as usize, bit: 1 << (id % 64) }
}

impl PageSet {
    pub fn contains(&self, id: u64) -> bool {
        let Position { part, word, bit } = position(id);
        self.parts.get(part).is_some_and(|words| words[word] & bit != 0)
    }

    pub fn insert(&mut self, id: u64) {
        let Position { part, word, bit } = position(id);
        if part >= self.parts.len() {
            self.parts.resize(part + 1, Arc::new([0; WORDS]));
        }
        Arc::make_mut(&mut self.parts[part])[word] |= bit;
    }

    pub fn remove(&mut self, id: u64) {
        let Position { part, word, bit } = position(id);
        if let Some(words) = self.parts.get_mut(part) {
            Arc::make_mut(words)[word] &= !bit;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_keeps_its_pages() {
        let mut set = PageSet::default();
        [3, 2 * PART_PAGES].into_iter().for_each(|id| set.insert(id));
        let copy = set.clone();
        set.remove(3);
        set.insert(PART_PAGES + 64);
        let ids = |set: &PageSet| (0..4 * PART_PAGES).filter(|id| set.contains(*id)).collect::<Vec<_>>();
        assert_eq!(ids(&copy), [3, 2 * PART_PAGES]);
        assert_eq!(ids(&set), [PART_PAGES + 64, 2 * PART_PAGES]);
    }
}
