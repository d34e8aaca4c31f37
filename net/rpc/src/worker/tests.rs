//! Eviction and timeouts of connections. The tests supply the timestamps and never wait.

use super::*;
use crate::{HttpResponse, Protocols, fuzz};
use call::{Budget, Charge, Outbox, ResponsePart};
use mio::net::UnixStream;

/// The size of each response. It is far more than a socket buffer holds, so nearly all of it stays in the worker.
const RESPONSE_BYTES: usize = 8 << 20;

struct Harness {
    worker: ConnectionWorker,
    budget: Budget,
    /// Stands for memory that is in use outside the worker.
    other_memory: Charge,
    clients: Vec<UnixStream>,
    start: Instant,
}

impl Harness {
    fn new() -> Harness {
        let budget = Budget::new(4 << 20);
        let limits = Limits { budget: budget.clone(), stall_timeout: Duration::MAX, ..fuzz::limits() };
        let mut worker = ConnectionWorker::new(0, Arc::new(Service::new(Vec::new(), limits))).unwrap();
        // Postpone the periodic timeout check (the sweep). `poll` would run it with the real clock instead of the
        // test's timestamps.
        worker.sweep_timer.next += Duration::from_secs(365 * 24 * 3600);
        Harness { worker, other_memory: budget.charge(0), budget, clients: Vec::new(), start: Instant::now() }
    }

    /// Connects a client `second` seconds after the start, and reads what it has sent.
    fn connect(&mut self, protocols: Protocols, bytes: &[u8], second: u64) {
        let now = self.start + Duration::from_secs(second);
        let (mut client, server) = UnixStream::pair().unwrap();
        client.write_all(bytes).unwrap();
        self.clients.push(client);
        let slot = self.worker.connections.vacant_key();
        self.worker.service.opened();
        self.worker.add(Accepted { stream: server.into(), peer: None, protocols, listener_tag: 0 }, now);
        self.worker.read(slot, now);
    }

