//! The server's global allocator, mimalloc, and the sampling of its allocations for heap profiles.
//!
//! mimalloc has no heap profiler and no background thread that returns free memory, so this crate supplies both. It
//! never reads or writes the blocks that it hands out.
//!
//! Unlike jemalloc, mimalloc builds without `make`, and reads the page size at run time.

mod samples;

pub use samples::{Sample, live_samples, start_sampling};

use libmimalloc_sys::{mi_arenas_purge, mi_option_arena_purge_mult, mi_option_purge_delay, mi_option_set};
use mimalloc::MiMalloc;
use std::{
    alloc::{GlobalAlloc, Layout},
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

/// Limit on the frames recorded per stack. Only nested transactions produce deeper stacks.
const FRAMES_MAX: usize = 128;
/// How often free pages are returned to the system. A shorter interval would cause page faults on a busy member.
const RELEASE_INTERVAL: Duration = Duration::from_secs(3);

/// Whether the process had transparent huge pages when it started.
static HAD_HUGE_PAGES: AtomicBool = AtomicBool::new(false);

/// mimalloc's constructor turns huge pages off for the whole process. The low number makes this one run before it.
#[used]
#[unsafe(link_section = ".init_array.00001")]
static NOTE_HUGE_PAGES: extern "C" fn() = {
    extern "C" fn note() {
        HAD_HUGE_PAGES.store(rustix::thread::transparent_huge_pages_are_disabled() == Ok(false), Relaxed);
    }
    note
};

/// True if it was the allocator, and not the caller of this program, that has turned transparent huge pages off.
pub fn has_turned_huge_pages_off() -> bool {
    HAD_HUGE_PAGES.load(Relaxed)
}

/// The allocator. A program selects it by declaring a static of this type with `#[global_allocator]`.
#[derive(Debug)]
pub struct Allocator;

// SAFETY: each call is forwarded to mimalloc and its result is returned unchanged. Sampling uses addresses only as
// numbers, and does not unwind.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: mimalloc has the same `GlobalAlloc` requirements that our caller must meet.
        let block = unsafe { MiMalloc.alloc(layout) };
        samples::allocated(block.addr(), layout.size());
        block
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: mimalloc has the same `GlobalAlloc` requirements that our caller must meet.
        let block = unsafe { MiMalloc.alloc_zeroed(layout) };
        samples::allocated(block.addr(), layout.size());
        block
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // Remove the sample first: once the block is free, another thread may get its address.
        samples::freed(block.addr());
        // SAFETY: mimalloc has the same `GlobalAlloc` requirements that our caller must meet.
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        samples::freed(block.addr());
        // SAFETY: mimalloc has the same `GlobalAlloc` requirements that our caller must meet.
        let block = unsafe { MiMalloc.realloc(block, layout, size) };
        samples::allocated(block.addr(), size);
        block
    }
}

/// Sets for how long freed pages are kept for reuse. Keeping them saves page faults, but under bursts
/// of large blocks they are as many as the pages in use. Call it before any other thread is started.
pub fn keep_freed_pages_for(milliseconds: u16) {
    // mimalloc waits for the product of the two.
    for (option, value) in [(mi_option_purge_delay, milliseconds), (mi_option_arena_purge_mult, 1)] {
        // SAFETY: the option exists, and mimalloc only stores its value.
        unsafe { mi_option_set(option, value.into()) };
    }
}

/// Starts the thread `release`, which returns free pages to the system. Without this thread, mimalloc returns pages
/// only while it allocates, so an idle member would keep the memory of its last peak.
pub fn release_in_background() -> io::Result<()> {
    let release = || {
        loop {
            thread::sleep(RELEASE_INTERVAL);
            // SAFETY: any thread may call this at any time.
            unsafe { mi_arenas_purge() };
        }
    };
    thread::Builder::new().name("release".into()).spawn(release).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// mimalloc's own factor would keep freed pages four times as long.
    #[test]
    fn freed_pages_are_kept_for_exactly_the_given_time() {
        keep_freed_pages_for(70);
        let options = [mi_option_purge_delay, mi_option_arena_purge_mult];
        // SAFETY: both options exist, and no other test sets one.
        assert_eq!(options.map(|option| unsafe { libmimalloc_sys::mi_option_get(option) }), [70, 1]);
    }
}
