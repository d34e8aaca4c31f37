//! A map from key prefixes to values, which finds all prefixes of a key with few lookups.

use foldhash::HashMap;

/// A map from key prefixes to values. Its hash function is seeded randomly, so no output may depend on the order of
/// [`Prefixes::iter`].
#[derive(Debug)]
pub(super) struct Prefixes<T> {
    values: HashMap<Box<[u8]>, T>,
    /// Each distinct pair of length and last byte among the map's prefixes, in ascending order, with the number of
    /// prefixes that have it. A prefix of a key needs a hash lookup only if it matches one of these pairs.
    ends: Vec<(End, usize)>,
}

/// The length of a prefix, and its last byte.
type End = (usize, Option<u8>);

fn end(prefix: &[u8]) -> End {
    (prefix.len(), prefix.last().copied())
}

/// Yields the prefixes of `key` whose length and last byte match an entry of `ends`, the shortest first. Only these can
/// be in the map.
#[inline]
fn candidates<'k>(ends: &[(End, usize)], key: &'k [u8]) -> impl Iterator<Item = &'k [u8]> {
    let starts = ends.iter().map_while(|((length, last), _)| Some((key.get(..*length)?, *last)));
    starts.filter_map(|(start, last)| (start.last().copied() == last).then_some(start))
}

impl<T> Default for Prefixes<T> {
    fn default() -> Prefixes<T> {
        Prefixes { values: HashMap::default(), ends: Vec::new() }
    }
}

impl<T> Prefixes<T> {
    #[inline]
    pub fn len(&self) -> usize {
        self.values.len()
    }

    #[inline]
    pub fn get(&self, prefix: &[u8]) -> Option<&T> {
        self.values.get(prefix)
    }

    pub fn get_mut(&mut self, prefix: &[u8]) -> Option<&mut T> {
        self.values.get_mut(prefix)
    }

    /// Adds a prefix that the map does not have.
    pub fn insert(&mut self, prefix: &[u8], value: T) {
        assert!(self.values.insert(prefix.into(), value).is_none(), "the prefix is new");
        match self.ends.binary_search_by_key(&end(prefix), |(end, _)| *end) {
            Ok(at) => self.ends[at].1 += 1,
            Err(at) => self.ends.insert(at, (end(prefix), 1)),
        }
    }

    pub fn remove(&mut self, prefix: &[u8]) -> Option<T> {
        let value = self.values.remove(prefix)?;
        let at = self.ends.partition_point(|(other, _)| *other < end(prefix));
        self.ends[at].1 -= 1;
        if self.ends[at].1 == 0 {
            self.ends.remove(at);
        }
        Some(value)
    }

    /// Yields the prefixes of `key` that are in the map, each with its value.
    #[inline]
    pub fn of_key<'k>(&self, key: &'k [u8]) -> impl Iterator<Item = (&'k [u8], &T)> {
        candidates(&self.ends, key).filter_map(|prefix| Some((prefix, self.values.get(prefix)?)))
    }

    /// Like [`Prefixes::of_key`], but `visit` may change the values.
    #[inline]
    pub fn update(&mut self, key: &[u8], mut visit: impl FnMut(&[u8], &mut T)) {
        for prefix in candidates(&self.ends, key) {
            if let Some(value) = self.values.get_mut(prefix) {
                visit(prefix, value);
            }
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &T)> {
        self.values.iter().map(|(prefix, value)| (&**prefix, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&[u8], &mut T)> {
        self.values.iter_mut().map(|(prefix, value)| (&**prefix, value))
    }
}
