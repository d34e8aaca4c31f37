//! A map from the patterns of rules to values, which finds all patterns that match a key with few lookups.

use super::prefixes::Prefixes;
use messages::limits::{Pattern, folder};

/// No output may depend on the order of [`Patterns::iter`].
#[derive(Debug)]
pub(super) struct Patterns<T> {
    plain: Prefixes<T>,
    /// The patterns that end in `*/`, by their base.
    last: Prefixes<T>,
    /// The patterns with a `*` in the middle, by their base and then by their tail.
    middle: Prefixes<Prefixes<T>>,
    len: usize,
}

/// The prefix of a key that a pattern matches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Match<'k> {
    pub prefix: &'k [u8],
    /// The part of `prefix` that the `*` stands for, with its final slash. Empty for a pattern without a wildcard.
    pub folder: &'k [u8],
    /// The position of the `*`, or the length of a pattern without one.
    pub base_bytes: usize,
}

impl<T> Default for Patterns<T> {
    fn default() -> Patterns<T> {
        Patterns {
            plain: Prefixes::default(),
            last: Prefixes::default(),
            middle: Prefixes::default(),
            len: 0,
        }
    }
}

impl<T> Patterns<T> {
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, Pattern { base, tail }: Pattern<'_>) -> Option<&T> {
        match tail {
            None => self.plain.get(base),
            Some([]) => self.last.get(base),
            Some(tail) => self.middle.get(base)?.get(tail),
        }
    }

    pub fn get_mut(&mut self, Pattern { base, tail }: Pattern<'_>) -> Option<&mut T> {
        match tail {
            None => self.plain.get_mut(base),
            Some([]) => self.last.get_mut(base),
            Some(tail) => self.middle.get_mut(base)?.get_mut(tail),
        }
    }

    /// Adds a pattern that the map does not have.
    pub fn insert(&mut self, Pattern { base, tail }: Pattern<'_>, value: T) {
        self.len += 1;
        match tail {
            None => self.plain.insert(base, value),
            Some([]) => self.last.insert(base, value),
            Some(tail) => {
                if self.middle.get(base).is_none() {
                    self.middle.insert(base, Prefixes::default());
                }
                self.middle.get_mut(base).expect("the base was added").insert(tail, value);
            }
        }
    }

    pub fn remove(&mut self, Pattern { base, tail }: Pattern<'_>) -> Option<T> {
        let value = match tail {
            None => self.plain.remove(base)?,
            Some([]) => self.last.remove(base)?,
            Some(tail) => {
                let tails = self.middle.get_mut(base)?;
                let value = tails.remove(tail)?;
                if tails.len() == 0 {
                    self.middle.remove(base);
                }
                value
            }
        };
        self.len -= 1;
        Some(value)
    }

    pub fn iter(&self) -> impl Iterator<Item = (Pattern<'_>, &T)> {
        let plain = self.plain.iter().map(|(base, value)| (Pattern { base, tail: None }, value));
        let last = self.last.iter().map(|(base, value)| (Pattern { base, tail: Some(b"") }, value));
        let middle = self.middle.iter().flat_map(|(base, tails)| {
            tails.iter().map(move |(tail, value)| (Pattern { base, tail: Some(tail) }, value))
        });
        plain.chain(last).chain(middle)
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (Pattern<'_>, &mut T)> {
        let plain = self.plain.iter_mut().map(|(base, value)| (Pattern { base, tail: None }, value));
        let last = self.last.iter_mut().map(|(base, value)| (Pattern { base, tail: Some(b"") }, value));
        let middle = self.middle.iter_mut().flat_map(|(base, tails)| {
            tails.iter_mut().map(move |(tail, value)| (Pattern { base, tail: Some(tail) }, value))
        });
        plain.chain(last).chain(middle)
    }

    /// Calls `visit` for each pattern that matches a prefix of `key`.
    #[inline]
    pub fn each_of_key<'a, 'k>(&'a self, key: &'k [u8], mut visit: impl FnMut(Match<'k>, &'a T)) {
        for (prefix, value) in self.plain.of_key(key) {
            visit(Match::plain(prefix), value);
        }
        for (base, value) in self.last.of_key(key) {
            if let Some(found) = Match::wildcard(key, base) {
                visit(found, value);
            }
        }
        for (base, tails) in self.middle.of_key(key) {
            let Some((found, rest)) = Match::before_tail(key, base) else { continue };
            for (tail, value) in tails.of_key(rest) {
                visit(found.with_tail(key, tail), value);
            }
        }
    }

    /// Like [`Patterns::each_of_key`], but `visit` may change the values.
    #[inline]
    pub fn update(&mut self, key: &[u8], mut visit: impl FnMut(Match<'_>, &mut T)) {
        self.plain.update(key, |prefix, value| visit(Match::plain(prefix), value));
        self.last.update(key, |base, value| {
            if let Some(found) = Match::wildcard(key, base) {
                visit(found, value);
            }
        });
        self.middle.update(key, |base, tails| {
            if let Some((found, rest)) = Match::before_tail(key, base) {
                tails.update(rest, |tail, value| visit(found.with_tail(key, tail), value));
            }
        });
    }

    /// True if another pattern matches exactly the same prefix, and takes precedence. A pattern without a wildcard comes
    /// first, and then the one whose `*` comes earliest, because that one names the prefix's last folders.
    #[inline]
    pub fn is_overridden(&self, found: Match<'_>) -> bool {
        let is_earlier = |(base, tails): (&[u8], &Prefixes<T>)| {
            base.len() < found.base_bytes
                && Match::before_tail(found.prefix, base).is_some_and(|(_, rest)| tails.get(rest).is_some())
        };
        !found.folder.is_empty()
            && (self.plain.get(found.prefix).is_some() || self.middle.of_key(found.prefix).any(is_earlier))
    }
}

impl<'k> Match<'k> {
    #[inline]
    fn plain(prefix: &'k [u8]) -> Match<'k> {
        Match { prefix, folder: b"", base_bytes: prefix.len() }
    }

    /// Matches the `*/` that follows `base`, which is a prefix of `key`.
    #[inline]
    fn wildcard(key: &'k [u8], base: &[u8]) -> Option<Match<'k>> {
        let folder = folder(&key[base.len()..])?;
        Some(Match { prefix: &key[..base.len() + folder.len()], folder, base_bytes: base.len() })
    }

    /// Matches a `*/` in the middle of a pattern, and returns the rest of the key too.
    #[inline]
    fn before_tail(key: &'k [u8], base: &[u8]) -> Option<(Match<'k>, &'k [u8])> {
        let found = Match::wildcard(key, base).filter(|found| found.folder.ends_with(b"/"))?;
        Some((found, &key[found.prefix.len()..]))
    }

    #[inline]
    fn with_tail(self, key: &'k [u8], tail: &[u8]) -> Match<'k> {
        Match { prefix: &key[..self.prefix.len() + tail.len()], ..self }
    }
}
