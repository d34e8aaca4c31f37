//! Remembers which prefixes have had writes refused because of their limit, how often, and when.
//!
//! A prefix that stores nothing can be refused too, so the refusals are kept apart from the counts of bytes.

use foldhash::HashMap;
use messages::limits::Size;
use units::Time;

/// Maximum number of prefixes whose refusals are remembered, since clients can invent folders without end. When another
/// one is refused, the half that was refused longest ago is forgotten.
const PREFIXES_MAX: usize = 2000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Refused {
    pub count: u64,
    last_at: Time,
    /// The prefix's limit at `last_at`.
    limit_bytes: u64,
}

impl Refused {
    /// Returns the time since the last refusal, unless the limit has been raised to `size` meanwhile.
    pub fn age_ms(&self, size: Size, now: Time) -> Option<u64> {
        size.0.is_some_and(|limit| limit <= self.limit_bytes).then(|| now.since(self.last_at))
    }
}

#[derive(Debug, Default)]
pub(super) struct Refusals(HashMap<Box<[u8]>, Refused>);

impl Refusals {
    pub fn add(&mut self, prefix: &[u8], limit_bytes: u64, now: Time) {
        if let Some(refused) = self.0.get_mut(prefix) {
            *refused = Refused { count: refused.count + 1, last_at: now, limit_bytes };
            return;
        }

        if self.0.len() == PREFIXES_MAX {
            let mut all: Vec<_> = self.0.drain().collect();
            all.sort_unstable_by(|(a, first), (b, second)| (first.last_at, a).cmp(&(second.last_at, b)));
            self.0.extend(all.into_iter().skip(PREFIXES_MAX / 2));
        }
        self.0.insert(prefix.into(), Refused { count: 1, last_at: now, limit_bytes });
    }

    pub fn get(&self, prefix: &[u8]) -> Option<Refused> {
        self.0.get(prefix).copied()
    }

    /// Yields the refused prefixes, in no particular order.
    pub fn prefixes(&self) -> impl Iterator<Item = &[u8]> {
        self.0.keys().map(|prefix| &**prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_folders_is_bounded_and_spares_a_prefix_that_is_still_refused() {
        let mut refusals = Refusals::default();
        for n in 0..10_000 {
            refusals.add(format!("/{n}/").as_bytes(), 1024, Time::ZERO + n);
            refusals.add(b"/full/", 1024, Time::ZERO + n);
            assert!(refusals.0.len() <= PREFIXES_MAX);
        }
        assert_eq!(refusals.get(b"/full/").unwrap().count, 10_000);
    }
}
