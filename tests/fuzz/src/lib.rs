//! Fuzz targets for every parser of untrusted input: HTTP, HPACK, calls, JSON, peer streams, raft messages and
//! certificates. Each target takes arbitrary bytes and must not panic.
//!
//! Targets carry no state between inputs, so one input reproduces a failure. `main.rs` searches for failing inputs with
//! libFuzzer. `seeds` holds example inputs and past failures, and `cargo test` replays them.

mod gateway;
mod http;
mod member;

pub struct Target {
    /// Also the name of the target's directory in `seeds`.
    pub name: &'static str,
    pub run: fn(&[u8]),
}

const fn target(name: &'static str, run: fn(&[u8])) -> Target {
    Target { name, run }
}

pub const TARGETS: [Target; 9] = [
    target("http2", http::http2),
    target("hpack", http::hpack),
    target("http1", http::http1),
    target("links", http::links),
    target("json", gateway::json),
    target("streams", http::streams),
    target("calls", member::calls),
    target("messages", member::messages),
    target("certificates", http::certificates),
];

/// Splits off the first byte, with which a target selects its mode or chunk size.
fn split_mode(input: &[u8]) -> (usize, &[u8]) {
    input.split_first().map_or((0, input), |(first, rest)| (usize::from(*first), rest))
}

/// Splits the input into parts, each prefixed with its length as a big-endian `u16`. The last may be truncated.
fn parts(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = input.split_first_chunk()?;
        let length = usize::from(u16::from_be_bytes(*length)).min(rest.len());
        let (part, rest) = rest.split_at(length);
        input = rest;
        Some(part)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{collections::BTreeSet, fs, path::Path};

    #[test]
    fn no_seed_causes_a_panic() {
        let seeds = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds");
        let names: BTreeSet<_> = fs::read_dir(&seeds)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        assert_eq!(names, TARGETS.iter().map(|target| target.name.to_owned()).collect());
        for Target { name, run } in TARGETS {
            let mut count = 0;
            for seed in fs::read_dir(seeds.join(name)).unwrap() {
                let path = seed.unwrap().path();
                // Print the path, because a panic does not name the seed.
                println!("{}", path.display());
                run(&fs::read(path).unwrap());
                count += 1;
            }
            assert!(count > 0, "{name} has no seeds");
        }
    }
}
