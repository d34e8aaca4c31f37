//! Tests of the limits on the memory that a client can make a session use.

use super::{Context, Methods, PlainHttp, Session};
use crate::{Limits, Method, counts::Counts, http2::Input};
use bytes::{BufMut, BytesMut};
use call::Budget;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

const CALLS: u32 = 10_000;
const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// An upper bound on the response to any one frame in these tests.
const RESPONSE_BYTES_MAX: usize = 16 << 10;

fn headers(out: &mut BytesMut, stream: u32, block: &[u8]) {
    out.put_uint(block.len() as u64, 3);
    out.put_slice(&[1, 4 | 1]);
    out.put_u32(stream);
    out.put_slice(block);
}

fn limits(budget: Budget) -> Limits {
    Limits {
        message_bytes_max: 2 << 20,
        streams_max: u32::MAX,
        output_bytes_max: OUTPUT_BYTES_MAX,
        keepalive_interval: Duration::from_secs(7200),
        keepalive_timeout: Duration::from_secs(20),
        stall_timeout: Duration::from_secs(30),
        ping_interval_min: Duration::from_secs(5),
        worker_threads: 0,
        budget,
        connections_max: 1,
        certificates_name_clients: false,
        timed: false,
        streaming_paths: &[],
    }
}

/// The client sends a long, unknown path once and then refers to it by its HPACK index. Every rejection repeats the
/// path in full, so a little input causes a lot of output.
#[test]
fn rejections_respect_the_output_limit() {
    let limits = limits(Budget::new(usize::MAX));
    let methods = Methods::new(Vec::new());
    let now = Instant::now();
    let mut out = BytesMut::new();
    let counts = Arc::new(Counts::new(0));
    let mut session = Session::new(&limits, counts.clone(), PlainHttp::Never, now, &mut out);

    let mut bytes = BytesMut::from(&b"\0\0\0\x04\0\0\0\0\0"[..]);
    let path = format!("/{}/x", "x".repeat(3000));
    let content_type = b"\x0f\x10\x10application/grpc";
    let first = [b"\x83\x86\x44\x7f\xbc\x16", path.as_bytes(), content_type].concat();
    assert_eq!(path.len(), 0x7f + 0x3c + (0x16 << 7));
    headers(&mut bytes, 1, &first);
    for call in 1..CALLS {
        headers(&mut bytes, 2 * call + 1, &[b"\x83\x86\xbe", &content_type[..]].concat());
    }

    let mut input = Input::new(bytes.freeze());
    let mut rejected = 0;
    while !input.rest().is_empty() {
        let mut events = Vec::new();
        let mut cx = Context {
            methods: &methods,
            counts: &counts,
            limits: &limits,
            connection: 1,
            peer: None,
            now,
            events: &mut events,
        };
        session.receive(&mut input, &mut cx, &mut out).unwrap();
        assert!(out.len() <= OUTPUT_BYTES_MAX + RESPONSE_BYTES_MAX, "{} bytes wait", out.len());
        rejected += out.windows(12).filter(|text| text == b"grpc-message").count();
        out.clear();
    }
    assert_eq!(rejected, CALLS as usize);
}

/// Each call sends only the first megabyte of a longer message. The session buffers these incomplete messages while the
/// memory budget has room, and rejects the next call once the budget is exhausted.
#[test]
fn an_exhausted_budget_limits_incomplete_messages() {
    let budget = Budget::new(1000);
    let limits = limits(budget.clone());
    let methods = Methods::new(vec![Method { path: "/a.A/One", client_stream: false }]);
    let counts = Arc::new(Counts::new(1));
    let now = Instant::now();
    let mut out = BytesMut::new();
    let mut session = Session::new(&limits, counts.clone(), PlainHttp::Never, now, &mut out);

    let mut rejections = |first: &[u8], stream: u32| {
        let mut bytes = BytesMut::from(first);
        let block = b"\x83\x86\x04\x08/a.A/One\x0f\x10\x10application/grpc";
        bytes.put_uint(block.len() as u64, 3);
        bytes.put_slice(&[1, 4]);
        bytes.put_u32(stream);
        bytes.put_slice(block);
        for frame in 0..64 {
            bytes.put_slice(&[0, 0x40, 0, 0, 0]);
            bytes.put_u32(stream);
            let start = bytes.len();
            bytes.put_slice(if frame == 0 { &[0, 0, 0x1f, 0, 0] } else { &[] });
            bytes.resize(start + 0x4000, 7);
        }

        let mut events = Vec::new();
        let mut cx = Context {
            methods: &methods,
            counts: &counts,
            limits: &limits,
            connection: 1,
            peer: None,
            now,
            events: &mut events,
        };
        out.clear();
        session.receive(&mut Input::new(bytes.freeze()), &mut cx, &mut out).unwrap();
        out.windows(12).filter(|text| text == b"grpc-message").count()
    };

    assert_eq!(rejections(b"\0\0\0\x04\0\0\0\0\0", 1), 0);
    assert_eq!(rejections(b"", 3), 0);
    let _others = budget.charge(1000);
    assert_eq!(rejections(b"", 5), 1);
}

