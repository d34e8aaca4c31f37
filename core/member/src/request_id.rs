//! Request IDs that are unique across members and restarts.
//!
//! The layout is etcd's: the low 16 bits of the member ID, 40 bits of the start time in Unix milliseconds, and an 8-bit
//! counter that carries into the time. Unlike in etcd, the other 48 bits of the member ID are hashed into an offset
//! that is added to the time and counter. This keeps the IDs of two members apart even if their low 16 bits are equal
//! and they start at the same time.

use units::MemberId;

/// Hands out request IDs.
#[derive(Debug)]
pub struct RequestIds {
    prefix: u64,
    suffix: u64,
}

const SUFFIX_BITS: u32 = 48;
const COUNTER_BITS: u32 = 8;
const SUFFIX_MASK: u64 = (1 << SUFFIX_BITS) - 1;
/// The multiplier that hashes a member ID into an offset. It is 2^48 divided by the golden ratio, made odd, which gives
/// distinct and well spread offsets.
const OFFSET_FACTOR: u64 = 0x9e37_79b9_7f4b;

impl RequestIds {
    pub fn new(member_id: MemberId, start_unix_ms: u64) -> Self {
        let offset = (member_id.0 >> (u64::BITS - SUFFIX_BITS)).wrapping_mul(OFFSET_FACTOR);
        let suffix = (start_unix_ms << COUNTER_BITS).wrapping_add(offset) & SUFFIX_MASK;
        RequestIds { prefix: member_id.0 << SUFFIX_BITS, suffix }
    }

    /// Returns the next ID. Its low 48 bits are never all zero, because ID 0 marks an entry that no caller waits for.
    pub fn draw(&mut self) -> u64 {
        self.suffix = ((self.suffix + 1) & SUFFIX_MASK).max(1);
        self.prefix | self.suffix
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layout_and_carry() {
        let mut ids = RequestIds::new(MemberId(0x1234), 0x12_3456_789a);
        assert_eq!(ids.draw(), 0x1234_1234_5678_9a01);
        for _ in 0..255 {
            ids.draw();
        }
        assert_eq!(ids.draw(), 0x1234_1234_5678_9b01);
    }

    #[test]
    fn members_with_equal_low_bits_draw_distant_ids() {
        let first = |member_id| RequestIds::new(member_id, 1000).draw();
        for bit in 16..64 {
            assert!(
                first(MemberId(0x1234)).abs_diff(first(MemberId(0x1234 | 1 << bit))) > 1 << 36,
                "bit {bit}"
            );
        }
    }

    #[test]
    fn no_id_is_zero() {
        let mut ids = RequestIds::new(MemberId::NONE, (1 << 40) - 1);
        assert!((0..1000).all(|_| ids.draw() != 0));
    }

    #[test]
    fn ids_of_different_members_and_lives_differ() {
        let a = RequestIds::new(MemberId(0x12), 1000).draw();
        assert_ne!(a, RequestIds::new(MemberId(0x13), 1000).draw());
        assert_ne!(a, RequestIds::new(MemberId(0x12), 1001).draw());
    }
}
