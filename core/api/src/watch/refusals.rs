//! Remembers for one tick which watchers a move has refused, to recognize a client that asks again without a pause.

use rustc_hash::FxBuildHasher;
use std::{collections::BTreeSet, hash::BuildHasher as _};

/// Beyond this many refusals in a tick, each counts as repeated.
const REMEMBERED_MAX: usize = 4096;

/// The connection of each refused watcher, and the hash of its key.
#[derive(Debug, Default)]
pub struct Refusals(BTreeSet<(u64, u64)>);

impl Refusals {
    /// Records a refusal, and returns true if it is not the first for this key on this connection.
    pub fn is_repeated(&mut self, connection: u64, key: &[u8]) -> bool {
        self.0.len() == REMEMBERED_MAX || !self.0.insert((connection, FxBuildHasher.hash_one(key)))
    }
}