/// A session whose client opens streams and never ends them.
struct Leaker {
    session: Session,
    limits: Limits,
    counts: Arc<Counts>,
    next_stream: u32,
}

impl Leaker {
    fn new(budget: &Budget) -> Leaker {
        let limits = limits(budget.clone());
        let counts = Arc::new(Counts::new(1));
        let session = Session::new(
            &limits,
            counts.clone(),
            PlainHttp::ByContentType,
            Instant::now(),
            &mut BytesMut::new(),
        );
        let mut leaker = Leaker { session, limits, counts, next_stream: 1 };
        leaker.send(b"\0\0\0\x04\0\0\0\0\0");
        leaker
    }

    /// Returns the output.
    fn send(&mut self, frames: &[u8]) -> BytesMut {
        let methods = Methods::new(vec![Method { path: "/a.A/One", client_stream: true }]);
        let Leaker { session, limits, counts, .. } = self;
        let events = &mut Vec::new();
        let mut cx = Context {
            methods: &methods,
            counts,
            limits,
            connection: 1,
            peer: None,
            now: Instant::now(),
            events,
        };

        let mut out = BytesMut::new();
        session
            .receive(&mut Input::new(frames.to_vec().into()), &mut cx, &mut out)
            .expect("the connection stays");
        out
    }

    /// Opens a stream with these further header fields, and sends these DATA frames on it. Returns the output.
    fn open(&mut self, fields: &[u8], data: &[&[u8]]) -> BytesMut {
        let block = [b"\x83\x86\x04\x08/a.A/One", fields].concat();
        let mut frames = BytesMut::new();
        for (kind_and_flags, payload) in
            [([1, 4], &block[..])].into_iter().chain(data.iter().map(|data| ([0, 0], *data)))
        {
            frames.put_uint(payload.len() as u64, 3);
            frames.put_slice(&kind_and_flags);
            frames.put_u32(self.next_stream);
            frames.put_slice(payload);
        }

        self.next_stream += 2;
        self.send(&frames)
    }
}

const GRPC: &[u8] = b"\x0f\x10\x10application/grpc";

#[test]
fn a_client_that_leaks_streams_is_refused_alone() {
    let long_header = [GRPC, b"\0\x01a\x7f\x81\x3f", &[b'v'; 8192][..]].concat();
    for (fields, admitted, refusal) in [
        (GRPC, 5000..7700, "too many open streams"),
        (&long_header, 750..900, "too many open streams"),
        (b"", 1900..2600, "429"),
    ] {
        let budget = Budget::new(8 << 20);
        let mut leaker = Leaker::new(&budget);
        let refused =
            (0..CALLS).map(|_| leaker.open(fields, &[])).find(|out| !out.is_empty()).expect("a refusal");
        assert!(String::from_utf8_lossy(&refused).contains(refusal), "{refused:?}");
        assert!(admitted.contains(&leaker.session.calls()), "{}", leaker.session.calls());
        assert!((5 << 20..budget.limit()).contains(&budget.used()));

        let mut healthy = Leaker::new(&budget);
        assert!((0..50).all(|_| healthy.open(GRPC, &[]).is_empty()));

        leaker.session.abandon(1, &mut Vec::new());
        drop(healthy);
        assert_eq!(budget.used(), 0);
    }
}

/// The connection may be a proxy's, which many clients share.
#[test]
fn refused_calls_are_no_flood() {
    let mut leaker = Leaker::new(&Budget::new(0));
    let too_large = [&[0, 0x7f, 0, 0, 0][..], &[0; 1024]].concat();
    for _ in 0..400 {
        assert!(!leaker.open(GRPC, &[&too_large[..]; 64]).is_empty());
    }
    assert_eq!(leaker.session.calls(), 0);

    for _ in 0..4 * CALLS {
        leaker.open(GRPC, &[&[0; 5]]);
    }
    assert!(leaker.session.calls() < CALLS as usize);
}
