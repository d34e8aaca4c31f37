//! Renders the pages `/debug/events` and `/debug/requests`. The latter lists each service's active calls, and its
//! recent calls in buckets by duration.
//!
//! Requests are formatted as in the log, without values, passwords or tokens.

use super::{EventKind, Message};
use crate::{reports::requests, web::http::Deferred};
use call::CallId;
use logging::time_text;
use notation::path::query_values;
use proto::method::Rpc;
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    fmt::Write,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The lower bounds of the duration buckets.
const BUCKETS_MS: [u64; 8] = [0, 50, 100, 200, 500, 1000, 10_000, 100_000];
/// The index of the bucket for failed calls.
const FAILED: usize = BUCKETS_MS.len();
/// The number of most recent calls that each bucket keeps.
const KEPT: usize = 10;
/// Limit on the events kept per call.
const EVENTS_MAX: usize = 10;
/// A request of more than this many bytes is not decoded; only its size is shown.
const READ_BYTES_MAX: usize = 64 << 10;
/// An event's text is truncated to this many characters.
const TEXT_CHARS_MAX: usize = 200;

#[derive(Debug)]
struct Call {
    rpc: Rpc,
    started: SystemTime,
    took: Duration,
    events: Vec<(SystemTime, String)>,
    /// The number of events dropped beyond [`EVENTS_MAX`].
    more: usize,
}

#[derive(Debug, Default)]
struct Service {
    /// The number of this service's calls in flight.
    active: usize,
    /// The most recent finished calls of each bucket, newest first.
    kept: [VecDeque<Arc<Call>>; FAILED + 1],
}

#[derive(Debug)]
pub struct Pages {
    since: SystemTime,
    active: HashMap<CallId, Call>,
    services: BTreeMap<&'static str, Service>,
}

impl Call {
    fn event(&mut self, at: SystemTime, text: String) {
        if self.events.len() == EVENTS_MAX {
            self.more += 1;
        } else {
            self.events.push((at, text.chars().take(TEXT_CHARS_MAX).collect()));
        }
    }
}

impl Pages {
    pub fn new() -> Pages {
        Pages { since: SystemTime::now(), active: HashMap::default(), services: BTreeMap::new() }
    }

    pub fn record(&mut self, id: CallId, at: SystemTime, kind: &EventKind) {
        if let EventKind::Started(started) = kind {
            let rpc = started.rpc;
            let mut call = Call { rpc, started: at, took: Duration::ZERO, events: Vec::new(), more: 0 };
            let peer = started.peer.map_or_else(|| "-".to_owned(), |peer| peer.to_string());
            let deadline =
                started.timeout.map_or_else(|| "none".to_owned(), |timeout| format!("{timeout:?}"));
            call.event(at, format!("RPC: from {peer} deadline:{deadline}"));
            if let Some(request) = &started.request {
                call.event(at, received(rpc, request));
            }

            self.services.entry(rpc.service()).or_default().active += 1;
            self.active.insert(id, call);
            return;
        }

        let Some(call) = self.active.get_mut(&id) else { return };
        match kind {
            EventKind::Received(message) => call.event(at, received(call.rpc, message)),
            EventKind::Sent(bytes) => call.event(at, format!("sent: {bytes} bytes")),
            EventKind::Responded { bytes, .. } => {
                call.event(at, format!("OK, sent: {bytes} bytes"));
                self.ended(id, at, false);
            }
            EventKind::Ended(None) => self.ended(id, at, false),
            EventKind::Ended(Some(status)) => {
                call.event(at, format!("code {}: {}", status.code, status.message));
                self.ended(id, at, true);
            }
            EventKind::Started(_) | EventKind::Page(..) => {}
        }
    }

    fn ended(&mut self, id: CallId, at: SystemTime, failed: bool) {
        let Some(mut call) = self.active.remove(&id) else { return };
        call.took = at.duration_since(call.started).unwrap_or_default();
        let service = self.services.entry(call.rpc.service()).or_default();
        service.active -= 1;

        let call = Arc::new(call);
        for (number, kept) in service.kept.iter_mut().enumerate() {
            let belongs = match BUCKETS_MS.get(number) {
                Some(step) => call.took >= Duration::from_millis(*step),
                None => failed,
            };
            if belongs {
                kept.truncate(KEPT - 1);
                kept.push_front(call.clone());
            }
        }
    }

