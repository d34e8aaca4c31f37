//! The keys and values that `bench reads` writes, and expects in its lists.
//!
//! Keys sort in the order of their numbers. A value follows from its key's number and version, so none is stored.

use prost::bytes::Bytes;
use seeded::Rng;

/// The start and the end of the range that holds all keys.
pub const RANGE: [&str; 2] = ["/registry/pods/", "/registry/pods0"];
/// The number of decimal digits at the end of a key, which hold its number.
const DIGITS: usize = 8;
/// The size of the random bytes from which all values are cut. It leaves few values with the same start.
const NOISE_BYTES: usize = 4 << 20;

/// Returns a key of 60 bytes.
pub fn key(number: usize) -> String {
    format!("{}namespace-{:05}/deployment-7c9d5b6f8-{number:0DIGITS$}", RANGE[0], number / 1000)
}

/// Returns `None` unless [`key`] can produce these bytes.
pub fn number_of(bytes: &[u8]) -> Option<usize> {
    let number = str::from_utf8(bytes.last_chunk::<DIGITS>()?).ok()?.parse().ok()?;
    (key(number).as_bytes() == bytes).then_some(number)
}

pub struct Objects {
    /// The current version of each key.
    pub versions: Vec<u64>,
    /// The versions before the last round of writes.
    pub old_versions: Vec<u64>,
    value_bytes: usize,
    noise: Bytes,
    order: Rng,
}

impl Objects {
    pub fn new(keys: usize, value_bytes: usize) -> Objects {
        let mut rng = Rng::new(0);
        let noise = (0..NOISE_BYTES / 8).flat_map(|_| rng.number().to_le_bytes()).collect();
        Objects { versions: vec![0; keys], old_versions: Vec::new(), value_bytes, noise, order: Rng::new(0) }
    }

    /// Begins a round of writes: gives `count` different keys a new version, and returns their numbers in random order.
    pub fn advance(&mut self, count: usize) -> Vec<usize> {
        let mut numbers: Vec<usize> = (0..self.versions.len()).collect();
        self.order.shuffle(&mut numbers);
        numbers.truncate(count);

        self.old_versions.clone_from(&self.versions);
        numbers.iter().for_each(|&number| self.versions[number] += 1);
        numbers
    }

    /// Sizes vary by up to a quarter, so that the result does not depend on how one size fits into a page.
    pub fn value(&self, number: usize, version: u64) -> Bytes {
        let mut rng = Rng::new((version << 32) | number as u64);
        let spread = self.value_bytes / 4;
        let length = self.value_bytes - spread + rng.below(2 * spread as u64 + 1) as usize;
        let start = rng.below((NOISE_BYTES - length) as u64) as usize;
        self.noise.slice(start..start + length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_60_bytes_and_gives_its_number_back() {
        for number in [0, 1000, 99_999_999] {
            assert_eq!(key(number).len(), 60);
            assert_eq!(number_of(key(number).as_bytes()), Some(number));
        }
        assert_eq!(number_of(key(7).replace("pods", "jobs").as_bytes()), None);
    }

    #[test]
    fn the_first_round_writes_each_key_once_in_random_order() {
        let mut objects = Objects::new(100, 300);
        assert!(!objects.advance(100).is_sorted());
        assert_eq!(objects.versions, [1; 100]);
    }
}
