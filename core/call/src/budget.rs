//! The memory budget for clients (`--quorate-client-memory-bytes`), and the work that waits when it runs short.
//!
//! The budget only counts bytes; it neither frees memory nor blocks. A [`Charge`] counts bytes until it is dropped.
//!
//! A client that reads waits only for output that is on its way out. The output that other clients leave unread is
//! bounded by evicting them, never by a wait.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// A quarter has at least this many bytes, one chunk of a response, so that the smallest budget still serves.
const QUARTER_BYTES_MIN: usize = 256 << 10;

/// Unread output may take this many bytes, however small the budget: about twenty of the largest values.
const TOLERATED_BYTES_MIN: usize = 32 << 20;

/// Requests that wait may take this many bytes, however small the budget: a few large ones.
const WAITING_REQUEST_BYTES_MIN: usize = 8 << 20;

/// The purpose of charged memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Requests that are incomplete or queued, and the records of open calls.
    Requests,
    /// The keys that long reads have found, before their responses begin.
    Scans,
    /// The keys of lists that are being sent.
    Lists,
    /// The order in which lists read their rows ahead, before their responses begin.
    Windows,
    /// Responses in a queue between threads. They leave it without the help of any client.
    Transit,
    /// Responses in a connection that are expected to leave soon. See [`crate::OutputCharge`].
    Responses,
    /// The other responses in a connection.
    Overhang,
    /// Watch events that streams share, or that wait for their stream.
    Events,
}

impl Purpose {
    pub const ALL: [Purpose; 8] = [
        Purpose::Requests,
        Purpose::Scans,
        Purpose::Lists,
        Purpose::Windows,
        Purpose::Transit,
        Purpose::Responses,
        Purpose::Overhang,
        Purpose::Events,
    ];

    pub fn label(self) -> &'static str {
        match self {
            Purpose::Requests => "requests",
            Purpose::Scans => "scans",
            Purpose::Lists => "lists",
            Purpose::Windows => "windows",
            Purpose::Transit => "transit",
            Purpose::Responses => "responses",
            Purpose::Overhang => "overhang",
            Purpose::Events => "events",
        }
    }
}

/// The work that can wait for memory. Writes and short responses never wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Streams whose clients read less than they ask for. They cause a shortage, so they are the first to wait.
    SlowClients,
    /// All events, while another thread lags behind the main loop. A watcher then catches up from history.
    Watchers,
    /// All long responses, during a burst of them.
    Lists,
}

impl Work {
    pub const ALL: [Work; 3] = [Work::SlowClients, Work::Watchers, Work::Lists];

    pub fn label(self) -> &'static str {
        match self {
            Work::SlowClients => "slow-clients",
            Work::Watchers => "watchers",
            Work::Lists => "lists",
        }
    }
}

#[derive(Debug)]
struct Account {
    limit: usize,
    used: [AtomicUsize; Purpose::ALL.len()],
}

/// The process-wide memory budget. Clones share their counters.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Account>);

impl Budget {
    pub fn new(limit: usize) -> Budget {
        Budget(Arc::new(Account { limit, used: Default::default() }))
    }

    #[inline]
    pub fn limit(&self) -> usize {
        self.0.limit
    }

    pub fn used(&self) -> usize {
        Purpose::ALL.into_iter().map(|purpose| self.used_for(purpose)).sum()
    }

    #[inline]
    pub fn used_for(&self, purpose: Purpose) -> usize {
        self.0.used[purpose as usize].load(Relaxed)
    }

    /// The bytes of responses that `work` may still produce. At 0 it waits; otherwise its last piece may be larger.
    #[inline]
    pub fn room(&self, work: Work) -> usize {
        let quarter = (self.limit() / 4).max(QUARTER_BYTES_MIN);
        match work {
            Work::SlowClients => quarter.saturating_sub(self.output_bytes()),
            Work::Watchers => (2 * quarter).saturating_sub(self.used_for(Purpose::Transit)),
            Work::Lists => {
                // Evictions remove the excess within seconds, unless its clients all read, as on a saturated network.
                let leaving = self.used_for(Purpose::Transit) + self.used_for(Purpose::Responses);
                (3 * quarter).saturating_sub(leaving + self.overhang_excess())
            }
        }
    }

    #[inline]
    fn output_bytes(&self) -> usize {
        let purposes = [Purpose::Transit, Purpose::Responses, Purpose::Overhang, Purpose::Events];
        purposes.into_iter().map(|purpose| self.used_for(purpose)).sum()
    }

    /// The bytes of [`Purpose::Overhang`] that take room from long responses.
    #[inline]
    pub fn overhang_excess(&self) -> usize {
        self.used_for(Purpose::Overhang).saturating_sub(self.limit().max(TOLERATED_BYTES_MIN))
    }

