//! Counts how many members vouch for a hash independently.
//!
//! A copied database repeats the faults of its source. So a member, its unconfirmed copies, and the copies of those are
//! one witness.

use member::restart::copy_note::UNKNOWN_SOURCE;
use std::collections::BTreeSet;

/// Counts the witnesses among `members`. `source_of` gives the member that one has copied, and `None` for an original.
pub fn count(members: impl IntoIterator<Item = u64>, source_of: impl Fn(u64) -> Option<u64>) -> usize {
    members.into_iter().filter_map(|id| original(id, &source_of)).collect::<BTreeSet<u64>>().len()
}

/// Follows the sources back from the member `id`. Returns `None` if one of them is unknown.
fn original(id: u64, source_of: impl Fn(u64) -> Option<u64>) -> Option<u64> {
    let mut path = vec![id];
    loop {
        match source_of(*path.last()?) {
            None => return path.pop(),
            Some(UNKNOWN_SOURCE) => return None,
            Some(source) => match path.iter().position(|visited| *visited == source) {
                // These members have copied each other in turn.
                Some(at) => return path[at..].iter().copied().min(),
                None => path.push(source),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_count_with_their_original() {
        let cases: [(&[(u64, u64)], usize); 7] = [
            (&[], 3),
            (&[(2, 1)], 2),
            (&[(2, 1), (3, 2)], 1),
            (&[(2, 9), (3, 9)], 2),
            (&[(1, 3), (2, 1), (3, 2)], 1),
            (&[(1, 2), (2, 3), (3, 2)], 1),
            (&[(2, UNKNOWN_SOURCE), (3, 2)], 1),
        ];
        for (copies, expected) in cases {
            let source_of = |id| copies.iter().find(|copy| copy.0 == id).map(|copy| copy.1);
            assert_eq!(count([1, 2, 3], source_of), expected, "{copies:?}");
        }
    }
}
