//! Discards the signals that end a process by default, but that Go's runtime survives (`runtime/sigtab_linux_generic.go`).
//!
//! Each gets a handler without an effect. A child process would inherit an ignored or blocked signal, but inherits no handler.

use nix::{
    libc,
    sys::signal::{
        SigSet,
        Signal::{
            self, SIGALRM, SIGIO, SIGPIPE, SIGPROF, SIGPWR, SIGUSR1, SIGUSR2, SIGVTALRM, SIGXCPU, SIGXFSZ,
        },
    },
};
use std::sync::Arc;

/// The real-time signals are harmless too. A write that causes SIGPIPE or SIGXFSZ returns an error.
const HARMLESS: [Signal; 10] =
    [SIGUSR1, SIGUSR2, SIGPIPE, SIGALRM, SIGXCPU, SIGXFSZ, SIGVTALRM, SIGPROF, SIGIO, SIGPWR];

pub(crate) fn discard_harmless() {
    let named = HARMLESS.map(|signal| signal as i32);
    for signal in named.into_iter().chain(libc::SIGRTMIN()..=libc::SIGRTMAX()) {
        // An emulator or a debugger may reserve a signal for itself.
        let _ = signal_hook::flag::register(signal, Arc::default());
    }

    let _ = harmless_set().thread_unblock();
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
