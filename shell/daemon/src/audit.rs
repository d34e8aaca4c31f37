//! The audit log: pairs each call with its first response, and writes a line if the call is of interest.
//!
//! A line is queued in the turn that delivers the response, so every acknowledged write has one, or is counted as dropped.
//! `docs/audit.md` has the format.
//!
//! The member that received the call writes the line. Only it knows the client's address, and a refused read never reaches
//! raft. The price is that a killed member loses its last lines. Unlike the counters of calls, the audit log takes no
//! samples.

mod json;
mod keys;
mod line;
mod unsettled;

use api::Identity;
use bytes::Bytes;
use call::{Budget, CallId, Charge, Event, HttpRequest, Metadata, Origin, ResponsePart, Status, code};
use line::{Caller, Facts, Lines, Outcome};
use member::journal::Record;
use proto::{
    Message as _,
    etcdserverpb::{WatchRequest, WatchResponse, watch_request::RequestUnion},
    fields,
    method::Rpc,
};
use rustc_hash::FxHashMap;
use server::{Route, Server};
use std::{
    collections::{HashMap, VecDeque},
    io, mem,
    net::SocketAddr,
};
use unsettled::{Pending, Unsettled};

/// A shorter request is copied, so that it does not keep its connection's read buffer in memory.
const COPIED_BYTES_MAX: usize = 4096;
const WATCH_CREATED_FIELD: u32 = 3;

struct Open {
    identity: Identity,
    address: Option<SocketAddr>,
    request: Request,
    charge: Charge,
    /// The request ID of the call's proposal, until that is applied.
    proposal: Option<u64>,
    /// The revision that the call has made.
    revision: Option<i64>,
}

enum Request {
    Call(Rpc, Bytes),
    /// A stream, with its requests for watchers that have no response yet.
    Stream(Rpc, VecDeque<Bytes>),
    Route(&'static Route, String),
}

pub struct Audit {
    calls: HashMap<CallId, Open>,
    /// The open calls that have a proposal, by its request ID.
    proposers: FxHashMap<u64, CallId>,
    /// The calls that their clients have closed in this turn. Their proposals are known only at its end.
    closed: Vec<CallId>,
    unsettled: Unsettled,
    lines: Lines,
    has_reads: bool,
    budget: Budget,
}

impl Audit {
    pub fn start(settings: &config::Audit, budget: &Budget) -> io::Result<Audit> {
        logging::audit::open(&settings.path, &settings.rotation)
            .map_err(notation::os_context(format!("open --quorate-audit-log {:?}", settings.path)))?;

        Ok(Audit {
            calls: HashMap::new(),
            proposers: FxHashMap::default(),
            closed: Vec::new(),
            unsettled: Unsettled::default(),
            lines: Lines::new(settings),
            has_reads: settings.has_reads,
            budget: budget.clone(),
        })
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
            Event::Closed { id } => self.closed.push(*id),
            _ => {}
        }
    }

    /// Notes a request if it is for a route under `/quorate/`.
    pub fn on_http(&mut self, id: CallId, origin: &Origin, http: &HttpRequest, server: &Server) {
        let route = Route::find(crate::web::port(origin.listener_tag), &http.path);
        if let Some(route) = route.filter(|route| route.method == http.method) {
            let request = Request::Route(route, http.query.clone());
            let metadata = Metadata::of_http(origin, http);
            self.open(id, request, http.query.len(), &metadata, server);
        }
    }

    /// Reads the responses that are about to be delivered, and queues the turn's lines.
    pub fn before_delivery(&mut self, server: &mut Server) {
        self.follow_proposals(server);

        for id in mem::take(&mut self.closed) {
            if let Some(open) = self.calls.remove(&id) {
                let status = Status { code: code::CANCELLED, message: "context canceled".into() };
                self.end(open, &Outcome::Failure(&status), server);
            }
        }

        if !self.calls.is_empty() {
            for index in 0..server.outbox().batches_mut().len() {
                // The batch is taken out, because `on_response` borrows the server.
                let batch = mem::take(&mut server.outbox().batches_mut()[index]);
                batch.each(|id, part, message| self.on_response(id, part, message, server));
                server.outbox().batches_mut()[index] = batch;
            }
        }

        self.lines.end_turn();
    }

    /// The first call starts the journals. It precedes all clients, which a member accepts only after some turns.
    fn follow_proposals(&mut self, server: &mut Server) {
        // A lock makes one proposal after another, and an earlier one may be lost.
        let mut replaced = Vec::new();
        server.with_api(|api, _| {
            for (id, request_id) in api.drain_proposals() {
                let Some(open) = self.calls.get_mut(&id) else { continue };
                replaced.extend(open.proposal.replace(request_id));
                self.proposers.insert(request_id, id);
            }
        });

        for record in server.member_mut().journal_mut().drain() {
            match record {
                Record::Expiring { request_id, lease } => {
                    self.unsettled.add(request_id, Pending::Expiry { lease })
                }
                Record::Applied { request_id, is_rejected, revision } => {
                    if let Some(open) =
                        self.proposers.remove(&request_id).and_then(|id| self.calls.get_mut(&id))
                    {
                        open.proposal.take_if(|id| *id == request_id);
                        open.revision = revision.or(open.revision);
                    } else if let Some(pending) = self.unsettled.take(request_id)
                        && (revision.is_some() || !is_rejected)
                    {
                        self.lines.settled(&pending, revision);
                    }
                }
            }
        }

        // These are removed last, because the journal may have had their revisions.
        for request_id in &replaced {
            self.proposers.remove(request_id);
        }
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
        let identity = server.api().identity(metadata);
        let charge = self.budget.charge(size_of::<Open>() + bytes);
        self.calls.insert(
            id,
            Open { identity, address: metadata.peer, request, charge, proposal: None, revision: None },
        );
    }

    fn on_response(&mut self, id: CallId, part: &ResponsePart, message: &[u8], server: &Server) {
        let outcome = match part {
            ResponsePart::Message { .. } => match self.calls.get_mut(&id) {
                Some(Open { request: Request::Stream(_, waiting), identity, address, charge, .. }) => {
                    // A stream answers its create requests in order.
                    if !waiting.is_empty()
                        && fields::number(message, WATCH_CREATED_FIELD) == Some(1)
                        && let Some(request) = waiting.pop_front()
                    {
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
            // These carry only watch events.
            ResponsePart::Head { .. } | ResponsePart::Shared(_) => return,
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
        let is_user = |name: &str| server.member().state().auth().has_user(name);
        let facts = Facts { revision: open.revision, is_user: &is_user };
        if let Some(request_id) = open.proposal {
            self.proposers.remove(&request_id);
        }

        match open.request {
            Request::Call(rpc, body) => {
                let line = self.lines.call(&caller, rpc, &body, outcome, facts);
                // The proposal may still be applied, and then gets a second line.
                if let Some(text) = line
                    && let Some(request_id) = open.proposal
                {
                    self.unsettled.add(request_id, Pending::Call(text.to_vec()));
                }
            }
            Request::Stream(rpc, _) if outcome.is_refusal() => {
                self.lines.call(&caller, rpc, &Bytes::new(), outcome, facts);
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
