//! Guards the system calls that Go etcd does not need, and that a hardened unit forbids.
//!
//! systemd's `SystemCallFilter=` kills a process at a forbidden call. A container has a seccomp filter too, which allows
//! these calls, and a process cannot read its own filter. So under any filter a *probe* makes the call first: this program
//! runs again as a child process, at most once for each call. The child dumps no core, but the kernel may log its end.

use rustix::{
    io::Errno,
    process::{DumpableBehavior, set_dumpable_behavior, setpriority_process},
    thread::{SecureComputingMode, secure_computing_mode},
};
use std::{
    env,
    fs::{File, Metadata},
    io,
    os::unix::{
        fs::{MetadataExt, fchown},
        process::CommandExt,
    },
    process::{self, Command},
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

/// The running program, even if an upgrade has replaced or deleted its file.
const PROGRAM: &str = "/proc/self/exe";
/// The nice value of the lowest priority, which any process may take.
const NICENESS_MAX: i32 = 19;

/// False in a program that would not recognize a probe, such as a crate's tests. Its calls are not guarded.
static CAN_PROBE: AtomicBool = AtomicBool::new(false);

/// A system call that a filter may forbid.
#[derive(Debug)]
pub struct Call {
    /// The program's name in the probe's command line.
    probe_name: &'static str,
    /// Makes the call without a lasting effect.
    attempt: fn() -> io::Result<()>,
    is_safe: OnceLock<bool>,
}

/// `setpriority`, which is in systemd's group `@resources`.
pub static SET_PRIORITY: Call = Call {
    probe_name: "quorate: probe setpriority",
    attempt: || Ok(setpriority_process(None, NICENESS_MAX)?),
    is_safe: OnceLock::new(),
};

/// `fchown`, which stands for systemd's group `@chown` within `@privileged`.
pub static CHOWN: Call = Call {
    probe_name: "quorate: probe fchown",
    attempt: || fchown(io::pipe()?.0, None, None),
    is_safe: OnceLock::new(),
};

impl Call {
    /// Fails with `EPERM` if the call would kill this process, or if there is a filter and the probe cannot run.
    pub fn check(&self) -> io::Result<()> {
        let is_safe = self.is_safe.get_or_init(|| !needs_probe() || self.survives_probe());
        if *is_safe { Ok(()) } else { Err(Errno::PERM.into()) }
    }

    fn survives_probe(&self) -> bool {
        Command::new(PROGRAM).arg0(self.probe_name).status().is_ok_and(|status| status.success())
    }
}

fn needs_probe() -> bool {
    CAN_PROBE.load(Ordering::Relaxed) && matches!(secure_computing_mode(), Ok(SecureComputingMode::Filter))
}

/// If this process is a probe, makes its call and exits.
pub(crate) fn enable_probes() {
    let name = env::args_os().next().unwrap_or_default();
    if let Some(call) = [&SET_PRIORITY, &CHOWN].into_iter().find(|call| name == call.probe_name) {
        // Unlike a core size of zero, this also keeps the kernel from starting a crash reporter.
        let _ = set_dumpable_behavior(DumpableBehavior::NotDumpable);
        // A call that merely fails is safe to make.
        let _ = (call.attempt)();
        process::exit(0);
    }

    CAN_PROBE.store(true, Ordering::Relaxed);
}

/// Gives `file` the user and the group of `model`. If it has both already, this succeeds under any filter.
pub fn copy_owner(model: &Metadata, file: &File) -> io::Result<()> {
    let found = file.metadata()?;
    if found.uid() == model.uid() && found.gid() == model.gid() {
        return Ok(());
    }

    CHOWN.check()?;
    fchown(file, Some(model.uid()), Some(model.gid()))
}
