//! Samples the stacks of running threads for CPU profiles.
//!
//! A timer sends `SIGPROF` to the thread that is using CPU time. The signal can interrupt any code, including the
//! allocator, so its handler must not allocate, wait for a lock or panic.

mod unwind;

use crate::unwind::{Registers, Unwinder};
use std::{
    collections::HashMap,
    ffi::{c_int, c_void},
    io, mem, ptr,
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

/// Limit on the frames recorded per stack. Only nested transactions produce deeper stacks.
const FRAMES_MAX: usize = 128;
/// CPU time between two samples, as in Go.
pub const CPU_SAMPLE_PERIOD: Duration = Duration::from_millis(10);
/// How often the handler's samples are moved into the result.
const DRAIN_INTERVAL: Duration = Duration::from_millis(100);
/// Limit on the samples of one [`DRAIN_INTERVAL`]; enough for 100 busy cores.
const PENDING_MAX: usize = 1024;
/// Limit on the different stacks of a profile, which then take at most 64 MiB. Further stacks keep only their innermost
/// frame.
const STACKS_MAX: usize = 1 << 16;

struct Sampler {
    unwinder: Unwinder,
    /// Frames and their number. The handler only uses the capacity that is already allocated.
    pending: Vec<([usize; FRAMES_MAX], usize)>,
}

/// Set while a profile is being collected.
static SAMPLER: Mutex<Option<Sampler>> = Mutex::new(None);

/// Samples all threads for `duration`, and returns how often each stack was seen. A stack is the address of the
/// interrupted instruction, followed by return addresses. Fails if another call is in progress.
pub fn sample_cpu(duration: Duration) -> io::Result<HashMap<Vec<usize>, u64>> {
    let sampler = Sampler { unwinder: Unwinder::new()?, pending: Vec::with_capacity(PENDING_MAX) };
    let started = match &mut *lock() {
        Some(_) => return Err(io::Error::other("cpu profiling already in use")),
        unused => {
            *unused = Some(sampler);
            set_handler().and_then(|()| set_timer(CPU_SAMPLE_PERIOD))
        }
    };

    // The sampler is removed after a failed start too, or no later profile could begin.
    let counts = started.map(|()| count_stacks(duration));
    let stopped = set_timer(Duration::ZERO);
    *lock() = None;
    stopped.and(counts)
}

/// Stops sampling for good. The timer would survive an `exec`, and keep interrupting the new program.
pub fn stop_before_exec() -> io::Result<()> {
    mem::forget(lock());
    set_timer(Duration::ZERO)
}

fn lock() -> MutexGuard<'static, Option<Sampler>> {
    SAMPLER.lock().unwrap_or_else(PoisonError::into_inner)
}

fn count_stacks(duration: Duration) -> HashMap<Vec<usize>, u64> {
    let started = Instant::now();
    let mut counts = HashMap::new();
    while let Some(left) = duration.checked_sub(started.elapsed()) {
        thread::sleep(left.min(DRAIN_INTERVAL));
        for (frames, len) in lock().as_mut().expect("the caller has set it").pending.drain(..) {
            let fits = counts.len() < STACKS_MAX || counts.contains_key(&frames[..len]);
            let depth = if fits { len } else { 1 };
            *counts.entry(frames[..depth].to_vec()).or_default() += 1;
        }
    }
    counts
}

/// Installs [`on_signal`]. The default is never restored: a pending signal would then end the process.
fn set_handler() -> io::Result<()> {
    // SAFETY: zero is valid for every field, and gives an empty signal mask.
    let mut action: libc::sigaction = unsafe { mem::zeroed() };
    action.sa_sigaction = on_signal as *const () as usize;
    action.sa_flags = libc::SA_SIGINFO | libc::SA_RESTART;
    // SAFETY: `on_signal` has the signature that `SA_SIGINFO` requires, and is async-signal-safe.
    check(unsafe { libc::sigaction(libc::SIGPROF, &action, ptr::null_mut()) })
}

/// `period` must be less than a second. Zero stops the timer.
fn set_timer(period: Duration) -> io::Result<()> {
    let period = libc::timeval { tv_sec: 0, tv_usec: period.subsec_micros() as _ };
    let timer = libc::itimerval { it_interval: period, it_value: period };
    // SAFETY: the first pointer is valid, and the second may be null.
    check(unsafe { libc::setitimer(libc::ITIMER_PROF, &timer, ptr::null_mut()) })
}

fn check(status: c_int) -> io::Result<()> {
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Records the interrupted thread's stack. Drops the sample if the sampler is locked or full.
unsafe extern "C" fn on_signal(_: c_int, _: *mut libc::siginfo_t, context: *mut c_void) {
    // SAFETY: the location of this thread's `errno` is always valid.
    let errno = unsafe { *libc::__errno_location() };

    if let Ok(mut sampler) = SAMPLER.try_lock()
        && let Some(Sampler { unwinder, pending }) = &mut *sampler
        && pending.len() < pending.capacity()
    {
        // SAFETY: the kernel passes the interrupted thread's context, which is valid until the handler returns.
        let registers = Registers::of(unsafe { &(*context.cast::<libc::ucontext_t>()).uc_mcontext });
        let mut frames = [0; FRAMES_MAX];
        let len = unwinder.walk(registers, &mut frames);
        pending.push((frames, len));
    }

    // SAFETY: as above. The interrupted code may be about to read `errno`.
    unsafe { *libc::__errno_location() = errno };
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::hint::black_box;

    /// Spends time in the allocator and in libc, below `depth` frames with the same return address.
    #[inline(never)]
    fn recurse(depth: usize) {
        match black_box(depth) {
            0 => (0..1000).for_each(|_| drop(black_box(vec![1_u8; 4096]))),
            _ => recurse(depth - 1),
        }
        black_box(());
    }

    #[test]
    fn stacks_are_complete_and_profiles_do_not_overlap() {
        let sample = || sample_cpu(Duration::from_millis(200));
        let has_all_frames = || {
            let profile = thread::spawn(sample);
            while !profile.is_finished() {
                recurse(20);
            }
            let stacks = profile.join().unwrap().unwrap();
            stacks.keys().any(|stack| stack.chunk_by(|a, b| a == b).any(|run| run.len() == 20))
        };
        for _ in 0..2 {
            assert!((0..100).any(|_| has_all_frames()));
        }
        *lock() = Some(Sampler { unwinder: Unwinder::new().unwrap(), pending: Vec::new() });
        assert_eq!(sample().unwrap_err().to_string(), "cpu profiling already in use");
    }
}
