//! A hash table keyed by call, for the tables on hot paths. Other tables of calls are ordered maps.
//!
//! A client chooses its stream IDs, so the hash is keyed with a random secret. The order of iteration depends on that
//! secret, and must not affect any output.

use call::CallId;
use std::{
    collections::HashMap,
    hash::{BuildHasher, Hasher},
};

pub type CallMap<V> = HashMap<CallId, V, KeyedHash>;

/// A fast keyed hasher, which mixes each word into its state with one multiplication. SipHash would cost twenty times
/// as much for each watch event.
#[derive(Clone, Copy, Debug)]
pub struct KeyedHash {
    state: u64,
    multiplier: u64,
}

impl KeyedHash {
    pub fn new(secret: u64) -> KeyedHash {
        let mut draw = seeded::Rng::new(secret);
        KeyedHash { state: draw.number(), multiplier: draw.number() | 1 }
    }
}

impl Default for KeyedHash {
    fn default() -> KeyedHash {
        KeyedHash::new(0)
    }
}

impl BuildHasher for KeyedHash {
    type Hasher = KeyedHash;

    fn build_hasher(&self) -> KeyedHash {
        *self
    }
}

impl Hasher for KeyedHash {
    fn write_u64(&mut self, word: u64) {
        // XOR the high half of the product into the low half, so that every bit of the result depends on every bit of
        // `word`.
        let product = u128::from(self.state ^ word) * u128::from(self.multiplier);
        self.state = product as u64 ^ (product >> 64) as u64;
    }

    fn write_u32(&mut self, word: u32) {
        self.write_u64(word.into());
    }

    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|word| self.write_u64(u64::from_le_bytes(*word)));
        self.write_u64(rest.iter().fold(1, |word, byte| word << 8 | u64::from(*byte)));
    }

    fn finish(&self) -> u64 {
        self.state
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn calls_that_collide_under_one_secret_spread_under_another() {
        let bucket =
            |secret, stream| KeyedHash::new(secret).hash_one(CallId { connection: 1, stream }) % 1024;
        let colliding: Vec<u32> =
            (1..).step_by(2).filter(|stream| bucket(1, *stream) == 0).take(500).collect();
        for secret in 2..50 {
            let buckets: BTreeSet<u64> = colliding.iter().map(|stream| bucket(secret, *stream)).collect();
            assert!(buckets.len() > 300, "{} buckets with the secret {secret}", buckets.len());
        }
    }
}
