//! The xorshift generators. Their state must never be zero.

/// xorshift64, for timer jitter and the keys of benchmarks.
#[derive(Clone, Debug)]
pub struct Xorshift(u64);

impl Xorshift {
    /// The lowest bit of the seed is ignored.
    pub fn new(seed: u64) -> Xorshift {
        Xorshift(seed | 1)
    }

    /// A number below `bound`, which must not be 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }
}

impl Default for Xorshift {
    fn default() -> Xorshift {
        Xorshift::new(0x9e37_79b9_7f4a_7c15)
    }
}

/// xorshift64*, for the load and the fault schedules of the cluster tests.
#[derive(Clone, Debug)]
pub struct XorshiftStar(u64);

impl XorshiftStar {
    pub fn new(seed: u64) -> XorshiftStar {
        // The multiplication spreads adjacent seeds apart.
        XorshiftStar((seed ^ 0x9e37_79b9_7f4a_7c15).wrapping_mul(0xd134_2543_de82_ef95) | 1)
    }

    pub fn number(&mut self) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    /// A number below `end`, which must not be 0.
    pub fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.number() % u64::try_from(end).expect("64 bits")).expect("below end")
    }

    /// Creates an independent generator, seeded with this generator's next number.
    pub fn fork(&mut self) -> XorshiftStar {
        XorshiftStar::new(self.number())
    }

    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for end in (1..items.len()).rev() {
            items.swap(end, self.below(end + 1));
        }
    }
}
