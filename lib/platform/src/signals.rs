//! Gives signals the effects that they have under Go's runtime (`runtime/sigtab_linux_generic.go`).
//!
//! A signal that ends a process by default, but that Go survives, gets a handler without an effect. A child process would
//! inherit an ignored or blocked signal, but inherits no handler.
//!
//! The kernel drops each signal for which PID 1 has no handler, and a container's program is PID 1. So there, and only
//! there, the [`STOPPING`] signals get a handler that exits.

use nix::{
    libc,
    sys::signal::{
        SigSet, SigmaskHow,
        Signal::{
            self, SIGALRM, SIGIO, SIGPIPE, SIGPROF, SIGPWR, SIGUSR1, SIGUSR2, SIGVTALRM, SIGXCPU, SIGXFSZ,
        },
    },
};
use std::{
    process,
    sync::{
        Arc, LazyLock, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

/// The signals that ask a process to stop.
pub const STOPPING: [i32; 2] = [libc::SIGTERM, libc::SIGINT];
/// The exit code of PID 1 after a stopping signal that it does not handle, as in `dieFromSignal` of Go's runtime.
const EXIT_STOPPED: i32 = 2;

/// The real-time signals are harmless too. A write that causes SIGPIPE or SIGXFSZ returns an error.
const HARMLESS: [Signal; 10] =
    [SIGUSR1, SIGUSR2, SIGPIPE, SIGALRM, SIGXCPU, SIGXFSZ, SIGVTALRM, SIGPROF, SIGIO, SIGPWR];

/// The signals that were blocked when the program started.
static ORIGINAL_MASK: OnceLock<SigSet> = OnceLock::new();

/// True until the program handles the stopping signals itself.
static EXITS_AT_ONCE: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(AtomicBool::new(true)));

pub(crate) fn exit_on_stopping_as_pid_1() {
    if process::id() == 1 {
        for signal in STOPPING {
            // Registering fails only for a signal that cannot be caught.
            let _ =
                signal_hook::flag::register_conditional_shutdown(signal, EXIT_STOPPED, EXITS_AT_ONCE.clone());
        }
    }
}

/// Keeps the [`STOPPING`] signals from ending PID 1. A program calls this after it has installed its own handlers for both.
pub fn leave_stopping_to_caller() {
    EXITS_AT_ONCE.store(false, Ordering::SeqCst);
}

pub(crate) fn discard_harmless() {
    let named = HARMLESS.map(|signal| signal as i32);
    for signal in named.into_iter().chain(libc::SIGRTMIN()..=libc::SIGRTMAX()) {
        // An emulator or a debugger may reserve a signal for itself.
        let _ = signal_hook::flag::register(signal, Arc::default());
    }

    if let Ok(original) = harmless_set().thread_swap_mask(SigmaskHow::SIG_UNBLOCK) {
        ORIGINAL_MASK.get_or_init(|| original);
    }
}

pub(crate) fn with_original_mask<T>(work: impl FnOnce() -> T) -> T {
    let own = ORIGINAL_MASK.get().and_then(|mask| mask.thread_swap_mask(SigmaskHow::SIG_SETMASK).ok());
    let outcome = work();
    if let Some(own) = own {
        let _ = own.thread_set_mask();
    }
    outcome
}

/// Keeps the harmless signals pending while the calling thread executes this program again, which removes their handlers.
pub fn block_before_exec() {
    let _ = harmless_set().thread_block();
}

fn harmless_set() -> SigSet {
    // nix cannot name the real-time signals, but its full set has them.
    let mut set = SigSet::all();
    for signal in Signal::iterator().filter(|signal| !HARMLESS.contains(signal)) {
        set.remove(signal);
    }
    set
}
