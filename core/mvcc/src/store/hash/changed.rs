//! The table in which a HashKV computation records the newest row of each key that has changed since the last compaction.
//!
//! A member may compute several hashes at once, and nearly all its keys may have changed. So an entry has only 16
//! bytes, however long its key is, and the table is split into shards that grow separately. A key is represented by a
//! 100-bit digest. The digest is keyed with a random secret, so a client cannot choose two keys that collide.

use crate::{Error, row::KeyValueRef};
use rustc_hash::FxHashMap;
use std::hash::{BuildHasher, Hasher, RandomState};

/// The number of shards of the table. Four bits of a key's digest select its shard.
const PARTS: usize = 16;

/// The newest row of a key up to the hashed revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Newest(u32);

impl Newest {
    pub const TOMBSTONE: Newest = Newest(u32::MAX - 1);
    /// The key was deleted at exactly the hashed revision. The hash treats all its rows as superseded, even if the same
    /// transaction puts the key again.
    pub const FINAL_TOMBSTONE: Newest = Newest(u32::MAX);

    /// Refers to a put by its `position`: the number of rows that come before it in the hash's scan of recently changed
    /// keys.
    pub fn put(position: u64) -> Newest {
        let put = u32::try_from(position).ok().map(Newest).filter(|put| put.is_put());
        put.expect("the index of so many rows fits into no memory")
    }

    fn is_put(self) -> bool {
        self.0 < Newest::TOMBSTONE.0
    }
}

#[derive(Debug, Default)]
pub(super) struct Changed {
    secret: RandomState,
    parts: [FxHashMap<[u32; 3], Newest>; PARTS],
}

impl Changed {
    /// Records `newest` as the newest row of the user key in `row`, an encoded `KeyValue`. A
    /// [`Newest::FINAL_TOMBSTONE`] is never overwritten.
    pub fn insert(&mut self, row: &[u8], newest: Newest) -> Result<(), Error> {
        let (part, digest) = self.digest(row)?;
        let known = self.parts[part].entry(digest).or_insert(newest);
        if *known != Newest::FINAL_TOMBSTONE {
            *known = newest;
        }
        Ok(())
    }

    pub fn get(&self, row: &[u8]) -> Result<Option<Newest>, Error> {
        let (part, digest) = self.digest(row)?;
        Ok(self.parts[part].get(&digest).copied())
    }

    pub fn len(&self) -> usize {
        self.parts.iter().map(FxHashMap::len).sum()
    }

    pub fn has_put(&self) -> bool {
        self.parts.iter().flat_map(FxHashMap::values).any(|newest| newest.is_put())
    }

    fn digest(&self, row: &[u8]) -> Result<(usize, [u32; 3]), Error> {
        let mut hasher = self.secret.build_hasher();
        hasher.write(KeyValueRef::decode(row)?.key);
        let first = hasher.finish();
        hasher.write_u8(0);
        let second = hasher.finish();
        Ok(((second >> 32) as usize % PARTS, [first as u32, (first >> 32) as u32, second as u32]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row::RowWriter;

    #[test]
    fn a_key_takes_at_most_40_bytes_and_the_table_grows_in_small_parts() {
        let mut changed = Changed::default();
        let mut writer = RowWriter::default();
        // With this many keys, each shard of the table has just doubled its capacity, which is the worst case for memory per
        // key.
        let keys = PARTS * 1900;
        for n in 0..keys {
            changed.insert(&writer.tombstone(format!("{n:0200}").as_bytes()), Newest::put(n as u64)).unwrap();
        }

        let bytes = |part: &FxHashMap<_, _>| part.capacity() * 8 / 7 * (size_of::<([u32; 3], Newest)>() + 1);
        assert_eq!(changed.len(), keys);
        assert!(changed.parts.iter().all(|part| bytes(part) <= 40 * keys / PARTS));
    }
}
