//! Chooses the size of the tests that repeat one check over many seeds, cases or positions.
//!
//! `cargo test` runs a sample, because its code is not optimized. With `QUORATE_FULL_SIZE=1` the same tests run at full
//! size, which needs `--profile ci` to be quick.

use proptest::test_runner::Config;
use std::{env, ffi::OsStr};

const SWITCH: &str = "QUORATE_FULL_SIZE";

/// # Panics
///
/// If the switch has a value other than 0 and 1, so that a typing error cannot pass for a full run.
pub fn is_full_size() -> bool {
    is_on(env::var_os(SWITCH).as_deref())
}

fn is_on(value: Option<&OsStr>) -> bool {
    match value.map(OsStr::as_encoded_bytes) {
        None | Some(b"" | b"0") => false,
        Some(b"1") => true,
        Some(_) => panic!("{SWITCH} must be 0 or 1"),
    }
}

pub fn size<T>(sample: T, full: T) -> T {
    if is_full_size() { full } else { sample }
}

/// The settings of a property test with this many cases. The seed is in `.cargo/config.toml`.
pub fn cases(sample: u32, full: u32) -> Config {
    Config::with_cases(size(sample, full))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn property_tests_have_a_fixed_seed() {
        assert!(matches!(Config::default().rng_seed, RngSeed::Fixed(_)), "cargo has not set the seed");
    }

    #[test]
    fn only_1_selects_the_full_size() {
        assert!(is_on(Some("1".as_ref())));
        assert!(!is_on(Some("0".as_ref())) && !is_on(Some("".as_ref())) && !is_on(None));
    }

    #[test]
    #[should_panic(expected = "QUORATE_FULL_SIZE must be 0 or 1")]
    fn another_value_is_refused() {
        is_on(Some("yes".as_ref()));
    }
}
