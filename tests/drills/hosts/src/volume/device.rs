//! The sectors of a volume, with its caps, its counters and its volatile write cache.
//!
//! Invariant: a power cut changes only sectors that were written after the last completed flush.

use seeded::Rng;
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use std::{mem, thread};

/// A longer request counts as several operations, as on AWS and Azure.
const OPERATION_BYTES_MAX: usize = 256 << 10;
/// An idle volume saves its allowance for this long, so that a few operations in a row do not wait.
const BURST: Duration = Duration::from_millis(50);
/// The superblocks lie below this offset. File systems rely on atomic writes of them, so those blocks are never torn.
const SUPERBLOCKS_END: usize = 128 << 10;
const SECTOR_BYTES: usize = 512;
const BLOCK_BYTES: usize = 4096;

/// Reads and writes share both caps. Flushes are free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caps {
    pub operations_per_second: u32,
    pub bytes_per_second: u32,
}

/// Totals since the volume was made.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    /// Reads and writes.
    pub operations: u64,
    pub read_bytes: u64,
    pub written_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Power {
    On,
    /// Flushes wait.
    Cut,
    /// Requests complete, so that the file system can be unmounted. Only the first `cached` unflushed writes may last.
    Draining {
        cached: usize,
    },
}

struct State {
    bytes: Vec<u8>,
    /// The offset of each write since the last flush, and the bytes that it replaced.
    unflushed: Vec<(usize, Vec<u8>)>,
    power: Power,
    caps: Option<Caps>,
    /// The times until which the allowances of operations and of bytes are spent.
    spent_until: [Instant; 2],
    counters: Counters,
}

impl State {
    /// Counts a request, and returns how long it waits.
    fn charge(&mut self, length: usize, now: Instant) -> Duration {
        let operations = length.div_ceil(OPERATION_BYTES_MAX) as u64;
        self.counters.operations += operations;
        let Some(caps) = self.caps else { return Duration::ZERO };
        let costs = [(operations, caps.operations_per_second), (length as u64, caps.bytes_per_second)];
        for (until, (amount, rate)) in self.spent_until.iter_mut().zip(costs) {
            *until = (*until).max(now - BURST) + Duration::from_secs(amount) / rate;
        }
        self.spent_until[0].max(self.spent_until[1]).saturating_duration_since(now)
    }
}

pub struct Device {
    state: Mutex<State>,
    draining: Condvar,
}

impl Device {
    pub fn new(size: usize) -> Device {
        let state = State {
            bytes: vec![0; size],
            unflushed: Vec::new(),
            power: Power::On,
            caps: None,
            spent_until: [Instant::now(); 2],
            counters: Counters::default(),
        };
        Device { state: Mutex::new(state), draining: Condvar::new() }
    }

    pub fn size(&self) -> usize {
        self.state().bytes.len()
    }

    pub fn set_caps(&self, caps: Option<Caps>) {
        self.state().caps = caps;
    }

    pub fn counters(&self) -> Counters {
        self.state().counters
    }

    pub fn read(&self, offset: usize, length: usize) -> Vec<u8> {
        let mut state = self.admit(length);
        state.counters.read_bytes += length as u64;
        let rest = state.bytes.get(offset..).unwrap_or_default();
        rest[..length.min(rest.len())].to_vec()
    }

    pub fn write(&self, offset: usize, data: &[u8]) {
        let state = &mut *self.admit(data.len());
        state.counters.written_bytes += data.len() as u64;
        let place = &mut state.bytes[offset..][..data.len()];
        // Zeros over untouched blocks take no memory.
        if place != data {
            state.unflushed.push((offset, place.to_vec()));
            place.copy_from_slice(data);
        }
    }

    pub fn flush(&self) {
        let mut state =
            self.draining.wait_while(self.state(), |state| state.power == Power::Cut).expect("no panic");
        if state.power == Power::On {
            state.unflushed.clear();
        }
    }

    pub fn cut(&self) {
        self.state().power = Power::Cut;
    }

    pub fn drain(&self) {
        let mut state = self.state();
        state.power = Power::Draining { cached: state.unflushed.len() };
        self.draining.notify_all();
    }

    /// Undoes all unflushed writes, and repeats random parts of those before [`Device::drain`]. Returns the length of
    /// the other parts.
    pub fn restore(&self, rng: &mut Rng) -> usize {
        let mut state = self.state();
        let Power::Draining { cached } = mem::replace(&mut state.power, Power::On) else { return 0 };
        let mut writes = mem::take(&mut state.unflushed);
        for (offset, data) in writes.iter_mut().rev() {
            let place = &mut state.bytes[*offset..][..data.len()];
            let replaced = mem::replace(data, place.to_vec());
            place.copy_from_slice(&replaced);
        }
        let unit = *rng.pick(&[SECTOR_BYTES, BLOCK_BYTES]);
        let kept_percent = *rng.pick(&[0, 30, 60, 95]);
        let mut dropped = 0;
        for (offset, data) in &writes[..cached] {
            let unit = if *offset < SUPERBLOCKS_END { BLOCK_BYTES } else { unit };
            for (place, part) in state.bytes[*offset..][..data.len()].chunks_mut(unit).zip(data.chunks(unit))
            {
                if rng.percent(kept_percent) {
                    place.copy_from_slice(part);
                } else {
                    dropped += part.len();
                }
            }
        }
        dropped
    }

    fn admit(&self, length: usize) -> MutexGuard<'_, State> {
        let wait = self.state().charge(length, Instant::now());
        thread::sleep(wait);
        self.state()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_request_waits_for_the_tighter_cap() {
        let device = Device::new(0);
        device.set_caps(Some(Caps { operations_per_second: 10, bytes_per_second: 1_000_000 }));
        let now = Instant::now() + BURST;
        let waits = [1000, 1000, 998_000].map(|length| device.state().charge(length, now).as_millis());
        assert_eq!((waits, device.counters().operations), ([50, 150, 950], 6));
    }

    #[test]
    fn a_cut_tears_only_unflushed_writes_and_drops_later_ones() {
        let mut outcomes = BTreeSet::new();
        for seed in 0..100 {
            let device = Device::new(2 * SUPERBLOCKS_END);
            device.write(SUPERBLOCKS_END, &[1; 3 * SECTOR_BYTES]);
            device.flush();
            device.write(SUPERBLOCKS_END, &[2; 2 * SECTOR_BYTES]);
            device.cut();
            device.drain();
            device.write(SUPERBLOCKS_END, &[3; 3 * SECTOR_BYTES]);
            device.flush();
            device.restore(&mut Rng::new(seed));
            outcomes
                .insert([0, 1, 2].map(|sector| device.read(SUPERBLOCKS_END + sector * SECTOR_BYTES, 1)[0]));
        }
        assert_eq!(outcomes, [[1, 1, 1], [1, 2, 1], [2, 1, 1], [2, 2, 1]].into());
    }
}
