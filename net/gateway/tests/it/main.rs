//! Tests of the gateway with a scripted network and API.

use bytes::Bytes;
use call::{
    BodyState, CallId, Event, HttpRequest, HttpResponse, Method, Origin, Outbox, ResponsePart, Status,
};
use gateway::{Gateway, Limits};
use proto::{
    Message,
    etcdserverpb::{
        PutRequest, RangeResponse, ResponseHeader, SnapshotResponse, WatchCreateRequest, WatchRequest,
        WatchResponse, watch_request::RequestUnion,
    },
    mvccpb::KeyValue,
};
use rpc::Server;

const METHODS: [Method; 4] = [
    Method { path: "/etcdserverpb.KV/Range", client_stream: false },
    Method { path: "/etcdserverpb.KV/Put", client_stream: false },
    Method { path: "/etcdserverpb.Watch/Watch", client_stream: true },
    Method { path: "/etcdserverpb.Maintenance/Snapshot", client_stream: false },
];
const MESSAGE_BYTES_MAX: usize = 1000;

struct Harness {
    server: Server,
    gateway: Gateway,
    outbox: Outbox,
    clients: u32,
}

impl Harness {
    fn new() -> Harness {
        let limits = rpc::Limits {
            message_bytes_max: MESSAGE_BYTES_MAX,
            streams_max: 1,
            output_bytes_max: 1,
            keepalive_interval: std::time::Duration::from_secs(1),
            keepalive_timeout: std::time::Duration::from_secs(1),
            stall_timeout: std::time::Duration::from_secs(1),
            ping_interval_min: std::time::Duration::from_secs(1),
            worker_threads: 0,
            budget: call::Budget::new(0),
            connections_max: 1,
            certificates_name_clients: false,
            timed: false,
            streaming_paths: &[],
        };
        let mut server = Server::new(METHODS.into(), limits).unwrap();
        let worker = server.add_external_worker();
        let limits = Limits {
            message_bytes_max: MESSAGE_BYTES_MAX,
            calls_max: 2,
            timed: false,
            budget: call::Budget::new(usize::MAX),
        };
        let gateway = Gateway::new(worker, &METHODS, limits);
        Harness { outbox: Outbox::new(server.workers()), server, gateway, clients: 0 }
    }

    /// Sends a request from a new client.
    fn request(&mut self, method: &str, path: &str, body: &str, open: bool) -> CallId {
        self.clients += 2;
        let id = CallId { connection: 1, stream: self.clients };
        let request = HttpRequest {
            method: method.into(),
            path: format!("/v3/{path}"),
            query: String::new(),
            headers: vec![("Grpc-Metadata-Token".into(), "abc".into())],
            body: Bytes::copy_from_slice(body.as_bytes()),
        };
        let body = if open { BodyState::Open } else { BodyState::Whole };
        self.gateway.event(Event::Http { id, origin: Origin::default(), request, body });
        id
    }

    /// Takes the gateway's output, which must be exactly one event.
    fn event(&mut self) -> Event {
        let turn = self.gateway.take();
        let [event] = <[Event; 1]>::try_from(turn.events).unwrap();
        assert!(turn.responses.is_empty(), "{:?}", turn.responses);
        event
    }

    /// Delivers the outbox, and summarizes the resulting HTTP responses.
    fn responses(&mut self) -> Vec<String> {
        self.gateway.deliver(self.outbox.batches_mut().last_mut().unwrap());
        let turn = self.gateway.take();
        let text = |response: &HttpResponse| {
            format!("{} {}", response.status, String::from_utf8_lossy(&response.body))
        };
        let describe = |describe: &ResponsePart| match describe {
            ResponsePart::Http(response) => text(response),
            ResponsePart::HttpOpen(response) => format!("open {}", text(response)),
            ResponsePart::HttpPart(part) => format!("part {}", String::from_utf8_lossy(part)),
            ResponsePart::HttpFinish => "finish".into(),
            ResponsePart::HttpChunk { len } => format!("chunk {len} "),
            ResponsePart::HttpAbort => "abort".into(),
            other => panic!("{other:?}"),
        };
        turn.responses.iter().map(|(_, part)| describe(part)).collect()
    }

    fn totals(&self, method: usize) -> (u64, u64, u64, Vec<usize>) {
        let totals = self.server.totals(method);
        let codes = totals.handled.iter().enumerate().filter(|(_, calls)| **calls > 0);
        (totals.started, totals.received, totals.sent, codes.map(|(code, _)| code).collect())
    }
}

