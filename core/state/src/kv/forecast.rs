//! Judges by the first rows of a response whether all of them will fit into a number of bytes.

/// A response of more bytes than this is long: a reader thread encodes it, and its leaves are not cached.
pub(super) const SHORT_BYTES_MAX: usize = 512 << 10;

#[derive(Clone, Copy, Debug)]
pub(super) struct Forecast {
    /// The mean size of a row with which the response just fits.
    row_bytes_max: usize,
    /// The first rows may exceed that mean by this many bytes, because a few large rows can be among small ones.
    excess_max: usize,
}

impl Forecast {
    pub fn new(all_rows: usize, bytes_max: usize) -> Forecast {
        Forecast { row_bytes_max: bytes_max / all_rows.max(1), excess_max: bytes_max / 16 }
    }

    /// Whether the response is unlikely to fit, if its first `rows` have `bytes`.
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
