//! The proposals for which no call waits, and which get a line if they are applied: expiries of leases, and writes whose
//! call has ended. A proposal that raft has lost is never reported, so the oldest make room for new ones.

use std::collections::BTreeMap;

/// The limit on the kept lines. It suffices for about 40,000 usual writes.
const BYTES_MAX: usize = 8 << 20;

pub enum Pending {
    Expiry {
        lease: i64,
    },
    /// The call's line between its time and its result.
    Call(Vec<u8>),
}

impl Pending {
    fn bytes(&self) -> usize {
        size_of::<(u64, Pending)>() + if let Pending::Call(text) = self { text.len() } else { 0 }
    }
}

#[derive(Default)]
pub struct Unsettled {
    /// A member's request IDs ascend.
    by_request_id: BTreeMap<u64, Pending>,
    bytes: usize,
}

impl Unsettled {
    pub fn add(&mut self, request_id: u64, pending: Pending) {
        self.bytes += pending.bytes();
        self.by_request_id.insert(request_id, pending);
        while self.bytes > BYTES_MAX
            && let Some((_, oldest)) = self.by_request_id.pop_first()
        {
            self.bytes -= oldest.bytes();
        }
    }

    pub fn take(&mut self, request_id: u64) -> Option<Pending> {
        let pending = self.by_request_id.remove(&request_id)?;
        self.bytes -= pending.bytes();
        Some(pending)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_make_room() {
        let mut unsettled = Unsettled::default();
        (1..=4).for_each(|id| unsettled.add(id, Pending::Call(vec![0; BYTES_MAX / 3])));
        assert_eq!([1, 2, 3, 4].map(|id| unsettled.take(id).is_some()), [false, false, true, true]);
        assert_eq!(unsettled.bytes, 0);
    }
}
