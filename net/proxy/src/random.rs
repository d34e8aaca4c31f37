//! Random numbers for load balancing. They are not cryptographically secure.

use std::hash::{BuildHasher, Hasher, RandomState};

/// Returns a number less than `below`, derived from the standard library's random hash keys.
pub fn random_below(below: usize) -> usize {
    (RandomState::new().build_hasher().finish() % below as u64) as usize
}
