//! Tests of flow control: the server sends exactly as much as the windows allow, at a cost proportional to the data
//! sent.

use super::{
    Connection, Event, Fatal, Input, Key, Settings, Timers,
    frame::{self, HEADER_BYTES, Header, flag, kind, setting},
};
use bytes::{BufMut, BytesMut};
use proptest::prelude::*;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// `:method POST`, `:scheme http`, `:path /`.
const REQUEST: &[u8] = &[0x83, 0x86, 0x84];

struct Peer {
    connection: Connection<()>,
    now: Instant,
    out: BytesMut,
    next: u32,
}

impl Peer {
    /// A peer that has sent its SETTINGS. The clock does not advance.
    fn new() -> Peer {
        let timers = Timers {
            interval: Duration::from_secs(7200),
            timeout: Duration::from_secs(20),
            peer_interval_min: Some(Duration::from_secs(5)),
        };
        let settings = Settings {
            streams_max: u32::MAX,
            timers,
            queued_bytes_max: usize::MAX,
            output_bytes_max: usize::MAX,
        };
        let now = Instant::now();
        let mut out = BytesMut::new();
        let connection = Connection::new(&settings, &call::Budget::new(0), now, &mut out);
        let mut peer = Peer { connection, now, out, next: 1 };
        peer.feed(|out| frame::put_settings(out, &[])).unwrap();
        peer
    }

    /// Hands frames to the server.
    fn feed(&mut self, put: impl FnOnce(&mut BytesMut)) -> Result<Option<Event<()>>, Fatal> {
        let mut bytes = BytesMut::new();
        put(&mut bytes);
        self.connection.poll(&mut Input::new(bytes.freeze()), self.now, &mut self.out)
    }

    fn open(&mut self) -> Key {
        let stream = self.next;
        self.next += 2;
        self.feed(|out| {
            frame::put(out, kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, stream, REQUEST)
        })
        .unwrap();
        self.connection.open(stream, true, (), 0)
    }

    fn send(&mut self, key: Key, length: usize) {
        self.connection.data(key, &mut self.out, |out| out.put_bytes(7, length));
    }

    /// Payload bytes sent since the last call, by stream.
    fn sent(&mut self) -> BTreeMap<u32, i64> {
        let mut sent = BTreeMap::new();
        while let Some(head) = self.out.first_chunk::<HEADER_BYTES>() {
            let header = Header::parse(head);
            if header.kind == kind::DATA {
                *sent.entry(header.stream).or_default() += header.length as i64;
            }
            let _ = self.out.split_to(HEADER_BYTES + header.length);
        }
        sent
    }
}

#[test]
fn payload_of_a_few_frames_is_sent_without_the_queue() {
    for lengths in [&[16_384][..], &[16_384, 1], &[16_384, 16_384], &[16_384, 16_384, 16_384, 16_383]] {
        let mut peer = Peer::new();
        let key = peer.open();
        let payload: Vec<u8> = (0..lengths.iter().sum()).map(|n: usize| (n % 251) as u8).collect();
        let mut expected = peer.out.clone();
        payload.chunks(lengths[0]).for_each(|part| frame::put(&mut expected, kind::DATA, 0, 1, part));
        peer.connection.data(key, &mut peer.out, |out| out.put_slice(&payload));
        assert_eq!(peer.out, expected, "{lengths:?}");
        assert_eq!(peer.connection.queued(key), 0, "{lengths:?}");
    }
}

#[test]
fn window_updates_for_sent_data_are_not_a_flood() {
    let mut peer = Peer::new();
    let key = peer.open();
    for _ in 0..30_000 {
        peer.send(key, 1000);
    }
    for _ in 0..30_000 {
        peer.feed(|out| {
            frame::put_window_update(out, 0, 1000);
            frame::put_window_update(out, 1, 1000);
        })
        .unwrap();
        peer.connection.pump(&mut peer.out, |_, _, _| {});
        peer.out.clear();
    }
    assert_eq!(peer.connection.queued(key), 0, "all was sent");
    let unearned = (0..200_000).find(|_| peer.feed(|out| frame::put_window_update(out, 0, 1)).is_err());
    assert!(unearned.is_some(), "unprompted updates are limited");
}

