//! Builds a span for each sampled call, and child spans for its operations.
//!
//! Names, attributes, kinds and scopes match etcd 3.7.5.

use super::{
    EventKind, Started,
    context::{Context, random_id},
    operation::{self, Operation},
};
use call::{CallId, Status, code};
use notation::Url;
use otlp::messages::{
    Event, KIND_INTERNAL, KIND_SERVER, KeyValue, STATUS_ERROR, Scope, ScopeSpans, Span, Status as SpanStatus,
};
use proto::{Message, etcdserverpb::LeaseGrantResponse, method::Rpc};
use std::{
    collections::{HashMap, VecDeque},
    time::{SystemTime, UNIX_EPOCH},
};

/// Limit on finished spans pending export. Further spans are dropped.
const PENDING_MAX: usize = 2048;
/// Limit on the open child spans of one call.
const CHILDREN_MAX: usize = 256;

/// Span flag: the trace is sampled.
const EXPORTED: u32 = 0x001;
/// Span flag: the [`PARENT_REMOTE`] bit is valid.
const PARENT_KNOWN: u32 = 0x100;
/// Span flag: the parent span is remote. etcd sets this on the span of every call.
const PARENT_REMOTE: u32 = 0x200;

/// The codes for which OpenTelemetry marks a server's span as failed.
const SERVER_FAULTS: [u8; 6] = [
    code::UNKNOWN,
    code::DEADLINE_EXCEEDED,
    code::UNIMPLEMENTED,
    code::INTERNAL,
    code::UNAVAILABLE,
    code::DATA_LOSS,
];

/// A sampled call that has not ended yet.
#[derive(Debug)]
struct Open {
    rpc: Rpc,
    span: Span,
    /// The call's unfinished child spans, oldest first.
    within: VecDeque<ChildSpan>,
}

#[derive(Debug)]
struct ChildSpan {
    span: Span,
    proposes: bool,
    ends_with_call: bool,
}

#[derive(Debug)]
pub struct Spans {
    /// The attributes `server.address` and `server.port`. Empty unless there is exactly one client URL.
    server: Vec<KeyValue>,
    open: HashMap<CallId, Open>,
    /// Finished call spans that wait for export.
    calls: Vec<Span>,
    /// Finished child spans that wait for export.
    operations: Vec<Span>,
    /// Spans dropped since the last [`Spans::take`].
    dropped: usize,
}

impl Spans {
    /// Spans carry the server's address only if there is exactly one client URL.
    pub fn new(client_urls: &[Url]) -> Spans {
        let server = match client_urls {
            [url] => {
                let port = url.port().parse().unwrap_or(0_i64);
                vec![KeyValue::new("server.address", url.host()), KeyValue::new("server.port", port)]
            }
            _ => Vec::new(),
        };

        Spans { server, open: HashMap::default(), calls: Vec::new(), operations: Vec::new(), dropped: 0 }
    }

    pub fn record(&mut self, id: CallId, at: SystemTime, kind: &EventKind) {
        let now = unix_ns(at);
        match kind {
            EventKind::Started(started) => self.begin(id, now, started),
            EventKind::Received(message) => {
                if let Some((body, _)) = &message.body {
                    self.begin_operation(id, now, body);
                }
            }
            EventKind::Sent(_) => {
                let Some(open) = self.open.get_mut(&id) else { return };
                if open.within.front().is_some_and(|child| !child.ends_with_call)
                    && let Some(done) = open.within.pop_front()
                {
                    self.ended(done, now);
                }
            }
            EventKind::Responded { response, .. } => self.end(id, now, None, response),
            EventKind::Ended(status) => self.end(id, now, status.as_deref(), &[]),
            EventKind::Page(..) => {}
        }
    }

    fn begin(&mut self, id: CallId, now: u64, started: &Started) {
        let Some(Context { trace_id, parent, state }) = &started.context else { return };

        let name = started.rpc.path().trim_start_matches('/');
        let mut attributes =
            vec![KeyValue::new("rpc.method", name), KeyValue::new("rpc.system.name", "grpc")];
        attributes.extend(self.server.iter().cloned());
        let span = Span {
            trace_id: trace_id.to_vec(),
            span_id: random_id().to_vec(),
            trace_state: state.clone(),
            parent_span_id: parent.map_or_else(Vec::new, |parent| parent.to_vec()),
            name: name.to_owned(),
            kind: KIND_SERVER,
            start_unix_ns: now,
            attributes,
            flags: EXPORTED | PARENT_KNOWN | PARENT_REMOTE,
            ..Span::default()
        };
        self.open.insert(id, Open { rpc: started.rpc, span, within: VecDeque::new() });

        if let Some((body, _)) = started.request.as_ref().and_then(|request| request.body.as_ref()) {
            self.begin_operation(id, now, body);
        }
    }