    /// Adds a client that has sent a request.
    fn request(&mut self, second: u64) -> CallId {
        self.connect(Protocols::Http, b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", second);
        let Some(Event::Http { id, .. }) = self.worker.events.pop() else { panic!("no request") };
        id
    }

    fn respond(&mut self, id: CallId) {
        let response =
            HttpResponse { status: 200, headers: Vec::new(), body: vec![0; RESPONSE_BYTES].into() };
        let mut outbox = Outbox::new(1);
        outbox.push(id, ResponsePart::HttpOpen(Box::new(response)));
        self.worker.deliver(&mut outbox.batches_mut()[0]);
    }

    /// Adds a client whose response has filled its socket.
    fn stalled(&mut self, second: u64) -> CallId {
        let id = self.request(second);
        self.respond(id);
        self.worker.flush();
        id
    }

    fn set_excess(&mut self, excess: usize) {
        self.other_memory.set(1 << 30);
        self.other_memory.set((1 << 30) - self.budget.excess() + excess);
    }

    /// Runs one turn with memory use `excess` bytes above the eviction threshold. Returns the closed calls, in order.
    fn poll_with_excess(&mut self, excess: usize) -> Vec<CallId> {
        self.set_excess(excess);
        self.worker.poll(Some(Duration::ZERO), true, |_| {}).unwrap();
        self.closed()
    }

    fn sweep_at(&mut self, millisecond: u64) -> Vec<CallId> {
        self.worker.sweep(self.start + Duration::from_millis(millisecond));
        self.closed()
    }

    fn closed(&mut self) -> Vec<CallId> {
        let closed = |event| if let Event::Closed { id } = event { Some(id) } else { None };
        self.worker.events.drain(..).filter_map(closed).collect()
    }
}

#[test]
fn evicts_the_longest_stalled_until_the_excess_is_one_response() {
    let mut harness = Harness::new();
    let [newest, oldest, middle] = [3, 1, 2].map(|second| harness.stalled(second));
    assert_eq!(harness.poll_with_excess(0), []);
    assert_eq!(harness.poll_with_excess(RESPONSE_BYTES / 2), [], "one response may exceed the budget");
    assert_eq!(harness.poll_with_excess(2 * RESPONSE_BYTES), [oldest, middle]);
    assert!(harness.worker.slot(newest).is_some());
    assert_eq!(harness.worker.service.open(), 1);
    assert!(harness.budget.excess() < RESPONSE_BYTES);
}

#[test]
fn evicts_only_connections_whose_client_blocks_the_output() {
    let mut harness = Harness::new();
    let (_without_output, unflushed, stalled) = (harness.request(0), harness.request(0), harness.stalled(1));
    harness.respond(unflushed);
    assert_eq!(harness.poll_with_excess(10 * RESPONSE_BYTES), [stalled]);
    assert_eq!(harness.worker.service.open(), 2);
}

#[test]
fn an_overdrawn_budget_shortens_the_stall_timeout_to_a_second() {
    let mut harness = Harness::new();
    let (_without_output, stalled) = (harness.request(0), harness.stalled(0));
    assert_eq!(harness.sweep_at(0), []);
    harness.set_excess(0);
    assert_eq!(harness.sweep_at(999), []);
    harness.other_memory.set(0);
    assert_eq!(harness.sweep_at(1000), [], "the budget is not overdrawn");
    harness.set_excess(0);
    assert_eq!(harness.sweep_at(1000), [stalled]);
}

#[test]
fn idle_time_does_not_count_towards_the_timeout_of_the_next_request() {
    let mut harness = Harness::new();
    let id = harness.request(0);
    let mut outbox = Outbox::new(1);
    outbox.http(id, HttpResponse { status: 200, ..HttpResponse::default() });
    harness.worker.deliver(&mut outbox.batches_mut()[0]);
    harness.worker.flush();
    harness.sweep_at(600_000);
    harness.clients[0].write_all(b"GET / HT").unwrap();
    harness.poll_with_excess(0);
    harness.sweep_at(601_000);
    assert_eq!(harness.worker.service.open(), 1);
    harness.sweep_at(720_000);
    assert_eq!(harness.worker.service.open(), 0);
}

#[test]
fn an_answered_ping_keeps_the_connection_and_an_unanswered_one_ends_it() {
    const PING: &[u8] = b"\0\0\x08\x06\0\0\0\0\0\0\0\0\0\0\0\0\0";
    const PING_ACK: &[u8] = b"\0\0\x08\x06\x01\0\0\0\0\0\0\0\0\0\0\0\0";
    let output_at = |harness: &mut Harness, second: u64| {
        harness.sweep_at(1000 * second);
        harness.worker.flush();
        let mut output = Vec::new();
        // The read ends with `WouldBlock` while the connection is open.
        _ = io::Read::read_to_end(&mut harness.clients[0], &mut output);
        output
    };
    // The interval is 7200 seconds, and the timeout 20.
    let mut harness = Harness::new();
    harness.connect(Protocols::Grpc, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", 0);
    assert!(!output_at(&mut harness, 7199).ends_with(PING));
    assert_eq!(output_at(&mut harness, 7200), PING);
    harness.clients[0].write_all(PING_ACK).unwrap();
    harness.worker.connections[0].flags.readable = true;
    harness.worker.read(0, harness.start + Duration::from_secs(7219));
    for (second, output, open) in [(7220, &[][..], 1), (14_419, PING, 1), (14_438, &[], 1), (14_439, &[], 0)]
    {
        assert_eq!(output_at(&mut harness, second), output, "{second}");
        assert_eq!(harness.worker.service.open(), open, "{second}");
    }
}

#[test]
fn the_calls_of_a_closed_connection_are_reported_in_slices() {
    let mut harness = Harness::new();
    let calls = |count| (0..count).map(|stream| CallId { connection: 1, stream: stream as u32 });
    harness.worker.abandoned.extend(calls(2 * ABANDONED_PER_TURN + 1));
    let mut closed = Vec::new();
    for expected in [ABANDONED_PER_TURN, ABANDONED_PER_TURN, 1] {
        assert_eq!(harness.worker.timeout(None, true), Some(Duration::ZERO), "nothing else wakes the worker");
        let slice = harness.poll_with_excess(0);
        assert_eq!(slice.len(), expected);
        closed.extend(slice);
    }
    closed.sort_unstable();
    assert!(closed.into_iter().eq(calls(2 * ABANDONED_PER_TURN + 1)));
    assert_eq!(harness.worker.timeout(None, true), None);
}