/// The queued message must be intact, and the output buffer must not keep a capacity as large as the message.
#[test]
fn a_long_message_waits_in_one_buffer() {
    const LENGTH: usize = 1 << 20;
    let mut peer = Peer::new();
    let first = peer.open();
    let second = peer.open();
    peer.send(first, 10);

    let message: Vec<u8> = (0..LENGTH).map(|at| (at / 251) as u8).collect();
    peer.connection.data(second, &mut peer.out, |out| out.put_slice(&message));
    assert_eq!(peer.connection.queued(second), LENGTH);
    assert!(peer.out.capacity() < LENGTH / 2);
    assert_eq!(peer.sent(), [(1, 10)].into());

    peer.feed(|out| {
        frame::put_window_update(out, 0, LENGTH as u32);
        frame::put_window_update(out, 3, LENGTH as u32);
    })
    .unwrap();

    let mut got = Vec::new();
    while peer.connection.queued(second) > 0 {
        peer.connection.pump(&mut peer.out, |_, _, _| {});
        while let Some(head) = peer.out.first_chunk::<HEADER_BYTES>() {
            let frame = peer.out.split_to(HEADER_BYTES + Header::parse(head).length);
            got.extend_from_slice(&frame[HEADER_BYTES..]);
        }
    }
    assert!(got == message);
}

/// A change of the initial window size must not visit every stream. With 100,000 streams and 19,000 SETTINGS frames,
/// this test would then take about two billion steps.
#[test]
fn a_change_of_all_windows_touches_no_stream() {
    let mut peer = Peer::new();
    peer.feed(|out| frame::put_settings(out, &[(setting::INITIAL_WINDOW_SIZE, 0)])).unwrap();
    for _ in 0..100_000 {
        let key = peer.open();
        peer.send(key, 5);
    }
    for change in 0..19_000 {
        peer.feed(|out| frame::put_settings(out, &[(setting::INITIAL_WINDOW_SIZE, change % 2)])).unwrap();
    }
    peer.sent();
    peer.connection.pump(&mut peer.out, |_, _, _| {});
    let sent = peer.sent();
    assert!(
        sent.len() > 100 && sent.values().all(|&bytes| bytes == 1),
        "a byte each, some at a time: {}",
        sent.len()
    );
}

#[derive(Clone, Debug)]
enum Step {
    Open,
    Send(prop::sample::Index, usize),
    Finish(prop::sample::Index),
    Reset(prop::sample::Index),
    Update(prop::sample::Index, u32),
    UpdateAll(u32),
    Initial(u32),
    Pump,
}

fn step() -> impl Strategy<Value = Step> {
    let any = any::<prop::sample::Index>;
    prop_oneof![
        2 => Just(Step::Open),
        6 => (any(), 0usize..400).prop_map(|(at, length)| Step::Send(at, length)),
        1 => any().prop_map(Step::Finish),
        1 => any().prop_map(Step::Reset),
        3 => (any(), 1u32..300).prop_map(|(at, by)| Step::Update(at, by)),
        2 => (1u32..3000).prop_map(Step::UpdateAll),
        3 => (0u32..300).prop_map(Step::Initial),
        2 => Just(Step::Pump),
    ]
}

/// A stream as the peer sees it.
struct ModelStream {
    key: Key,
    queued: i64,
    /// Window increments granted, minus the bytes received.
    window: i64,
    open: bool,
}

/// Subtracts the payload that the server sent from the model's windows, and checks that it exceeded none of them.
fn record_sent(
    peer: &mut Peer,
    streams: &mut BTreeMap<u32, ModelStream>,
    connection_window: &mut i64,
    initial: i64,
) {
    for (id, bytes) in peer.sent() {
        let seen = streams.get_mut(&id).unwrap();
        *connection_window -= bytes;
        seen.window -= bytes;
        seen.queued -= bytes;
        // A stream may end with an empty frame, which needs no window.
        assert!(bytes == 0 || *connection_window >= 0 && initial + seen.window >= 0 && seen.queued >= 0);
    }
}

