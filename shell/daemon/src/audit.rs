//! The audit log: pairs each call with its first response, and writes a line if the call is of interest.
//!
//! A line is queued in the turn that delivers the response, so every acknowledged write has one, or is counted as dropped.
//! `docs/audit.md` has the format.

mod json;
mod keys;
mod line;

use api::Identity;
use bytes::Bytes;
use call::{Budget, CallId, Charge, Event, HttpRequest, Metadata, Origin, ResponsePart, Status, code};
use line::{Caller, Lines, Outcome};
use proto::{
    Message as _,
    etcdserverpb::{WatchRequest, WatchResponse, watch_request::RequestUnion},
    fields,
    method::Rpc,
};
use server::{Route, Server};
use std::{
    collections::{HashMap, VecDeque},
    io, mem,
    net::SocketAddr,
};

/// A shorter request is copied, so that it does not keep its connection's read buffer in memory.
const COPIED_BYTES_MAX: usize = 4096;
const WATCH_CREATED_FIELD: u32 = 3;

struct Open {
    identity: Identity,
    address: Option<SocketAddr>,
    request: Request,
    charge: Charge,
}

enum Request {
    Call(Rpc, Bytes),
    /// A stream, with its requests for watchers that have no response yet.
    Stream(Rpc, VecDeque<Bytes>),
    Route(&'static Route, String),
}

pub struct Audit {
    calls: HashMap<CallId, Open>,
    lines: Lines,
    has_reads: bool,
    budget: Budget,
}

impl Audit {
    pub fn start(settings: &config::Audit, budget: &Budget) -> io::Result<Audit> {
        logging::audit::open(&settings.path, &settings.rotation)
            .map_err(notation::os_context(format!("open --quorate-audit-log {:?}", settings.path)))?;
        let (has_reads, budget) = (settings.has_reads, budget.clone());
        Ok(Audit { calls: HashMap::new(), lines: Lines::new(settings), has_reads, budget })
    }

    pub fn on_event(&mut self, event: &Event, server: &Server) {
        match event {
            Event::Call { id, method, metadata, body } => {
                // With authentication, any call may be refused.
                let rpc = Rpc::ALL[*method];
                if self.has_reads || !line::only_reads(rpc) || server.member().state().auth().is_enabled() {
                    self.open(*id, Request::Call(rpc, keep(body)), body.len(), metadata, server);
                }
            }
            Event::Open { id, method, metadata } => {
                self.open(*id, Request::Stream(Rpc::ALL[*method], VecDeque::new()), 0, metadata, server);
            }
            Event::Message { id, body } => {
                if let Some(Open { request: Request::Stream(Rpc::Watch, waiting), charge, .. }) =
                    self.calls.get_mut(id)
                    && let Ok(WatchRequest { request_union: Some(RequestUnion::CreateRequest(_)) }) =
                        WatchRequest::decode(body.clone())
                {
                    charge.set(charge.bytes() + size_of::<Bytes>() + body.len());
                    waiting.push_back(keep(body));
                }
            }
            Event::Closed { id } => {
                let status = || Status { code: code::CANCELLED, message: "context canceled".into() };
                if let Some(open) = self.calls.remove(id) {
                    self.end(open, &Outcome::Failure(&status()), server);
                }
            }
            _ => {}
        }
    }

    /// Notes a request if it is for a route under `/quorate/`.
    pub fn on_http(&mut self, id: CallId, origin: &Origin, http: &HttpRequest, server: &Server) {
        let route = Route::find(crate::web::port(origin.listener_tag), &http.path);
        if let Some(route) = route.filter(|route| route.method == http.method) {
            let (request, metadata) =
                (Request::Route(route, http.query.clone()), Metadata::of_http(origin, http));
            self.open(id, request, http.query.len(), &metadata, server);
        }
    }

    /// Reads the responses that are about to be delivered, and queues the turn's lines.
    pub fn before_delivery(&mut self, server: &mut Server) {
        for index in 0..if self.calls.is_empty() { 0 } else { server.outbox().batches_mut().len() } {
            let batch = mem::take(&mut server.outbox().batches_mut()[index]);
            batch.each(|id, part, message| self.on_response(id, part, message, server));
            server.outbox().batches_mut()[index] = batch;
        }
        self.lines.end_turn();
    }

    /// Writes the lines of the calls that the member leaves unanswered.
    pub fn stop(mut self, server: &Server) {
        let status = Status { code: code::UNAVAILABLE, message: "etcdserver: server stopped".into() };
        for open in mem::take(&mut self.calls).into_values() {
            self.end(open, &Outcome::Failure(&status), server);
        }
        self.lines.end_turn();
    }

    fn open(&mut self, id: CallId, request: Request, bytes: usize, metadata: &Metadata, server: &Server) {
        let (identity, charge) =
            (server.api().identity(metadata), self.budget.charge(size_of::<Open>() + bytes));
        self.calls.insert(id, Open { identity, address: metadata.peer, request, charge });
    }

    fn on_response(&mut self, id: CallId, part: &ResponsePart, message: &[u8], server: &Server) {
        let outcome = match part {
            ResponsePart::Message { .. } => match self.calls.get_mut(&id) {
                Some(Open { request: Request::Stream(_, waiting), identity, address, charge }) => {
                    let is_answer = |_: &&Bytes| fields::number(message, WATCH_CREATED_FIELD) == Some(1);
                    if let Some(request) = waiting.front().filter(is_answer).cloned() {
                        waiting.pop_front();
                        charge.set(charge.bytes() - size_of::<Bytes>() - request.len());
                        let caller = caller(identity, *address, server);
                        self.lines.watcher(
                            &caller,
                            request,
                            &WatchResponse::decode(message).unwrap_or_default(),
                        );
                    }
                    return;
                }
                Some(_) => Outcome::Response(message),
                None => return,
            },
            ResponsePart::Fail(status) => Outcome::Failure(status),
            ResponsePart::Http(response) => Outcome::Http(response.status),
            _ => Outcome::Response(message),
        };
        if let Some(open) = self.calls.remove(&id) {
            self.end(open, &outcome, server);
        }
    }

    fn end(&mut self, mut open: Open, outcome: &Outcome<'_>, server: &Server) {
        let caller = caller(&mut open.identity, open.address, server);
        match open.request {
            Request::Call(rpc, body) => self.lines.call(&caller, rpc, &body, outcome),
            Request::Stream(rpc, _) if outcome.is_refusal() => {
                self.lines.call(&caller, rpc, &Bytes::new(), outcome)
            }
            Request::Stream(..) => {}
            Request::Route(route, query) => self.lines.route(&caller, route, &query, outcome),
        }
    }
}

fn caller(identity: &mut Identity, address: Option<SocketAddr>, server: &Server) -> Caller {
    let user = server.api().name(identity);
    Caller { may_write: user.is_some() || !server.member().state().auth().is_enabled(), user, address }
}

fn keep(body: &Bytes) -> Bytes {
    if body.len() <= COPIED_BYTES_MAX { Bytes::copy_from_slice(body) } else { body.clone() }
}
