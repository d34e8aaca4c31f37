//! The table of attacks. Each runs against the leader of a three-member cluster. An error means that the attack could
//! not be run, or that the server responded incorrectly.

mod calls;
mod handshakes;
mod peers;
mod records;
mod slow_readers;
mod streams;

use crate::target::Target;
use std::{thread, time::Duration};

pub struct Attack {
    pub name: &'static str,
    /// Keys to write before the attack: their prefix, their number, and the size of each value in bytes.
    keys: Option<(&'static str, usize, usize)>,
    pub run: fn(&Target, usize) -> Result<(), String>,
}

const fn attack(name: &'static str, run: fn(&Target, usize) -> Result<(), String>) -> Attack {
    Attack { name, keys: None, run }
}

impl Attack {
    const fn with_keys(mut self, prefix: &'static str, keys: usize, value_bytes: usize) -> Attack {
        self.keys = Some((prefix, keys, value_bytes));
        self
    }

    pub fn prepare(&self, target: &Target, leader: usize) -> Result<(), String> {
        let Some((prefix, keys, value_bytes)) = self.keys else { return Ok(()) };
        calls::fill(target.client(leader), prefix, keys, value_bytes)
    }
}

pub const ALL: [Attack; 30] = [
    attack("nothing", baseline),
    attack("idle connections", streams::idle_connections),
    attack("refused calls", calls::refused),
    attack("settings", streams::settings),
    attack("resets", streams::resets),
    attack("nested txns", calls::nested),
    attack("slow requests", peers::slow_requests),
    attack("refused uploads", peers::refused_uploads),
    attack("strange messages", peers::invalid_messages),
    attack("many counts", calls::many_counts).with_keys("count", 100_000, 10),
    attack("many ranges", calls::many_ranges).with_keys("range", 1000, 40_000),
    attack("slow handshakes", handshakes::slow),
    attack("halted handshakes", handshakes::stalled),
    attack("noise for TLS", handshakes::noise),
    attack("handshakes", handshakes::many),
    attack("long chains", handshakes::chains),
    attack("forbidden records", records::forbidden),
    attack("new keys", records::key_updates),
    attack("tiny records", records::tiny),
    attack("idle sessions", records::idle),
    attack("mass deletion", calls::mass_deletion).with_keys("mass", 200_000, 10),
    attack("many rows", calls::many_rows).with_keys("count", 300_000, 10),
    attack("written counts", calls::written_counts).with_keys("count", 300_000, 10),
    attack("hashes", calls::hashes).with_keys("hash", 300_000, 10),
    attack("defragmentations", calls::defragmentations),
    attack("deaf lists", slow_readers::lists).with_keys("range", 1000, 40_000),
    attack("deaf watchers", slow_readers::watchers).with_keys("history", 1500, 40_000),
    attack("long watchers", slow_readers::long_watchers),
    attack("open streams", streams::open_streams),
    attack("long backup", slow_readers::backup).with_keys("backup", 2000, 40_000),
];

/// Measures the latency on this machine without an attack, as a baseline for the others.
fn baseline(_: &Target, _: usize) -> Result<(), String> {
    thread::sleep(Duration::from_secs(8));
    Ok(())
}

/// Returns a function that prefixes an error with the action that failed.
fn context<E: ToString>(what: &str) -> impl FnOnce(E) -> String + '_ {
    move |error| format!("{what}: {}", error.to_string())
}
