//! Human-readable byte counts in decimal (SI) units, as in etcd's logs.

/// Formats as `82 B`, `25 kB` or `2.1 GB`. From kB upwards, a number below 10 has one decimal place.
pub fn si_size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }

    // Use logarithms, to round exactly like the Go library that etcd uses. For example, it shows 999,999,999,999,999
    // bytes as `1.0 PB`, not as `1000 TB`.
    let exponent = ((bytes as f64).ln() / 1000f64.ln()).floor();
    let value = (bytes as f64 / 1000f64.powf(exponent) * 10.0 + 0.5).floor() / 10.0;
    let unit = UNITS[exponent as usize];
    if value < 10.0 { format!("{value:.1} {unit}") } else { format!("{value:.0} {unit}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected texts come from the Go library that etcd uses.
    #[test]
    fn sizes_match_go() {
        for (bytes, text) in [
            (0, "0 B"),
            (9, "9 B"),
            (10, "10 B"),
            (82, "82 B"),
            (999, "999 B"),
            (1000, "1.0 kB"),
            (1049, "1.0 kB"),
            (1050, "1.1 kB"),
            (9_949, "9.9 kB"),
            (9_950, "10 kB"),
            (24_576, "25 kB"),
            (999_999, "1000 kB"),
            (1_572_864, "1.6 MB"),
            (1_000_000, "1.0 MB"),
            (999_999_999_999_999, "1.0 PB"),
            (2_147_483_648, "2.1 GB"),
            (8_589_934_592, "8.6 GB"),
            (u64::MAX, "18 EB"),
        ] {
            assert_eq!(si_size(bytes), text, "{bytes}");
        }
    }
}
