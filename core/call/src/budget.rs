//! The memory budget for clients (`--quorate-client-memory-bytes`), and the work that waits when it runs short.
//!
//! The budget only counts bytes; it neither frees memory nor blocks. A [`Charge`] counts bytes until it is dropped.
//!
//! A client that keeps up with its responses only ever waits for memory that will be freed soon: that of responses that are
//! being sent. It never waits for other clients to read theirs. The memory of unread responses is bounded by evicting the
//! clients that leave them unread.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// [`Budget::room`] sets its limits on unsent responses in quarters of the memory budget. A quarter counts as at least this
/// many bytes, the size of one chunk of a large response, so that responses can be sent even with the smallest budget.
const QUARTER_BYTES_MIN: usize = 256 << 10;

/// Responses that clients have not read may take this many bytes, however small the budget: about twenty values of the
/// maximum size.
const TOLERATED_BYTES_MIN: usize = 32 << 20;

/// Queued requests may take this many bytes, however small the budget. That is enough for a few large requests.
const WAITING_REQUEST_BYTES_MIN: usize = 8 << 20;

/// The streams of one connection may always take this many bytes: about a dozen calls.
const CONNECTION_STREAM_BYTES_MIN: usize = 16 << 10;

/// The bytes of memory for each kind of thing that clients keep. [`shares`] has the rule by which they divide them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shares {
    pub connections: usize,
    /// For the calls that stay open. They also count in the budget.
    pub streams: usize,
    pub watchers: usize,
    /// For the leases without keys.
    pub leases: usize,
    pub tokens: usize,
}

impl Shares {
    /// The shares of a member with this much `memory`. `clients` is the memory budget, and `watchers` the share of watchers.
    pub fn new(memory: usize, clients: usize, watchers: usize) -> Shares {
        // Even the smallest budget leaves room for several thousand streams and tokens.
        let clients = clients.max(8 << 20);
        Shares {
            connections: memory / 2,
            streams: clients,
            watchers,
            leases: (memory / 16).max(clients / 4),
            tokens: clients / 4,
        }
    }
}

/// What memory is used for. The budget keeps one counter for each purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Requests that are partly received or queued, and the bookkeeping of calls in progress.
    Requests,
    /// The state and the headers of open streams, both in the network threads and in the request handlers.
    Streams,
    /// The keys that long range reads have collected from the index, until their responses begin.
    Scans,
    /// The keys of large range responses that are being sent in chunks.
    Lists,
    /// The buffers in which large range requests sort the rows that they are about to read, for read-ahead. They count
    /// until the response begins.
    Windows,
    /// Responses in a queue between threads. This memory is freed whether or not the clients read.
    Transit,
    /// Responses buffered in a connection that are expected to be sent soon. See [`crate::OutputCharge`].
    Responses,
    /// Responses buffered in a connection that are not expected to be sent soon, because the client lags in reading.
    Overhang,
    /// Watch events whose encoding several streams share, or that are queued for one stream.
    Events,
    /// The rules that limit key prefixes, and the counts of their folders.
    Limits,
}

impl Purpose {
    pub const ALL: [Purpose; 10] = [
        Purpose::Requests,
        Purpose::Streams,
        Purpose::Scans,
        Purpose::Lists,
        Purpose::Windows,
        Purpose::Transit,
        Purpose::Responses,
        Purpose::Overhang,
        Purpose::Events,
        Purpose::Limits,
    ];

    pub fn label(self) -> &'static str {
        match self {
            Purpose::Requests => "requests",
            Purpose::Streams => "streams",
            Purpose::Scans => "scans",
            Purpose::Lists => "lists",
            Purpose::Windows => "windows",
            Purpose::Transit => "transit",
            Purpose::Responses => "responses",
            Purpose::Overhang => "overhang",
            Purpose::Events => "events",
            Purpose::Limits => "limits",
        }
    }
}

/// The kinds of work that pause when the memory budget runs short. Writes and short responses never pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Responses on streams whose clients do not keep up with reading them. Such streams cause the memory shortage, so they
    /// are the first to pause.
    SlowClients,
    /// The delivery of all watch events. It pauses while responses pile up between the main loop and a network thread.
    /// The watchers later catch up from the store's history.
    Watchers,
    /// All long responses, such as large ranges and snapshots. They pause when a burst of them fills the budget.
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
    shares: Shares,
    used: [AtomicUsize; Purpose::ALL.len()],
}

/// The process-wide memory budget. Clones share their counters.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Account>);

impl Budget {
    /// A budget on a machine with unlimited memory.
    pub fn new(limit: usize) -> Budget {
        Budget::with_shares(limit, Shares::new(usize::MAX, limit, limit))
    }

    pub fn with_shares(limit: usize, shares: Shares) -> Budget {
        Budget(Arc::new(Account { limit, shares, used: Default::default() }))
    }

