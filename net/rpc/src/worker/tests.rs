//! Eviction and timeouts of connections. The tests supply the timestamps and never wait.

mod streams;

use super::*;
use crate::{HttpResponse, Protocols, fuzz};
use call::{Budget, Charge, Outbox, Purpose, ResponsePart};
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
        let budget = Budget::new(16 * RESPONSE_BYTES);
        let limits =
            Limits { budget: budget.clone(), stall_timeout: Duration::from_secs(120), ..fuzz::limits() };
        let mut worker = ConnectionWorker::new(
            0,
            Arc::new(Service::new(vec![crate::Method { path: "/a.A/Many", client_stream: true }], limits)),
        )
        .unwrap();
        // Postpone the periodic timeout check (the sweep). `poll` would run it with the real clock instead of the
        // test's timestamps.
        worker.sweep_timer.next += Duration::from_secs(365 * 24 * 3600);
        Harness {
            worker,
            other_memory: budget.charge_for(Purpose::Events, 0),
            budget,
            clients: Vec::new(),
            start: Instant::now(),
        }
    }

    /// Connects a client `second` seconds after the start, and reads what it has sent.
    fn connect(&mut self, protocols: Protocols, bytes: &[u8], second: u64) {
        let now = self.start + Duration::from_secs(second);
        let (mut client, server) = UnixStream::pair().unwrap();
        client.write_all(bytes).unwrap();
        self.clients.push(client);
        let slot = self.worker.connections.vacant_key();
        self.worker.service.opened();
        self.worker.service.assign();
        self.worker
            .add(Accepted { stream: server.into(), peer: None, protocols, listener_tag: 0, hold: None }, now);
        assert!(matches!(self.worker.events.pop(), Some(Event::Connected { .. })));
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

    /// Lets a client read up to `bytes`.
    fn read(&mut self, client: usize, bytes: usize) {
        _ = self.clients[client].read(&mut vec![0; bytes]);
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
fn evicts_those_that_have_not_read_for_longest_until_the_excess_is_one_response() {
    let mut harness = Harness::new();
    let [reader, first, second] = [0; 3].map(|second| harness.stalled(second));
    harness.read(0, RESPONSE_BYTES);
    harness.sweep_at(0);

    let mut evicted = |excess, second| {
        harness.set_excess(excess);
        harness.worker.evict_excess(harness.start + Duration::from_secs(second));
        harness.closed()
    };
    assert_eq!(evicted(RESPONSE_BYTES / 2, 3600), [], "one response may exceed the budget");
    assert_eq!(evicted(2 * RESPONSE_BYTES, 0), [], "their output has only just stopped");
    assert_eq!(evicted(2 * RESPONSE_BYTES, 3600), [first, second]);
    assert!(harness.worker.slot(reader).is_some());
    assert!(harness.budget.excess() < RESPONSE_BYTES);
}

#[test]
fn evicts_only_connections_whose_client_blocks_the_output() {
    let mut harness = Harness::new();
    let _without_output = harness.request(0);
    let unflushed = harness.request(0);
    let stalled = harness.stalled(1);
    harness.respond(unflushed);
    assert_eq!(harness.poll_with_excess(10 * RESPONSE_BYTES), [stalled]);
    assert_eq!(harness.worker.service.open(), 2);
}

#[test]
fn only_a_client_that_has_stopped_reading_is_evicted_and_only_while_memory_is_short() {
    let mut harness = Harness::new();
    let _slow = harness.stalled(0);
    let _without_output = harness.request(0);
    let stopped = harness.stalled(0);
    for second in (0..200).step_by(10) {
        if second == 150 {
            harness.set_excess(0);
        }
        // The worker never hears that the socket is writable.
        harness.read(0, 40 << 10);
        assert_eq!(harness.sweep_at(1000 * second), Vec::from_iter((second == 150).then_some(stopped)));
    }
    assert_eq!(harness.worker.service.evictions(), 1);
}

#[test]
fn a_client_has_two_seconds_once_prompt_clients_could_wait_for_it() {
    for (purpose, timeout_ms) in [(Purpose::Events, 120_000), (Purpose::Overhang, 2000)] {
        let mut harness = Harness::new();
        let stopped = harness.stalled(0);
        let _others = harness.budget.charge_for(purpose, harness.budget.limit());
        assert_eq!([0, timeout_ms - 1].map(|ms| harness.sweep_at(ms)), [[], []]);
        assert_eq!(harness.sweep_at(timeout_ms), [stopped]);
    }
}

#[test]
fn unread_output_is_reported_until_it_is_read_or_its_connection_closes() {
    let mut harness = Harness::new();
    let reader = harness.stalled(0);
    let leaver = harness.stalled(0);
    harness.clients.pop();
    for _ in 0..1000 {
        harness.read(0, 64 << 10);
        harness.worker.poll(Some(Duration::ZERO), true, |_| {}).unwrap();
        harness.worker.flush();
    }
    let reports = |call| {
        let amount = |event: &Event| match event {
            Event::Congestion { id, is_congested } if *id == call => Some(*is_congested),
            _ => None,
        };
        harness.worker.events.iter().filter_map(amount).collect::<Vec<_>>()
    };
    assert_eq!(reports(reader), [true, false]);
    assert_eq!(reports(leaver), [true, false]);
    assert_eq!(harness.budget.used(), 0);
}

#[test]
fn a_client_that_closes_its_side_gets_the_rest_of_its_response() {
    let mut harness = Harness::new();
    let id = harness.request(0);
    let mut outbox = Outbox::new(1);
    outbox.http(id, HttpResponse { status: 200, headers: Vec::new(), body: vec![0; 1 << 19].into() });
    harness.worker.deliver(&mut outbox.batches_mut()[0]);
    harness.clients[0].shutdown(std::net::Shutdown::Write).unwrap();
    let mut output = Vec::new();
    for _ in 0..100 {
        harness.poll_with_excess(0);
        harness.worker.flush();
        _ = harness.clients[0].read_to_end(&mut output);
    }
    assert!(output.len() > 1 << 19, "{}", output.len());
    assert_eq!(harness.worker.service.open(), 0, "{}", output.len());
}

#[test]
fn a_connection_goes_to_the_thread_with_the_fewest() {
    let service = Service::new(Vec::new(), Limits { worker_threads: 2, ..fuzz::limits() });
    let after_a_probe = |()| {
        service.opened();
        service.closed_by(service.assign());
        service.assign()
    };
    assert_eq!([(); 4].map(after_a_probe), [1, 2, 1, 2]);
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

#[test]
fn a_shutdown_waits_for_a_finished_response_to_be_written() {
    let mut harness = Harness::new();
    let id = harness.stalled(0);
    let mut outbox = Outbox::new(1);
    outbox.push(id, ResponsePart::HttpFinish);
    harness.worker.deliver(&mut outbox.batches_mut()[0]);
    assert!(!harness.worker.drain());

    let is_drained = |_| {
        harness.read(0, RESPONSE_BYTES);
        harness.sweep_at(0);
        harness.worker.drain()
    };
    assert!((0..1000).any(is_drained));
}

#[test]
fn a_shutdown_waits_for_a_grpc_client_to_close() {
    let mut harness = Harness::new();
    harness.connect(Protocols::Grpc, crate::http2::PREFACE, 0);
    harness.worker.flush();
    harness.worker.connections[0].linger(harness.start);
    assert!(!harness.worker.drain());

    harness.sweep_at(1000);
    assert!(harness.worker.drain());
}