#[test]
fn a_call_and_its_response() {
    let mut harness = Harness::new();
    harness.request("POST", "kv/put", r#" {"key":"YQ==","value":"Yg==","lease":"7","x":[{}]} "#, false);
    let Event::Call { id, method: 1, metadata, body } = harness.event() else { panic!("a call") };
    assert_eq!(&metadata.headers[..], [("token".into(), "abc".into())]);
    let put = PutRequest { key: "a".into(), value: "b".into(), lease: 7, ..PutRequest::default() };
    assert_eq!(PutRequest::decode(body).unwrap(), put);
    harness.outbox.fail(id, &Status { code: 5, message: "<no>".into() });
    assert_eq!(harness.responses(), [r#"404 {"code":5,"message":"<no>"}"#]);
    assert_eq!(harness.totals(1), (1, 1, 0, vec![5]));

    harness.request("POST", "kv/range", "", false);
    let Event::Call { id, method: 0, .. } = harness.event() else { panic!("a call") };
    let pair = KeyValue { key: "a".into(), mod_revision: -5, ..KeyValue::default() };
    let header = Some(ResponseHeader::default());
    let range = RangeResponse { header, kvs: vec![pair.clone(), pair], more: true, count: 0 };
    harness.outbox.reply_message(id, &range);
    let pair = r#"{"key":"YQ==","mod_revision":"-5"}"#;
    assert_eq!(harness.responses(), [format!(r#"200 {{"header":{{}},"kvs":[{pair},{pair}],"more":true}}"#)]);
    assert_eq!(harness.totals(0), (1, 1, 1, vec![0]));
}

#[test]
fn invalid_requests_do_not_become_calls() {
    let mut harness = Harness::new();
    let large = format!(r#"{{"key":"{}"}}"#, "YWFh".repeat(400));
    for (method, path, body, answer) in [
        ("POST", "kv/nope", "", r#"404 {"code":5,"message":"Not Found"}"#),
        ("GET", "kv/put", "", r#"501 {"code":12,"message":"Method Not Allowed"}"#),
        ("POST", "kv/put", "{", r#"400 {"code":3,"message":"unexpected EOF"}"#),
        (
            "POST",
            "kv/put",
            r#"{"key":7}"#,
            r#"400 {"code":3,"message":"proto: (line 1:8): invalid value for bytes field key: 7"}"#,
        ),
        (
            "POST",
            "kv/put",
            &large,
            r#"429 {"code":8,"message":"grpc: received message larger than max (1203 vs. 1000)"}"#,
        ),
        (
            "POST",
            "kv/txn",
            "",
            r#"501 {"code":12,"message":"unknown method Txn for service etcdserverpb.KV"}"#,
        ),
        ("POST", "lock/lock", "", r#"501 {"code":12,"message":"unknown service v3lockpb.Lock"}"#),
    ] {
        harness.request(method, path, body, false);
        assert_eq!(harness.responses(), [answer]);
    }
}

#[test]
fn a_stream_both_ways() {
    let mut harness = Harness::new();
    let client = harness.request("POST", "watch", "", true);
    let Event::Open { id, method: 2, .. } = harness.event() else { panic!("a stream") };
    for bytes in [r#"{"create_request":{"#, r#""key":"YQ=="}}{"#] {
        harness.gateway.event(Event::HttpBody { id: client, bytes: bytes.into(), end: false });
    }
    let Event::Message { body, .. } = harness.event() else { panic!("a message") };
    let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
    let request_union = Some(RequestUnion::CreateRequest(create));
    assert_eq!(WatchRequest::decode(body).unwrap(), WatchRequest { request_union });
    let created = WatchResponse { created: true, ..WatchResponse::default() };
    let lines = (0..3).map(|_| harness.outbox.send_message(id, &created)).sum::<usize>();
    let line = "{\"result\":{\"created\":true}}\n";
    assert_eq!(
        harness.responses(),
        [format!("open 200 {line}"), format!("part {line}"), format!("part {line}")]
    );

    // Sent bytes are converted from JSON to protobuf sizes, and add up exactly.
    let mut left = 0;
    for bytes in [line.len(), 2 * line.len()] {
        harness.gateway.event(Event::Sent { id: client, bytes });
        let Event::Sent { bytes, .. } = harness.event() else { panic!("a report of sent bytes") };
        assert!(bytes > 0);
        left += bytes;
    }
    assert_eq!(left, lines);

    // Invalid JSON only half-closes the stream.
    harness.gateway.event(Event::HttpBody { id: client, bytes: "x".into(), end: false });
    assert!(matches!(harness.event(), Event::HalfClose { .. }));
    harness.gateway.event(Event::Closed { id: client });
    assert!(matches!(harness.event(), Event::Closed { id: gone } if gone == id));
    harness.outbox.finish(id);
    assert_eq!(harness.responses(), [""; 0]);
    assert_eq!(harness.totals(2), (1, 1, 3, vec![1]));
}

#[test]
fn calls_over_the_limit_wait() {
    let mut harness = Harness::new();
    let first = harness.request("POST", "watch", "{}", false);
    assert_eq!(harness.gateway.take().events.len(), 3);
    let second = harness.request("POST", "kv/range", "{}", false);
    assert!(matches!(harness.event(), Event::Call { .. }));
    let leaves = harness.request("POST", "kv/range", "{}", false);
    harness.request("POST", "kv/put", "{}", false);
    assert!(harness.gateway.take().is_empty());
    harness.gateway.event(Event::Closed { id: leaves });
    assert!(matches!(harness.event(), Event::Closed { .. }));
    harness.gateway.event(Event::Closed { id: first });
    let events = harness.gateway.take().events;
    assert!(matches!(events[..], [Event::Closed { .. }, Event::Call { method: 1, .. }]), "{events:?}");
    harness.gateway.event(Event::Closed { id: second });
    assert!(matches!(harness.event(), Event::Closed { .. }));
}

#[test]
fn a_half_close_cancels_the_call() {
    let mut harness = Harness::new();
    let call = harness.request("POST", "kv/put", "{}", false);
    let client = CallId { stream: 0, ..call };
    let request = HttpRequest {
        method: "POST".into(),
        path: "/v3/kv/range".into(),
        query: String::new(),
        headers: Vec::new(),
        body: Bytes::new(),
    };
    assert!(matches!(harness.event(), Event::Call { .. }));
    harness.gateway.event(Event::Http {
        id: client,
        origin: Origin::default(),
        request,
        body: BodyState::Whole,
    });
    assert!(matches!(harness.event(), Event::Call { .. }));
    harness.gateway.event(Event::HalfClose { id: client });
    let turn = harness.gateway.take();
    assert!(matches!(turn.events[..], [Event::Closed { .. }]));
    assert!(matches!(&turn.responses[..], [(_, ResponsePart::Http(response))] if response.status == 499));
}

#[test]
fn a_long_response_is_one_chunk() {
    let mut harness = Harness::new();
    let pair = KeyValue { key: "a".into(), ..KeyValue::default() };
    let bytes = RangeResponse { kvs: vec![pair; 2], count: 2, ..RangeResponse::default() }.encode_to_vec();
    for fails in [false, true] {
        let client = harness.request("POST", "kv/range", "", false);
        let Event::Call { id, .. } = harness.event() else { panic!("a call") };
        // The first chunk holds the first key-value pair and a part of the second.
        harness.outbox.chunk(id, bytes.len() - 6, 51, bytes[..6].to_vec().into());
        assert_eq!(harness.responses(), ["open 200 ", "chunk 51 ", r#"part {"kvs":[{"key":"YQ=="}"#]);
        harness.gateway.event(Event::Sent { id: client, bytes: usize::MAX });
        assert!(matches!(harness.event(), Event::Sent { bytes: 6, .. }));
        if fails {
            harness.outbox.fail(id, &Status { code: 8, message: String::new() });
            assert_eq!(harness.responses(), ["abort"]);
        } else {
            harness.outbox.chunk(id, 0, 0, bytes[6..].to_vec().into());
            assert_eq!(harness.responses(), [r#"part ,{"key":"YQ=="}],"count":"2"}"#, "finish"]);
        }
    }
    assert_eq!(harness.totals(0), (2, 2, 2, vec![0, 8]));
}

#[test]
fn streams_fail_in_a_line_of_their_own() {
    let mut harness = Harness::new();
    let refusal = Status { code: 16, message: "<who>".into() };
    let line = "{\"error\":{\"code\":16,\"message\":\"\\u003cwho\\u003e\"}}\n";
    harness.request("POST", "maintenance/snapshot", "{}", false);
    let Event::Call { id, .. } = harness.event() else { panic!("a call") };
    harness.outbox.fail(id, &refusal);
    assert_eq!(harness.responses(), [format!("open 401 {line}"), "finish".into()]);

    harness.request("POST", "maintenance/snapshot", "{}", false);
    let Event::Call { id, .. } = harness.event() else { panic!("a call") };
    harness.outbox.send_message(id, &SnapshotResponse { blob: "ab".into(), ..SnapshotResponse::default() });
    harness.outbox.fail(id, &refusal);
    let first = "open 200 {\"result\":{\"blob\":\"YWI=\"}}\n";
    assert_eq!(harness.responses(), [first.into(), format!("part {line}"), "finish".into()]);

    harness.request("POST", "maintenance/snapshot", "{}", false);
    let Event::Call { id, .. } = harness.event() else { panic!("a call") };
    harness.outbox.finish(id);
    assert_eq!(harness.responses(), ["open 200 ", "finish"]);
}

/// A watch stream on which the API has begun a message with one large event.
struct LargeEvent {
    harness: Harness,
    client: CallId,
    id: CallId,
    bytes: Vec<u8>,
    /// The responses that carry the whole message.
    expected: String,
}

impl LargeEvent {
    /// The announced length is wrong by `error` bytes.
    fn begin(error: isize) -> LargeEvent {
        let mut harness = Harness::new();
        let client = harness.request("POST", "watch", "", true);
        let Event::Open { id, .. } = harness.event() else { panic!("a stream") };

        let kv = KeyValue { value: vec![0; 900_001].into(), lease: 1, ..KeyValue::default() };
        let events = vec![proto::mvccpb::Event { kv: Some(kv), ..Default::default() }];
        let bytes = WatchResponse { events, ..WatchResponse::default() }.encode_to_vec();
        let json = format!(
            r#"{{"watch_id":"1","events":[{{"kv":{{"value":"{}==","lease":"1"}}}}]}}"#,
            "A".repeat(1_200_002)
        );
        let head = WatchResponse { watch_id: 1, ..WatchResponse::default() };
        harness
            .outbox
            .begin(id, bytes.len(), json.len().saturating_add_signed(error), |out| head.encode(out).unwrap());

        let line = format!("{{\"result\":{json}}}\n");
        LargeEvent { harness, client, id, bytes, expected: format!("open 200 chunk {} {line}", line.len()) }
    }

    fn load(&mut self, range: impl std::ops::RangeBounds<usize>) {
        let bytes = call::SharedBytes::new(self.bytes.drain(range).collect(), &call::Budget::new(0));
        self.harness.outbox.push(self.id, ResponsePart::Shared(bytes));
    }

    fn read(&mut self, times: usize) -> String {
        let mut text = String::new();
        for _ in 0..times {
            self.harness.gateway.event(Event::Sent { id: self.client, bytes: usize::MAX });
            text += &self.harness.responses().concat().replace("part ", "");
        }
        text
    }
}

#[test]
fn a_shared_event_is_one_chunk_and_is_printed_as_its_client_reads() {
    let mut event = LargeEvent::begin(0);
    event.load(..);
    event.harness.outbox.finish(event.id);

    let first = event.read(1);
    assert!(first.len() < 400_000 && event.harness.responses().is_empty());
    assert!(first + &event.read(4) == event.expected + "finish");
}

#[test]
fn an_error_line_waits_for_the_end_of_the_message() {
    let mut event = LargeEvent::begin(0);
    event.load(..1000);
    let first = event.read(1);
    event.harness.gateway.event(Event::HalfClose { id: event.client });
    assert!(event.harness.gateway.take().is_empty(), "the API must go on");

    event.load(..);
    event.harness.outbox.send_message(event.id, &WatchResponse::default());
    let error = "{\"error\":{\"code\":1,\"message\":\"context canceled\"}}\nfinish";
    assert!(first + &event.read(5) == event.expected + error);
}

#[test]
fn a_message_that_cannot_end_aborts_the_response() {
    let mut event = LargeEvent::begin(0);
    event.load(..1000);
    event.harness.outbox.fail(event.id, &Status { code: 14, message: String::new() });
    assert!(event.read(1).ends_with("AAAAabort"));

    for error in [-500_000, -1, 1] {
        let mut event = LargeEvent::begin(error);
        event.load(..);
        assert!(event.read(5).ends_with("AAAAabort"), "{error}");
    }
}

#[test]
fn half_a_message_times_out_and_an_idle_stream_does_not() {
    let mut harness = Harness::new();
    let [_idle, stopped] = ["{}\n", "{}\n{"].map(|body| harness.request("POST", "watch", body, true));
    harness.gateway.take();
    let start = std::time::Instant::now();
    harness.gateway.tick(start);

    harness.gateway.event(Event::HttpBody { id: stopped, bytes: "\"".into(), end: false });
    harness.gateway.tick(start + call::INCOMPLETE_MESSAGE_TIMEOUT);
    assert!(harness.gateway.take().is_empty());

    harness.gateway.tick(start + 2 * call::INCOMPLETE_MESSAGE_TIMEOUT);
    let turn = harness.gateway.take();
    assert!(matches!(turn.events[..], [Event::Closed { .. }]));
    assert!(matches!(turn.responses[..], [_, (id, ResponsePart::HttpFinish)] if id == stopped));
}
