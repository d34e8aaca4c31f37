//! A table of the sampled allocations that are still in use, with their call stacks.
//!
//! Allocations that a thread makes while it holds the table's lock are not sampled, so the thread cannot deadlock on
//! that lock. Until [`start_sampling`] is called, the overhead per allocation is one atomic load.

use crate::FRAMES_MAX;
use std::{
    cell::Cell,
    collections::BTreeMap,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
};

/// Mean number of allocated bytes between two samples, as in Go.
const MEAN_DISTANCE_BYTES: f64 = 512.0 * 1024.0;
/// Width in bits of the address hash that indexes [`COUNTS`]. With 4 GB in use, there are about 8,000 samples for
/// 65,536 counts. Only about one deallocation in eight then finds a nonzero count and takes the table's lock.
const HASH_BITS: u32 = 16;
/// The multiplier for hashing addresses and generating random numbers: 2^64 divided by the golden ratio, an odd number
/// whose multiples are evenly spread.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

#[derive(Clone, Debug)]
pub struct Sample {
    /// Return addresses, innermost first. The first few lie in the allocator.
    pub stack: Vec<usize>,
    /// The estimated size of all allocations that this sample represents.
    pub bytes: usize,
}

static SAMPLING: AtomicBool = AtomicBool::new(false);
static BY_ADDRESS: Mutex<BTreeMap<usize, Sample>> = Mutex::new(BTreeMap::new());
/// The number of samples for each hash of an address. Freeing a block whose count is zero needs no lock.
static COUNTS: [AtomicU32; 1 << HASH_BITS] = [const { AtomicU32::new(0) }; 1 << HASH_BITS];

thread_local! {
    static BYTES_TO_NEXT_SAMPLE: Cell<usize> = const { Cell::new(MEAN_DISTANCE_BYTES as usize) };
    static RANDOM: Cell<u64> = const { Cell::new(SPREAD) };
    static HOLDS_TABLE: Cell<bool> = const { Cell::new(false) };
}

/// Samples allocations from now until the process ends.
pub fn start_sampling() {
    SAMPLING.store(true, Relaxed);
}

pub fn live_samples() -> Vec<Sample> {
    with_table(|table| table.values().cloned().collect()).unwrap_or_default()
}

#[inline]
pub fn allocated(address: usize, size: usize) {
    if !SAMPLING.load(Relaxed) || address == 0 {
        return;
    }
    match BYTES_TO_NEXT_SAMPLE.get().checked_sub(size) {
        Some(left) => BYTES_TO_NEXT_SAMPLE.set(left),
        None => record(address, size),
    }
}

#[inline]
pub fn freed(address: usize) {
    if SAMPLING.load(Relaxed) && count(address).load(Relaxed) != 0 {
        remove(address);
    }
}

#[cold]
fn record(address: usize, size: usize) {
    BYTES_TO_NEXT_SAMPLE.set(draw_distance());

    // The chance that an allocation of this size is sampled. Dividing by it accounts for those that were not.
    let probability = 1.0 - (-(size as f64) / MEAN_DISTANCE_BYTES).exp();
    with_table(|table| {
        let mut stack = Vec::new();
        let push = |frame: &backtrace::Frame| {
            let return_address = frame.ip().addr();
            if return_address != 0 {
                stack.push(return_address);
            }
            stack.len() < FRAMES_MAX
        };
        // SAFETY: the unwinder on Linux is thread-safe, so no lock is needed. The safe `backtrace::trace` takes a lock,
        // which another thread may hold for seconds while it resolves symbols.
        unsafe { backtrace::trace_unsynchronized(push) };

        if table.insert(address, Sample { stack, bytes: (size as f64 / probability) as usize }).is_none() {
            count(address).fetch_add(1, Relaxed);
        }
    });
}

#[cold]
fn remove(address: usize) {
    with_table(|table| {
        if table.remove(&address).is_some() {
            count(address).fetch_sub(1, Relaxed);
        }
    });
}

/// Calls `action` with the locked table. Returns `None` instead if this thread already holds the lock.
fn with_table<R>(action: impl FnOnce(&mut BTreeMap<usize, Sample>) -> R) -> Option<R> {
    if HOLDS_TABLE.replace(true) {
        return None;
    }
    let result = action(&mut BY_ADDRESS.lock().unwrap_or_else(PoisonError::into_inner));
    HOLDS_TABLE.set(false);
    Some(result)
}

/// Returns the element of [`COUNTS`] to which `address` hashes.
#[inline]
fn count(address: usize) -> &'static AtomicU32 {
    &COUNTS[((address as u64).wrapping_mul(SPREAD) >> (64 - HASH_BITS)) as usize]
}

/// Draws the number of bytes until the next sample. The distribution is exponential, so that no regular pattern of
/// allocations escapes sampling.
fn draw_distance() -> usize {
    RANDOM.set(RANDOM.get().wrapping_mul(SPREAD).wrapping_add(1));
    // In (0, 1], so that the logarithm is finite.
    let uniform = ((RANDOM.get() >> 32) + 1) as f64 / (1_u64 << 32) as f64;
    (-uniform.ln() * MEAN_DISTANCE_BYTES) as usize
}
