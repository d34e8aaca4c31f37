//! Pseudo-random numbers from a seed, for jitter, simulations, tests and benchmarks. They are predictable, so never use
//! them for secrets.
//!
//! Failures are replayed from recorded seeds, so the numbers that a seed produces must never change. New code should
//! use [`Rng`].

mod splitmix;
mod xorshift;

pub use splitmix::Rng;
pub use xorshift::{Xorshift, XorshiftStar};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_are_fixed() {
        let mut draw = Rng::new(0);
        assert_eq!([draw.number(), draw.number()], [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4]);
        let mut shift = Xorshift::new(0);
        assert_eq!([shift.below(u64::MAX), shift.below(u64::MAX)], [0x4082_2041, 0x1000_4106_0c01_1441]);
        assert_eq!(XorshiftStar::new(1).number(), 0xfbf2_dd0e_8a5e_3ba0);
    }
}
