//! Fuzzes the JSON gateway. The result of a request must not depend on how its body is split into chunks.

use crate::{parts, split_mode};
use bytes::Bytes;
use call::{Budget, CallId, Event, HttpRequest, Origin};
use gateway::{Gateway, Limits, Turn};
use rpc::Counts;
use std::{cell::RefCell, sync::Arc};

/// Routes below `/v3/`, each with a different request type.
const PATHS: [&str; 10] = [
    "kv/txn",
    "kv/put",
    "kv/range",
    "watch",
    "lease/keepalive",
    "cluster/member/add",
    "maintenance/alarm",
    "auth/role/grant",
    "election/proclaim",
    "maintenance/downgrade",
];
const MESSAGE_BYTES_MAX: usize = 10_000;
const CLIENT: CallId = CallId { connection: 1, stream: 1 };

/// Fuzzes one request. The first byte selects the route, and [`parts`] splits the rest. The first part holds header
/// values, one per line; the other parts are the chunks of the body.
pub(crate) fn json(input: &[u8]) {
    let (mode, input) = split_mode(input);
    let mut all = parts(input);
    let headers = all.next().unwrap_or_default();
    let mut chunks: Vec<&[u8]> = all.collect();
    if chunks.is_empty() {
        // An empty body still needs one chunk to carry the `end` flag.
        chunks.push(&[]);
    }
    let path = PATHS[mode % PATHS.len()];
    assert_eq!(send_request(path, headers, &[&chunks.concat()]), send_request(path, headers, &chunks));
}

/// Sends one request, and returns the resulting events and response parts as text.
fn send_request(path: &str, headers: &[u8], chunks: &[&[u8]]) -> String {
    thread_local! {
        // A gateway is slow to build. Reusing it is safe because it keeps no state for a closed request.
        static GATEWAY: RefCell<Gateway> = RefCell::new(gateway());
    }
    let names = ["Grpc-Timeout", "Grpc-Metadata-Token", "Authorization"];
    let values = headers.split(|byte| *byte == b'\n').map(Bytes::copy_from_slice);
    let request = HttpRequest {
        method: "POST".into(),
        path: format!("/v3/{path}"),
        query: String::new(),
        headers: names.map(str::to_owned).into_iter().zip(values).collect(),
        body: Bytes::new(),
    };
    GATEWAY.with_borrow_mut(|gateway| {
        gateway.event(Event::Http {
            id: CLIENT,
            origin: Origin::default(),
            request,
            body: call::BodyState::Open,
        });
        let mut output = take_output(gateway);
        for (n, chunk) in (1..).zip(chunks) {
            let bytes = Bytes::copy_from_slice(chunk);
            gateway.event(Event::HttpBody { id: CLIENT, bytes, end: n == chunks.len() });
            output += &take_output(gateway);
        }
        gateway.event(Event::Closed { id: CLIENT });
        drop(gateway.take());
        output
    })
}

fn gateway() -> Gateway {
    let methods = api::table();
    let limits = Limits {
        message_bytes_max: MESSAGE_BYTES_MAX,
        calls_max: 1,
        timed: false,
        budget: Budget::new(usize::MAX),
    };
    Gateway::new((1, Arc::new(Counts::new(methods.len()))), &methods, limits)
}

/// Formats the gateway's pending output without the IDs of its calls, which differ between runs.
fn take_output(gateway: &mut Gateway) -> String {
    let Turn { events, responses: words, .. } = gateway.take();
    let events = events.iter().map(|event| match event {
        Event::Call { method, metadata, body, .. } => format!("{method} {metadata:?} {body:?}\n"),
        Event::Open { method, metadata, .. } => format!("{method} {metadata:?}\n"),
        Event::Message { body, .. } => format!("{body:?}\n"),
        Event::HalfClose { .. } => "half closed\n".to_owned(),
        Event::Closed { .. } => "gone\n".to_owned(),
        other => unreachable!("no event of a call: {other:?}"),
    });
    events.chain(words.iter().map(|part| format!("{part:?}\n"))).collect()
}
