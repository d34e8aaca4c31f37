//! Entry points for tests and fuzzers, which run one connection without a socket on arbitrary input.

use crate::{
    CallId, Event, HttpResponse, Limits, Method, Status,
    counts::Counts,
    grpc::{Context, Methods, Session},
    http1::{Exchange, Progress},
    http2::{Input, hpack},
};
use bytes::BytesMut;
use call::Budget;
use std::{
    collections::HashSet,
    fmt::Write,
    sync::Arc,
    time::{Duration, Instant},
};

pub use crate::grpc::PlainHttp;

const BODY_BYTES_MAX: usize = 1 << 20;

pub(crate) fn limits() -> Limits {
    Limits {
        message_bytes_max: 40_000,
        streams_max: 6,
        output_bytes_max: 1 << 20,
        keepalive_interval: Duration::from_secs(7200),
        keepalive_timeout: Duration::from_secs(20),
        stall_timeout: Duration::from_secs(30),
        ping_interval_min: Duration::from_secs(5),
        worker_threads: 0,
        budget: Budget::new(usize::MAX),
        connections_max: 1,
        certificates_name_clients: false,
        timed: false,
        streaming_paths: &["/stream"],
    }
}

fn methods() -> Methods {
    Methods::new(vec![
        Method { path: "/a.A/One", client_stream: false },
        Method { path: "/a.A/Many", client_stream: true },
    ])
}

/// How the simulated server handles calls.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Service {
    Silent,
    Responds,
    Fails,
}

/// Feeds the chunks to an HTTP/2 connection. Returns its events as text, and its output.
///
/// # Panics
/// If the events contradict each other.
pub fn run(chunks: &[&[u8]], service: Service, plain_http: PlainHttp) -> (String, Vec<u8>) {
    let limits = limits();
    let methods = methods();
    let now = Instant::now();
    let counts = Arc::new(Counts::new(methods.len()));
    let mut out = BytesMut::new();
    let mut session = Session::new(&limits, counts.clone(), plain_http, now, &mut out);

    let mut tail = BytesMut::new();
    let mut log = String::new();
    let mut open = HashSet::new();
    for chunk in chunks {
        tail.extend_from_slice(chunk);
        let mut input = Input::new(tail.split().freeze());
        let mut events = Vec::new();
        let mut cx = Context {
            methods: &methods,
            counts: &counts,
            limits: &limits,
            connection: 7,
            peer: None,
            now,
            events: &mut events,
        };

        let result = session.receive(&mut input, &mut cx, &mut out);
        if result.is_err() {
            let mut abandoned = Vec::new();
            session.abandon(7, &mut abandoned);
            events.extend(abandoned.into_iter().map(|id| Event::Closed { id }));
        }
        tail.extend_from_slice(input.rest());

        for event in &events {
            let _ = writeln!(log, "{event:?}");
            track(event, &mut open);
        }
        for event in &events {
            respond(event, service, &mut session, &mut out, &mut open);
        }

        if let Err(fatal) = result {
            assert!(open.is_empty(), "calls left over: {open:?}");
            let _ = write!(log, "{fatal:?}");
            break;
        }
        session.pump(7, &mut out, &mut Vec::new());
    }
    (log, out.to_vec())
}

/// Checks that each call is opened only once, and closed only while it is open.
fn track(event: &Event, open: &mut HashSet<CallId>) {
    match event {
        Event::Call { id, .. } | Event::Open { id, .. } | Event::Http { id, .. } => {
            assert!(open.insert(*id), "{id:?} twice");
        }
        Event::Closed { id } => assert!(open.remove(id), "{id:?} gone and not open"),
        Event::Message { .. } | Event::HalfClose { .. } | Event::HttpBody { .. } => {}
        Event::Sent { .. }
        | Event::Congestion { .. }
        | Event::Connected { .. }
        | Event::Disconnected { .. }
        | Event::Woken => {
            panic!("no event of a session: {event:?}")
        }
    }
}

fn respond(
    event: &Event,
    service: Service,
    session: &mut Session,
    out: &mut BytesMut,
    open: &mut HashSet<CallId>,
) {
    match (event, service) {
        (_, Service::Silent) => {}
        (Event::Call { id, body, .. }, Service::Responds) => {
            session.reply(id.stream, call::Payload::Borrowed(body), out);
            open.remove(id);
        }
        (Event::Message { id, body }, Service::Responds) => {
            session.send(id.stream, call::Payload::Owned(body.clone()), out);
        }
        (Event::HalfClose { id }, Service::Responds) => {
            session.finish(id.stream, out);
            open.remove(id);
        }
        (Event::Call { id, .. } | Event::Message { id, .. }, Service::Fails) => {
            session.fail(id.stream, &Status { code: 9, message: "no".into() }, out);
            open.remove(id);
        }
        (Event::Http { id, request, .. }, _) => {
            session.respond(id.stream, &echo(request.body.clone()), out);
            open.remove(id);
        }
        _ => {}
    }
}

fn echo(body: bytes::Bytes) -> HttpResponse {
    HttpResponse { status: 200, headers: vec![("X-Echo", "yes".into())], body }
}

/// Feeds the chunks to an HTTP/1.1 connection and echoes each request body. Returns the requests as text, and the
/// output.
pub fn http1(chunks: &[&[u8]]) -> (String, Vec<u8>) {
    let mut exchange = Exchange::new(BODY_BYTES_MAX, &[]);
    let mut input = BytesMut::new();
    let mut out = BytesMut::new();
    let mut log = String::new();

    for chunk in chunks {
        input.extend_from_slice(chunk);
        loop {
            match exchange.receive(&mut input, &mut out) {
                Progress::Wait => break,
                Progress::Close => return (log + "closed", out.to_vec()),
                Progress::Request(request, body) => {
                    let _ = writeln!(log, "{request:?} {body:?}");
                    exchange.reply(&echo(request.body), &mut out);
                }
                Progress::Bytes { bytes, .. } => unreachable!("the connection is not upgraded: {bytes:?}"),
            }
        }
    }
    (log, out.to_vec())
}

/// Decodes the header blocks of one connection, up to the first corrupt one.
///
/// # Panics
/// If the caching decoder and the reference decoder disagree.
pub fn header_blocks<'a>(blocks: impl IntoIterator<Item = &'a [u8]>) {
    hpack::check(blocks);
}
