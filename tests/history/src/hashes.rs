//! Checks that members report equal hashes for the same revision and compact revision.

use crate::Violation;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub struct Hashes {
    /// The first member that reported each (revision, compact revision), and its hash.
    known: BTreeMap<(i64, i64), (String, u64)>,
}

impl Hashes {
    /// Records a member's hash of the store up to `revision`, compacted at `compacted`.
    ///
    /// # Errors
    /// Another member reported a different hash.
    pub fn record(
        &mut self,
        member: &str,
        revision: i64,
        compacted: i64,
        hash: u64,
    ) -> Result<(), Violation> {
        let known = self.known.entry((revision, compacted)).or_insert_with(|| (member.to_owned(), hash));
        if known.1 == hash {
            return Ok(());
        }
        let (member_a, a) = known.clone();
        Err(Violation::Hash { revision, compacted, member_a, a, member_b: member.to_owned(), b: hash })
    }
}
