//! Makes a process behave like a Go program on its host: it survives the same signals and filters of system calls, it may
//! open as many files, and a panic prints its stack.

pub mod caller;
pub mod descriptors;
pub mod filter;
pub mod signals;

use std::{
    backtrace::Backtrace,
    io::{self, Write},
    panic::{self, PanicHookInfo},
    thread,
};

/// Every program calls this first, before it starts a thread. It does not return in the child process of a [`filter`] probe.
pub fn prepare() {
    signals::discard_harmless();
    signals::exit_on_stopping_as_pid_1();
    filter::enable_probes();
    descriptors::raise_limit();

    panic::set_hook(Box::new(|panic| {
        let _ = io::stderr().write_all(describe_panic(panic).as_bytes());
    }));
}

/// Returns a panic's message and the calling thread's stack, whatever `RUST_BACKTRACE` says.
pub fn describe_panic(panic: &PanicHookInfo) -> String {
    let thread = thread::current();
    let name = thread.name().unwrap_or("<unnamed>");
    let advice = "This is a bug. Please report it with these lines and the output of `etcd --version`.";
    format!("\nthread '{name}' {panic}\n{advice}\nstack backtrace:\n{}", Backtrace::force_capture())
}

pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