    /// True if slow clients have to wait.
    #[inline]
    pub fn is_short(&self) -> bool {
        self.room(Work::SlowClients) == 0
    }

    /// The bytes that requests may still take. A request that does not fit is refused, so half of the budget is always theirs.
    pub fn remaining(&self) -> usize {
        let requests = self.used_for(Purpose::Requests);
        let others = self.used().saturating_sub(requests);
        (self.limit() - others.min(self.limit() / 2)).saturating_sub(requests)
    }

    /// The most bytes of complete requests that wait to begin.
    pub fn waiting_request_bytes_max(&self) -> usize {
        (self.limit() / 4).max(WAITING_REQUEST_BYTES_MIN)
    }

    /// The most bytes of all watchers. They last long, so they have a budget's worth of their own, and borrow what is unused.
    pub fn watcher_bytes_max(&self) -> usize {
        self.limit().saturating_add(self.limit().saturating_sub(self.used()))
    }

    /// The most bytes of responses that are tolerated. Only responses that never wait get there.
    #[inline]
    pub fn response_bytes_max(&self) -> usize {
        self.limit().max(TOLERATED_BYTES_MIN).saturating_mul(2)
    }

    /// The bytes of responses beyond [`Budget::response_bytes_max`], which must be freed at once.
    #[inline]
    pub fn excess(&self) -> usize {
        self.output_bytes().saturating_sub(self.response_bytes_max())
    }

    /// Charges memory that is already allocated, even beyond the limit.
    pub fn charge_for(&self, purpose: Purpose, bytes: usize) -> Charge {
        let mut charge = Charge { budget: self.clone(), purpose, bytes: 0 };
        charge.set(bytes);
        charge
    }

    /// [`Budget::charge_for`] a request.
    pub fn charge(&self, bytes: usize) -> Charge {
        self.charge_for(Purpose::Requests, bytes)
    }

    /// Charges a request only if it fits.
    pub fn try_charge(&self, bytes: usize) -> Option<Charge> {
        (bytes <= self.remaining()).then(|| self.charge(bytes))
    }
}

/// Bytes that count against the budget until this value is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: Budget,
    purpose: Purpose,
    bytes: usize,
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Resizes the charge, even beyond the limit.
    #[inline]
    pub fn set(&mut self, bytes: usize) {
        if bytes == self.bytes {
            return;
        }

        let used = &self.budget.0.used[self.purpose as usize];
        if bytes > self.bytes {
            used.fetch_add(bytes - self.bytes, Relaxed);
        } else {
            used.fetch_sub(self.bytes - bytes, Relaxed);
        }
        self.bytes = bytes;
    }

    /// Like [`Charge::set`], but returns false and changes nothing if the increase exceeds [`Budget::remaining`].
    pub fn try_set(&mut self, bytes: usize) -> bool {
        let fits = bytes.saturating_sub(self.bytes) <= self.budget.remaining();
        if fits {
            self.set(bytes);
        }
        fits
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_charge_counts_until_it_is_dropped() {
        let budget = Budget::new(100);
        let mut first = budget.try_charge(60).expect("there is room");
        assert!(budget.try_charge(41).is_none());
        let second = budget.try_charge(40).expect("just enough");
        assert!(!first.try_set(61));
        assert_eq!(first.bytes(), 60);
        drop(second);
        assert!(first.try_set(100));
        assert_eq!(budget.remaining(), 0);
        // An unconditional charge may exceed the limit.
        let third = budget.charge(50);
        assert_eq!((budget.used(), budget.remaining()), (150, 0));
        assert!(first.try_set(10), "less is always possible");
        drop((first, third));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn unread_output_makes_only_slow_clients_wait() {
        let budget = Budget::new(4 << 20);
        let _others = [Purpose::Requests, Purpose::Lists].map(|purpose| budget.charge_for(purpose, 4 << 20));

        for (purpose, mebibytes, expected) in [
            (Purpose::Events, 0, &[][..]),
            (Purpose::Events, 100, &[Work::SlowClients]),
            (Purpose::Overhang, 32, &[Work::SlowClients]),
            (Purpose::Responses, 3, &[Work::SlowClients, Work::Lists]),
            (Purpose::Transit, 3, &Work::ALL),
        ] {
            let _output = budget.charge_for(purpose, mebibytes << 20);
            let waiting: Vec<Work> = Work::ALL.into_iter().filter(|work| budget.room(*work) == 0).collect();
            assert_eq!(waiting, expected, "{purpose:?}");
        }
    }

    #[test]
    fn reads_leave_half_of_the_budget_to_requests() {
        let budget = Budget::new(100);
        let _responses = budget.charge_for(Purpose::Responses, 30);
        assert_eq!(budget.remaining(), 70);
        let _lists = budget.charge_for(Purpose::Lists, 100);
        assert_eq!(budget.remaining(), 50);
    }
}