    /// Opens the child span for a request message.
    fn begin_operation(&mut self, id: CallId, now: u64, body: &[u8]) {
        let Some(open) = self.open.get_mut(&id).filter(|open| open.within.len() < CHILDREN_MAX) else {
            return;
        };
        let Some(Operation { name, attributes, proposes, ends_with_call }) = operation::of(open.rpc, body)
        else {
            return;
        };

        let span = Span {
            trace_id: open.span.trace_id.clone(),
            span_id: random_id().to_vec(),
            trace_state: open.span.trace_state.clone(),
            parent_span_id: open.span.span_id.clone(),
            name: name.to_owned(),
            kind: KIND_INTERNAL,
            start_unix_ns: now,
            attributes,
            flags: EXPORTED | PARENT_KNOWN,
            ..Span::default()
        };
        open.within.push_back(ChildSpan { span, proposes, ends_with_call });
    }

    fn end(&mut self, id: CallId, now: u64, status: Option<&Status>, response: &[u8]) {
        let Some(Open { rpc, mut span, mut within }) = self.open.remove(&id) else { return };
        if rpc == Rpc::LeaseGrant
            && let (Ok(granted), Some(grant)) = (LeaseGrantResponse::decode(response), within.front_mut())
            && granted.id != 0
        {
            // The server may have chosen the lease ID.
            grant.span.attributes[0] = KeyValue::new("id", granted.id);
        }

        let code = status.map_or(code::OK, |status| status.code);
        // An invalid request is rejected before its operation starts, so it has no child span.
        if code != code::INVALID_ARGUMENT {
            for child in within {
                self.ended(child, now);
            }
        }

        let (name, fault) = code::NAMES
            .get(usize::from(code))
            .map_or(("UNKNOWN", true), |name| (*name, SERVER_FAULTS.contains(&code)));
        span.attributes.push(KeyValue::new("rpc.response.status_code", name));
        span.status = Some(match status {
            Some(status) if fault => SpanStatus { code: STATUS_ERROR, message: status.message.clone() },
            _ => SpanStatus::default(),
        });
        span.end_unix_ns = now;

        if self.has_room() {
            self.calls.push(span);
        }
    }

    fn ended(&mut self, child: ChildSpan, now: u64) {
        if !self.has_room() {
            return;
        }

        let ChildSpan { mut span, proposes, .. } = child;
        if proposes {
            let event =
                |unix_ns, name: &str| Event { unix_ns, name: name.to_owned(), attributes: Vec::new() };
            let sent = event(span.start_unix_ns, "Send raft proposal");
            span.events = vec![sent, event(now, "Receive raft result")];
        }
        span.end_unix_ns = now;
        span.status = Some(SpanStatus::default());
        self.operations.push(span);
    }

    /// True if one more finished span can be queued. Otherwise counts that span as dropped.
    fn has_room(&mut self) -> bool {
        let room = self.pending() < PENDING_MAX;
        self.dropped += usize::from(!room);
        room
    }

    pub fn pending(&self) -> usize {
        self.calls.len() + self.operations.len()
    }

    /// Takes the finished spans, grouped by scope, and the number of dropped spans.
    pub fn take(&mut self) -> (Vec<ScopeSpans>, usize) {
        let scope = |name: &str, version: &str, spans| ScopeSpans {
            scope: Some(Scope { name: name.to_owned(), version: version.to_owned() }),
            spans,
        };
        let instrumentation = "go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc";
        let scopes = vec![
            scope(instrumentation, "0.68.0", std::mem::take(&mut self.calls)),
            scope("go.etcd.io/etcd", "", std::mem::take(&mut self.operations)),
        ];

        let spans = scopes.into_iter().filter(|scope| !scope.spans.is_empty()).collect();
        (spans, std::mem::take(&mut self.dropped))
    }
}

fn unix_ns(at: SystemTime) -> u64 {
    at.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64)
}