    /// `query` selects the service (`fam`), the bucket (`b`, -1 for active calls) and whether to show events (`exp`).
    pub fn render(&self, page: Deferred, query: &str, now: SystemTime) -> String {
        let title = if matches!(page, Deferred::Events) { "/debug/events" } else { "/debug/requests" };
        let body = if matches!(page, Deferred::Events) { self.events() } else { self.requests(query, now) };
        format!(
            "<html>\n<head><title>{title}</title></head>\n<body>\n<h1>{title}</h1>\n{body}</body>\n</html>\n"
        )
    }

    fn requests(&self, query: &str, now: SystemTime) -> String {
        let mut out = "<table id=\"tr-status\">\n".to_owned();
        for (name, service) in &self.services {
            let link = |number: i32, count: usize, text: &str| match count {
                0 => format!("<td>[{text}]</td>"),
                _ => format!("<td><a href=\"?fam=grpc.Recv.{name}&b={number}\">[{text}]</a></td>"),
            };
            let active = link(-1, service.active, &format!("{} active", service.active));
            let kept = service.kept.iter().enumerate().map(|(number, kept)| {
                let step = BUCKETS_MS.get(number).map(|ms| format!("≥{}s", *ms as f64 / 1e3));
                link(number as i32, kept.len(), step.as_deref().unwrap_or("errors"))
            });
            let kept: String = kept.collect();
            let _ = writeln!(out, "<tr><td>grpc.Recv.{name}</td>{active}{kept}</tr>");
        }
        out.push_str("</table>\n");

        let value = |name| query_values(query, name).into_iter().next();
        let chosen =
            value("fam").and_then(|name| self.services.get_key_value(name.strip_prefix("grpc.Recv.")?));
        if let Some((name, service_kept)) = chosen
            && let Some(number) = value("b").and_then(|b| b.parse::<i32>().ok())
        {
            let expanded = matches!(value("exp").as_deref(), Some("1" | "t" | "true"));
            let _ = writeln!(out, "<p><a href=\"?fam=grpc.Recv.{name}&b={number}&exp=1\">[Expanded]</a></p>");
            out.push_str("<table id=\"reqs\">\n<tr><th>When</th><th>Elapsed (s)</th></tr>\n");

            if number == -1 {
                let mut calls: Vec<&Call> =
                    self.active.values().filter(|call| call.rpc.service() == *name).collect();
                calls.sort_by_key(|call| std::cmp::Reverse(call.started));
                for call in calls.into_iter().take(KEPT) {
                    let took = now.duration_since(call.started).unwrap_or_default();
                    row(&mut out, call, took, expanded);
                }
            } else if let Some(kept) = service_kept.kept.get(number as usize) {
                for call in kept {
                    row(&mut out, call, call.took, expanded);
                }
            }
            out.push_str("</table>\n");
        }
        out
    }

    /// Lists the gRPC server's only events: the registration of its services.
    fn events(&self) -> String {
        let mut names: Vec<&str> = Rpc::ALL.iter().map(|rpc| rpc.service()).collect();
        names.dedup();
        let mut out = "<table id=\"reqs\">\n<tr><th>When</th><th></th></tr>\n".to_owned();
        for name in names {
            let _ =
                writeln!(out, "<tr><td>{}</td><td>RegisterService(\"{name}\")</td></tr>", time(self.since));
        }
        out + "</table>\n"
    }
}

fn row(out: &mut String, call: &Call, took: Duration, expanded: bool) {
    let _ = writeln!(
        out,
        "<tr class=\"first\"><td>{}</td><td>{:.6}</td><td>{}</td></tr>",
        time(call.started),
        took.as_secs_f64(),
        call.rpc.path()
    );

    if !expanded {
        return;
    }
    for (at, text) in &call.events {
        let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let since = at.duration_since(call.started).unwrap_or_default().as_secs_f64();
        let _ = writeln!(out, "<tr><td>{}</td><td>{since:.6}</td><td>... {text}</td></tr>", time(*at));
    }
    if call.more > 0 {
        let _ = writeln!(out, "<tr><td></td><td></td><td>... {} more events</td></tr>", call.more);
    }
}

fn time(at: SystemTime) -> String {
    time_text(at.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64))
}

fn received(rpc: Rpc, message: &Message) -> String {
    if message.bytes <= READ_BYTES_MAX
        && let Some((body, _)) = &message.body
        && let Some(text) = requests::format_call(rpc, body)
    {
        return format!("recv: {text}");
    }
    format!("recv: {} bytes", message.bytes)
}