proptest! {
    #[test]
    fn sending_follows_the_windows(steps in prop::collection::vec(step(), 1..120)) {
        let mut peer = Peer::new();
        let mut streams: BTreeMap<u32, ModelStream> = BTreeMap::new();
        let mut all = 65_535;
        let mut initial = 65_535;

        // Use up most of the connection's window, so that it limits sending too.
        let key = peer.open();
        peer.send(key, 65_000);
        while peer.connection.can_pump() {
            peer.connection.pump(&mut peer.out, |_, _, _| {});
        }
        all -= 65_000;
        peer.sent();

        for step in steps {
            let pick = |at: prop::sample::Index| {
                streams.keys().nth(at.index(streams.len().max(1))).copied().unwrap_or(0)
            };
            match step {
                Step::Open => {
                    let stream = peer.next;
                    let key = peer.open();
                    streams.insert(stream, ModelStream { key, queued: 0, window: 0, open: true });
                }
                Step::Send(at, length) => {
                    if let Some(seen) = streams.get_mut(&pick(at)).filter(|seen| seen.open) {
                        seen.queued += length as i64;
                        peer.send(seen.key, length);
                    }
                }
                Step::Finish(at) => {
                    if let Some(seen) = streams.get_mut(&pick(at)).filter(|seen| seen.open) {
                        seen.open = false;
                        peer.connection.finish(seen.key, b"", &mut peer.out);
                    }
                }
                Step::Reset(at) => {
                    let id = pick(at);
                    if streams.remove(&id).is_some() {
                        peer.feed(|out| frame::put_reset(out, id, frame::Code::NoError)).unwrap();
                    }
                }
                Step::Update(at, by) => {
                    let id = pick(at);
                    if let Some(seen) = streams.get_mut(&id) {
                        seen.window += i64::from(by);
                        peer.feed(|out| frame::put_window_update(out, id, by)).unwrap();
                    }
                }
                Step::UpdateAll(by) => {
                    all += i64::from(by);
                    peer.feed(|out| frame::put_window_update(out, 0, by)).unwrap();
                }
                Step::Initial(to) => {
                    initial = i64::from(to);
                    peer.feed(|out| frame::put_settings(out, &[(setting::INITIAL_WINDOW_SIZE, to)])).unwrap();
                }
                Step::Pump => peer.connection.pump(&mut peer.out, |_, _, _| {}),
            }
            record_sent(&mut peer, &mut streams, &mut all, initial);
        }
        peer.connection.pump(&mut peer.out, |_, _, _| {});
        record_sent(&mut peer, &mut streams, &mut all, initial);
        let stuck = streams.values().any(|seen| seen.queued > 0 && initial + seen.window > 0);
        let queued = streams.values().map(|seen| seen.queued as usize).sum::<usize>();
        prop_assert_eq!(peer.connection.queued_size().total, queued);
        prop_assert!(all == 0 || peer.connection.blocked_size().total == queued);
        prop_assert!(all == 0 || !stuck, "a stream has room and is not served");
    }
}

#[test]
fn the_first_header_block_confirms_a_small_table() {
    for (table_bytes, first) in [(4096, &[0x88][..]), (4095, &[0x20, 0x88]), (0, &[0x20, 0x88])] {
        let mut peer = Peer::new();
        peer.feed(|out| frame::put_settings(out, &[(setting::HEADER_TABLE_SIZE, table_bytes)])).unwrap();
        for expected in [first, &[0x88]] {
            let key = peer.open();
            peer.out.clear();
            peer.connection.headers(key, &[0x88], &mut peer.out);
            assert_eq!(&peer.out[HEADER_BYTES..], expected, "{table_bytes}");
        }
    }
}

#[test]
fn cancelling_answered_or_old_streams_is_not_a_flood() {
    for (is_answered, age_s, is_flood) in [(true, 0, false), (false, 2, false), (false, 0, true)] {
        let mut peer = Peer::new();
        for _ in 0..25_000 {
            let key = peer.open();
            if is_answered {
                peer.connection.headers(key, &[0x88], &mut peer.out);
            }
        }
        for _ in 0..age_s {
            peer.now += Duration::from_secs(1);
            peer.connection.tick(peer.now, &mut peer.out);
        }

        let mut streams = (1..peer.next).step_by(2);
        let is_refused =
            |stream| peer.feed(|out| frame::put_reset(out, stream, frame::Code::NoError)).is_err();
        assert_eq!(streams.any(is_refused), is_flood, "{is_answered} {age_s}");
    }
}
