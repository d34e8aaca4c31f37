//! Predicts from the first rows of a response whether the whole response will fit into a size limit.

/// Maximum bytes of a response that is encoded on the main loop. A longer response is encoded on a reader thread, which
/// avoids filling the cache with the database pages that it reads.
pub(super) const SHORT_BYTES_MAX: usize = 512 << 10;

#[derive(Clone, Copy, Debug)]
pub(super) struct Forecast {
    /// The size limit divided by the number of rows: the highest mean row size at which the response fits.
    row_bytes_max: usize,
    /// Tolerance in bytes: the rows seen so far may exceed `row_bytes_max` per row by this much in total, because a few
    /// large rows can be among small ones.
    excess_max: usize,
}

impl Forecast {
    pub fn new(all_rows: usize, bytes_max: usize) -> Forecast {
        Forecast { row_bytes_max: bytes_max / all_rows.max(1), excess_max: bytes_max / 16 }
    }

    /// True if the response is unlikely to fit, given that its first `rows` rows take `bytes` bytes.
    pub fn is_too_large(self, rows: usize, bytes: usize) -> bool {
        bytes > rows * self.row_bytes_max + self.excess_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rows_may_exceed_their_share_by_a_sixteenth_of_the_whole() {
        let forecast = Forecast::new(100, 1600);
        assert!(!forecast.is_too_large(2, 132));
        assert!(forecast.is_too_large(2, 133));
    }
}
