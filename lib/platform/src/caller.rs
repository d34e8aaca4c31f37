//! A user's command starts with the settings of this program's caller, whatever this program has changed for itself.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::{descriptors, signals};

static HAD_HUGE_PAGES: AtomicBool = AtomicBool::new(false);

/// A program whose allocator has turned transparent huge pages off says so here.
pub fn had_huge_pages() {
    HAD_HUGE_PAGES.store(true, Relaxed);
}

/// Runs `start`, whose child processes inherit the caller's limit on descriptors, signal mask and huge pages. The limit
/// stays, since it belongs to the whole process.
pub fn with_settings<T>(start: impl FnOnce() -> T) -> T {
    let set_huge_pages = |are_on: bool| {
        if HAD_HUGE_PAGES.load(Relaxed) {
            let _ = rustix::thread::disable_transparent_huge_pages(!are_on);
        }
    };

    descriptors::restore_limit();
    set_huge_pages(true);
    let outcome = signals::with_original_mask(start);
    set_huge_pages(false);
    outcome
}