    #[inline]
    pub fn shares(&self) -> &Shares {
        &self.0.shares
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

    /// Returns how many more bytes of responses this kind of `work` may produce. At 0, the work must wait. Any other result
    /// allows it one more message or chunk, even one that is larger than the result.
    #[inline]
    pub fn room(&self, work: Work) -> usize {
        let quarter = (self.limit() / 4).max(QUARTER_BYTES_MIN);
        match work {
            Work::SlowClients => quarter.saturating_sub(self.output_bytes()),
            Work::Watchers => (2 * quarter).saturating_sub(self.used_for(Purpose::Transit)),
            Work::Lists => {
                // Long responses wait for the responses that are being sent, and also for unread responses beyond their
                // allowance (`overhang_excess`). Evicting the clients that do not read frees that excess within seconds,
                // unless all of them are reading but slow, as on a saturated network.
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

    /// The bytes by which responses that clients are slow to read ([`Purpose::Overhang`]) exceed their allowance: the size
    /// of the budget, but at least 32 MiB. Long responses ([`Work::Lists`]) get that much less memory.
    #[inline]
    pub fn overhang_excess(&self) -> usize {
        self.used_for(Purpose::Overhang).saturating_sub(self.limit().max(TOLERATED_BYTES_MIN))
    }

    /// True if memory is so short that the responses for slow clients have to wait.
    #[inline]
    pub fn is_short(&self) -> bool {
        self.room(Work::SlowClients) == 0
    }

    /// The bytes of the memory budget that new requests may still take. A request that does not fit is refused instead of
    /// delayed, so half of the budget is reserved for requests, however much memory is used for other purposes.
    pub fn remaining(&self) -> usize {
        let requests = self.used_for(Purpose::Requests);
        let others = self.used().saturating_sub(requests);
        (self.limit() - others.min(self.limit() / 2)).saturating_sub(requests)
    }

    /// Limit on the total bytes of requests that have arrived completely and are queued.
    pub fn waiting_request_bytes_max(&self) -> usize {
        (self.limit() / 4).max(WAITING_REQUEST_BYTES_MIN)
    }

    /// The bytes that the table of limited key prefixes may take. A wildcard rule lets clients add folders to it.
    pub fn limit_table_bytes_max(&self) -> usize {
        self.waiting_request_bytes_max() / 4
    }

    /// Limit on the memory of one decoded request, in bytes, not counting its keys and values.
    pub fn decoded_request_bytes_max(&self) -> usize {
        (self.limit() / 2).max(WAITING_REQUEST_BYTES_MIN)
    }

    /// True if a connection may begin another call of any kind. `own_bytes` is the memory of its streams, and `bytes` that
    /// of the new one.
    ///
    /// The network knows no users. Its share is a quarter larger than [`Shares::streams`], so that the API refuses a user
    /// before the network refuses a connection that several users have in common.
    #[inline]
    pub fn admits_stream(&self, own_bytes: usize, bytes: usize) -> bool {
        let size = || self.shares().streams.saturating_add(self.shares().streams / 4);
        own_bytes + bytes <= CONNECTION_STREAM_BYTES_MIN
            || shares::admits(size(), self.used_for(Purpose::Streams) + bytes, own_bytes + bytes)
    }

    /// The hard limit on the total bytes of unsent responses. Long responses pause below it, so only those that never wait
    /// for memory, such as short ones, can reach it.
    #[inline]
    pub fn response_bytes_max(&self) -> usize {
        self.limit().max(TOLERATED_BYTES_MIN).saturating_mul(2)
    }

    /// The bytes by which unsent responses exceed their hard limit ([`Budget::response_bytes_max`]). They must be freed at
    /// once, by evicting unread responses.
    #[inline]
    pub fn excess(&self) -> usize {
        self.output_bytes().saturating_sub(self.response_bytes_max())
    }

    /// Counts `bytes` of memory against the budget until the result is dropped. It succeeds even beyond the budget's limit,
    /// because the memory is already allocated.
    pub fn charge_for(&self, purpose: Purpose, bytes: usize) -> Charge {
        let mut charge = Charge { budget: self.clone(), purpose, bytes: 0 };
        charge.set(bytes);
        charge
    }

    /// Counts `bytes` against the budget as memory for requests, even if that exceeds the budget's limit.
    pub fn charge(&self, bytes: usize) -> Charge {
        self.charge_for(Purpose::Requests, bytes)
    }

    /// Counts `bytes` against the budget as memory for requests. Returns `None` if requests have less than that left
    /// ([`Budget::remaining`]).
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

    /// Changes the number of bytes that this value counts against the budget, even if that exceeds the budget's limit.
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
    fn clients_that_leak_streams_leave_room_for_others() {
        let budget = Budget::new(32 << 20);
        let leak = |_| {
            let mut charge = budget.charge_for(Purpose::Streams, 0);
            while budget.admits_stream(charge.bytes(), 1024) {
                charge.set(charge.bytes() + 1024);
            }
            charge
        };

        let leaks = Vec::from_iter((0..20).map(leak));
        assert_eq!(leaks[0].bytes(), 30 << 20);
        assert!(budget.used() < 40 << 20);
        assert!(budget.admits_stream(0, 64 << 10));

        let _rest = budget.charge_for(Purpose::Streams, budget.limit());
        assert!(budget.admits_stream(0, CONNECTION_STREAM_BYTES_MIN));
        assert!(!budget.admits_stream(CONNECTION_STREAM_BYTES_MIN, 1));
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
