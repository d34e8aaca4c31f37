//! Fault injection for the simulated disk.
use std::{io, ops::Range};

/// The kind of disk call that an injected [`Fault`] applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultOn {
    /// Calls that only read: `read_at`, `len`, `list` and `exists`.
    Read,
    /// `write_at`, `set_len`, `allocate`, and the emptying done by `OpenMode::Truncate`.
    Write,
    /// `sync_data` and `sync_dir`.
    Sync,
    /// Calls that create, rename or remove a file or a directory.
    Name,
    /// Any call that changes the disk: all those of the variants `Write`, `Sync` and `Name`.
    Change,
}

/// A scheduled failure. A failed `write_at` writes the first half of its sectors. A failed `sync_data` leaves the
/// unsynced bytes readable, but no later sync stores them. Other failed calls change nothing.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub on: FaultOn,
    /// Number of calls of the kind `on` that succeed before one fails.
    pub after: u64,
    /// The error that the call returns, for example `StorageFull` for a full disk.
    pub error: io::ErrorKind,
    /// Whether all later calls of the kind `on` fail too, after the first failure.
    pub lasting: bool,
}

pub(super) enum Verdict {
    Proceed,
    Fail(io::ErrorKind),
}

/// Counts the calls to a simulated disk, and holds the injected faults that decide which calls fail.
#[derive(Debug, Default)]
pub(super) struct Calls {
    count: u64,
    faults: Vec<Fault>,
    halted: bool,
    /// Which of the coming `read_at` calls fail with `EIO`, counting the next call as 0.
    pub(super) failing_reads: Range<u64>,
}

impl Calls {
    pub(super) fn starting_at(count: u64) -> Calls {
        Calls { count, ..Calls::default() }
    }

    /// Number of mutating calls so far, including failed ones.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// True once a simulated power loss has begun, that is, an injected fault that fails all further changes has fired.
    /// From then on not even a partial write reaches the disk.
    pub(super) fn halted(&self) -> bool {
        self.halted
    }

    pub(super) fn inject(&mut self, fault: Fault) {
        self.faults.push(fault);
    }

    pub(super) fn clear(&mut self) {
        self.faults.clear();
        self.halted = false;
        self.failing_reads = 0..0;
    }

    /// Counts a call of `read_at`, and returns true if it is one of `failing_reads`.
    pub(super) fn is_read_failing(&mut self) -> bool {
        let Range { start, end } = self.failing_reads;
        self.failing_reads = start.saturating_sub(1)..end.saturating_sub(1);
        start == 0 && end > 0
    }

    /// Counts a mutating call (`on` is never `Read`) and decides whether it fails.
    pub(super) fn call(&mut self, on: FaultOn) -> Verdict {
        self.count += 1;
        self.apply_faults(|fault| fault.on == on || fault.on == FaultOn::Change)
    }

    pub(super) fn read(&mut self) -> Verdict {
        if self.halted {
            return Verdict::Fail(io::ErrorKind::ConnectionAborted);
        }
        self.apply_faults(|fault| fault.on == FaultOn::Read)
    }

    fn apply_faults(&mut self, matches: impl Fn(&Fault) -> bool) -> Verdict {
        let mut verdict = Verdict::Proceed;
        self.faults.retain_mut(|fault| {
            if !matches(fault) {
                return true;
            }
            if fault.after > 0 {
                fault.after -= 1;
                return true;
            }

            self.halted |= fault.lasting && fault.on == FaultOn::Change;
            verdict = Verdict::Fail(fault.error);
            fault.lasting
        });
        verdict
    }
}
