//! A stream that is unread, or half-way through a request, harms no other stream.

use super::*;
use crate::http2::PREFACE;
use call::SharedBytes;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Connects a client with `N` streams, whose windows have `window` bytes. The connection's window is wide open.
fn open<const N: usize>(harness: &mut Harness, window: u32) -> [CallId; N] {
    let settings = frame(4, 0, 0, &[&[0, 4][..], &window.to_be_bytes()].concat());
    let mut input = [PREFACE, &settings, &frame(8, 0, 0, &[0x70, 0, 0, 0])].concat();
    for stream in (1..).step_by(2).take(N) {
        input.extend(frame(1, 4, stream, b"\x83\x86\x04\x09/a.A/Many\x0f\x10\x10application/grpc"));
    }

    harness.connect(Protocols::Grpc, &input, 0);
    let id = |event| if let Event::Open { id, .. } = event { id } else { panic!("{event:?}") };
    Vec::from_iter(harness.worker.events.drain(..).map(id)).try_into().unwrap()
}

fn send_data(harness: &mut Harness, id: CallId, bytes: &[u8], second: u64) {
    let slot = harness.worker.slot(id).unwrap();
    harness.clients[slot].write_all(&frame(0, 0, id.stream, bytes)).unwrap();
    harness.worker.connections[slot].flags.readable = true;
    harness.worker.read(slot, harness.start + Duration::from_secs(second));
}

/// The prefix of a message of 36,864 bytes.
const PREFIX: &[u8] = &[0, 0, 0, 0x90, 0];

#[test]
fn full_sockets_share_an_event() {
    let mut harness = Harness::new();
    let mut outbox = Outbox::new(1);
    let event = SharedBytes::new(vec![0; RESPONSE_BYTES], &harness.budget);
    for _ in 0..10 {
        let [id] = open(&mut harness, 1 << 30);
        outbox.begin(id, event.len(), 0, |_| {});
        outbox.push(id, ResponsePart::Shared(event.clone()));
    }
    drop(event);

    harness.worker.deliver(&mut outbox.batches_mut()[0]);
    (0..100).for_each(|_| harness.worker.flush());
    assert!(harness.worker.connections.iter().all(|(_, connection)| connection.flags.blocked));
    assert!((RESPONSE_BYTES..RESPONSE_BYTES + 10 * (64 << 10)).contains(&harness.budget.used()));

    harness.clients.clear();
    harness.poll_with_excess(0);
    assert_eq!(harness.budget.used(), harness.other_memory.bytes());
}

#[test]
fn an_unread_stream_neither_congests_nor_ends_its_connection() {
    let mut harness = Harness::new();
    let [unread, _idle] = open(&mut harness, 100);
    let mut outbox = Outbox::new(1);
    outbox.send(unread, |out| out.resize(RESPONSE_BYTES, 0));
    harness.worker.deliver(&mut outbox.batches_mut()[0]);
    harness.worker.flush();
    assert!(harness.worker.events.is_empty(), "{:?}", harness.worker.events);

    assert_eq!([0, 200_000].map(|ms| harness.sweep_at(ms)), [[], []]);
    assert_eq!(harness.budget.used_for(Purpose::Responses), 0, "no list waits for it");

    harness.set_excess(0);
    assert_eq!(harness.sweep_at(201_000), [unread]);
    assert_eq!(harness.worker.connections[0].calls(), 1);
    assert_eq!(harness.budget.used(), harness.other_memory.bytes());
}

#[test]
fn a_stream_that_is_read_slower_than_it_grows_is_evicted() {
    let mut harness = Harness::new();
    let [slow, _idle] = open(&mut harness, 100);
    let mut closed = Vec::new();
    let mut responses = 0;
    while closed.is_empty() {
        assert!(harness.budget.used() < 4 * harness.budget.limit(), "after {responses} responses");
        let mut outbox = Outbox::new(1);
        outbox.send(slow, |out| out.resize(RESPONSE_BYTES, 0));
        harness.worker.deliver(&mut outbox.batches_mut()[0]);
        responses += 1;

        harness.clients[0].write_all(&frame(8, 0, slow.stream, &8000_u32.to_be_bytes())).unwrap();
        harness.worker.connections[0].flags.readable = true;
        harness.worker.read(0, harness.start);
        harness.worker.flush();
        harness.read(0, RESPONSE_BYTES);

        harness.worker.evict_excess(harness.start);
        closed = harness.closed();
    }

    assert_eq!(closed, [slow]);
    assert!(
        responses * RESPONSE_BYTES > 3 * harness.budget.limit(),
        "one response may be as large as the budget"
    );
    assert_eq!(harness.worker.connections[0].calls(), 1);
}

#[test]
fn only_a_message_without_progress_times_out() {
    let mut harness = Harness::new();
    let [stopped, trickling, idle] = open(&mut harness, 100);
    send_data(&mut harness, stopped, PREFIX, 0);
    send_data(&mut harness, trickling, PREFIX, 0);
    send_data(&mut harness, idle, &[0, 0, 0], 0);
    send_data(&mut harness, idle, &[0, 0], 0);
    send_data(&mut harness, trickling, &[0], 20);

    assert_eq!(harness.sweep_at(29_000), []);
    assert_eq!(harness.sweep_at(30_000), [stopped]);
    assert_eq!(harness.sweep_at(3_600_000), [trickling]);
}

#[test]
fn the_request_that_has_been_silent_longest_makes_room_for_new_ones() {
    let mut harness = Harness::new();
    let streams: [CallId; 4] = open(&mut harness, 100);
    for (id, second) in streams.into_iter().zip([2, 1, 3, 4]) {
        [PREFIX, &[0; 16_384], &[0; 16_384]]
            .into_iter()
            .for_each(|bytes| send_data(&mut harness, id, bytes, second));
    }

    let _others = harness.budget.charge(harness.budget.remaining() - 70_000);
    harness.worker.drop_stale_requests(harness.start);
    assert_eq!(harness.closed(), [streams[1]]);
}
