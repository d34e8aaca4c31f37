//! Tracks the gateway's calls from the first byte of the request to the end of the response.
//!
//! A call has two IDs. The gateway assigns the ID that the API sees. The connection workers use the ID of the HTTP
//! exchange, which is named `client` in this file. A request that is rejected at the start does not reach the API.

mod translate;

use crate::{
    headers::{self, header},
    input::{Input, Next},
    json,
    lines::{Lines, OpenMessage},
    response,
    routes::{Route, Routes, routes},
    socket::{self, Received, Socket},
};
use bytes::Bytes;
use call::{
    BodyState, Budget, CallId, Charge, Event, HttpRequest, INCOMPLETE_MESSAGE_TIMEOUT, Metadata, Method,
    Origin, Purpose, ResponsePart, Status, code,
};
use rpc::Counts;
use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::Arc,
    time::Instant,
};

/// The size limit of a JSON value is this many times the gRPC message limit, because a message is larger as JSON with
/// base64 than as protobuf.
const VALUE_FACTOR: usize = 2;

#[derive(Clone, Debug)]
pub struct Limits {
    /// Largest request message, as for clients that speak gRPC.
    pub message_bytes_max: usize,
    /// Limit on concurrent calls; more are queued. etcd has such a limit because all its gateway calls share the
    /// streams of one HTTP/2 connection.
    pub calls_max: usize,
    /// Whether the durations of calls are recorded for the metrics.
    pub timed: bool,
    /// Incomplete requests and the gateway's output are charged to this budget.
    pub budget: Budget,
}

/// One batch of the gateway's output.
#[derive(Debug, Default)]
pub struct Turn {
    /// Events for the API.
    pub events: Vec<Event>,
    /// HTTP responses for the connection workers.
    pub responses: Vec<(CallId, ResponsePart)>,
    /// The charges for the events and for the responses, until this batch is dropped.
    pub charges: Option<[Charge; 2]>,
}

impl Turn {
    pub fn is_empty(&self) -> bool {
        self.events.is_empty() && self.responses.is_empty()
    }

    fn charge(&self, budget: &Budget) -> [Charge; 2] {
        let events = self.events.iter().map(Event::bytes).sum();
        let responses = self.responses.iter().map(|(_, part)| part.body_bytes()).sum();
        [budget.charge(events), budget.charge_for(Purpose::Transit, responses)]
    }
}

/// The part of a call that the metrics need when it ends.
#[derive(Clone, Copy, Debug)]
struct Announced {
    method: usize,
    /// `None` unless calls are timed.
    began: Option<Instant>,
}

/// The size of a call's output that is not yet reported as sent, in both encodings.
#[derive(Clone, Copy, Debug, Default)]
struct Unsent {
    json_bytes: usize,
    protobuf_bytes: usize,
}

#[derive(Debug)]
struct Call {
    /// The ID of the HTTP exchange that carries this call.
    client: CallId,
    route: Arc<Route>,
    /// The unparsed request body; `None` once no further message is expected.
    input: Option<Input>,
    /// The call has left the queue and counts against [`Limits::calls_max`].
    admitted: bool,
    /// The request's metadata; `None` once the call is announced, that is, passed to the API in its first event.
    metadata: Option<Metadata>,
    /// Set when the call is announced to the API.
    announced: Option<Announced>,
    /// When the `Grpc-Timeout` of the request runs out.
    deadline: Option<Instant>,
    /// The response has started.
    opened: bool,
    /// Translates a chunked unary response.
    long_reply: Option<OpenMessage>,
    unsent: Unsent,
    /// The messages of a streaming response that are not translated yet.
    lines: Lines,
    /// The call is in [`Gateway::printable`].
    is_printable: bool,
    /// The end of the response, which waits for `lines`.
    outcome: Option<Result<(), Status>>,
    /// An error of the client's side, which waits only for the end of the current message.
    interruption: Option<Status>,
    /// The first tick since the last input that found a message incomplete.
    silent_since: Option<Instant>,
}

impl Call {
    /// True if only a part of a message is printed.
    fn is_in_message(&self) -> bool {
        self.long_reply.is_some() || self.lines.is_in_line()
    }
}

#[derive(Debug)]
pub struct Gateway {
    /// The gateway's worker number, which is part of the ID of each of its calls. See [`CallId::worker`].
    worker: u64,
    calls_created: u64,
    routes: Routes,
    limits: Limits,
    counts: Arc<Counts>,
    calls: HashMap<CallId, Call>,
    /// Calls that [`Gateway::take`] has not admitted yet. They stay here while `admitted` is at [`Limits::calls_max`].
    /// Their IDs ascend in the order of arrival.
    waiting: BTreeSet<CallId>,
    /// The number of unfinished calls that have left `waiting`.
    admitted: usize,
    /// Maps the ID of each HTTP exchange to the ID of its call.
    clients: HashMap<CallId, CallId>,
    /// WebSocket state, by the ID of the HTTP exchange.
    sockets: HashMap<CallId, Socket>,
    /// The calls that may have lines to print, and room for them.
    printable: VecDeque<CallId>,
    turn: Turn,
}

impl Gateway {
    /// `served` is the API's method table. `worker` and `counts` come from [`rpc::Server::add_external_worker`].
    pub fn new((worker, counts): (usize, Arc<Counts>), served: &[Method], limits: Limits) -> Gateway {
        Gateway {
            worker: worker as u64,
            calls_created: 0,
            routes: routes(served),
            limits,
            counts,
            calls: HashMap::default(),
            waiting: BTreeSet::new(),
            admitted: 0,
            clients: HashMap::default(),
            sockets: HashMap::default(),
            printable: VecDeque::new(),
            turn: Turn::default(),
        }
    }

    /// Admits queued calls, prints a slice of the waiting lines, and takes the accumulated output.
    pub fn take(&mut self) -> Turn {
        while self.admitted < self.limits.calls_max
            && let Some(id) = self.waiting.pop_first()
        {
            if let Some(call) = self.calls.get_mut(&id) {
                call.admitted = true;
                self.admitted += 1;
                let client = call.client;
                // Parse the part of the body that has arrived while the call was queued.
                self.feed(client, b"", false);
            }
        }
        self.print_slice();

        let charges = Some(self.turn.charge(&self.limits.budget));
        Turn { charges, ..std::mem::take(&mut self.turn) }
    }

    /// Handles a network event for one of the gateway's clients.
    pub fn event(&mut self, event: Event) {
        if let Event::HttpBody { id, .. } = &event
            && let Some(call) = self.clients.get(id).and_then(|id| self.calls.get_mut(id))
        {
            call.silent_since = None;
        }

        match event {
            // Only an HTTP/1.1 connection can be upgraded.
            Event::Http { id, origin, request, .. } if id.stream == 0 && socket::is_upgrade(&request) => {
                self.upgrade(id, &origin, &request);
            }
            Event::Http { id, origin, request, body } => self.begin(id, &origin, &request, body),
            Event::HalfClose { id } => self.cancel(id),
            Event::HttpBody { id, bytes, end } => match self.sockets.get_mut(&id) {
                None => self.feed(id, &bytes, end),
                Some(socket) => {
                    let received = socket.receive(&bytes);
                    self.flush(id);
                    self.texts(id, received);
                }
            },
            Event::Sent { id, bytes } => self.on_sent(id, bytes),
            Event::Closed { id } => self.on_closed(id),
            _ => {}
        }
    }

    /// True if [`Gateway::tick`] may have work.
    pub fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Fails the calls whose clients have stopped in the middle of a message. Call it about once a second.
    pub fn tick(&mut self, now: Instant) {
        let mut overdue = Vec::new();
        for (id, call) in self.calls.iter_mut().filter(|(_, call)| call.admitted) {
            let is_incomplete = call.input.as_ref().is_some_and(Input::is_in_value)
                || self.sockets.get(&call.client).is_some_and(Socket::is_in_message);
            if is_incomplete && now >= *call.silent_since.get_or_insert(now) + INCOMPLETE_MESSAGE_TIMEOUT {
                overdue.push(*id);
            }
        }

        for id in overdue {
            self.interrupt(id, Status::incomplete_message());
        }
    }

    /// Fails every call at shutdown, with the error that Go's gateway reports when it loses its gRPC connection.
    pub fn stop(&mut self) {
        let status = Status { code: code::UNAVAILABLE, message: "error reading from server: EOF".into() };
        for id in Vec::from_iter(self.calls.keys().copied()) {
            self.fail(id, &status);
        }
    }

    fn upgrade(&mut self, client: CallId, origin: &Origin, request: &HttpRequest) {
        match socket::accept(request) {
            Err(refusal) => self.turn.responses.push((client, ResponsePart::Http(Box::new(refusal)))),
            Ok(accepted) => {
                self.turn.responses.push((client, ResponsePart::HttpUpgrade(Box::new(accepted))));
                let socket = Socket::new(VALUE_FACTOR * self.limits.message_bytes_max, &self.limits.budget);
                self.sockets.insert(client, socket);
                self.begin(client, origin, &socket::inner_request(request), BodyState::Open);
            }
        }
    }

    /// Appends received WebSocket messages to the request body, and ends the call if the WebSocket has closed.
    fn texts(&mut self, client: CallId, received: Received) {
        for text in received.texts {
            self.feed(client, &text, false);
            self.feed(client, b"\n", false);
        }

        if received.closed {
            self.cancel(client);
        }
    }

    /// Cancels the call of a client that has closed its side of the connection, as Go does.
    fn cancel(&mut self, client: CallId) {
        if let Some(&id) = self.clients.get(&client) {
            self.interrupt(id, Status { code: code::CANCELLED, message: "context canceled".into() });
        }
    }

    /// Takes no further requests of a call, and fails it after its current message.
    fn interrupt(&mut self, id: CallId, status: Status) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        call.input = None;
        call.interruption.get_or_insert(status);
        self.end_if_due(id);
    }

    /// Fails a call that the API has not ended.
    fn give_up(&mut self, id: CallId, status: &Status) {
        if self.calls.get(&id).is_some_and(|call| call.announced.is_some()) {
            self.turn.events.push(Event::Closed { id });
        }
        self.fail(id, status);
    }

    fn on_closed(&mut self, client: CallId) {
        self.sockets.remove(&client);
        if let Some(id) = self.clients.remove(&client) {
            self.remove(id, code::CANCELLED);
            self.turn.events.push(Event::Closed { id });
        }
    }

    fn begin(&mut self, client: CallId, origin: &Origin, request: &HttpRequest, body: BodyState) {
        if let Err(status) = self.try_begin(client, origin, request, body) {
            self.respond(client, ResponsePart::Http(Box::new(response::failure(&status))));
        }
    }

    fn try_begin(
        &mut self,
        client: CallId,
        origin: &Origin,
        request: &HttpRequest,
        body: BodyState,
    ) -> Result<(), Status> {
        let refuse = |code, message: &str| Err(Status { code, message: message.to_owned() });
        let Some(route) = request.path.strip_prefix("/v3/").and_then(|path| self.routes.get(path)) else {
            return refuse(code::NOT_FOUND, "Not Found");
        };
        let (method, body_consumed) = method(request);
        if method != "POST" {
            return refuse(code::UNIMPLEMENTED, "Method Not Allowed");
        }
        if let BodyState::Dropped(bytes) = body {
            // Go names the size of the message. Nearly all of such a body is base64.
            return Err(too_large(bytes / 4 * 3, self.limits.message_bytes_max));
        }

        let route = route.clone();
        let Origin { peer, needs_authentication, .. } = *origin;
        let metadata = Metadata { peer, needs_authentication, ..headers::metadata(request)? };
        self.calls_created += 1;
        let id = CallId {
            connection: self.worker << CallId::WORKER_SHIFT | self.calls_created,
            stream: CallId::JSON_STREAM,
        };

        let call = Call {
            client,
            input: Some(Input::new(&self.limits.budget)),
            admitted: false,
            deadline: metadata.timeout.and_then(|timeout| Instant::now().checked_add(timeout)),
            metadata: Some(metadata),
            announced: None,
            opened: false,
            long_reply: None,
            unsent: Unsent::default(),
            lines: Lines::default(),
            is_printable: false,
            outcome: None,
            interruption: None,
            silent_since: None,
            route,
        };

        self.waiting.insert(id);
        self.calls.insert(id, call);
        self.clients.insert(client, id);
        self.feed(client, if body_consumed { b"" } else { &request.body }, body == BodyState::Whole);
        Ok(())
    }

    /// Marks the call as announced to the API, and returns its method and metadata.
    fn announce(&self, call: &mut Call) -> Result<(usize, Metadata), Status> {
        let method = call.route.method.clone()?;
        self.counts.started(method);
        call.announced = Some(Announced { method, began: self.limits.timed.then(Instant::now) });
        Ok((method, call.metadata.take().unwrap_or_default()))
    }

    /// Removes a call and counts it as finished with the status `code`.
    fn remove(&mut self, id: CallId, code: u8) -> Option<Call> {
        let call = self.calls.remove(&id)?;
        if call.admitted {
            self.admitted -= 1;
        } else {
            self.waiting.remove(&id);
        }

        if let Some(Announced { method, began }) = call.announced {
            self.counts.handled(method, code, began);
        }
        Some(call)
    }

    /// Handles more of a request body.
    fn feed(&mut self, client: CallId, bytes: &[u8], end: bool) {
        let Some(&id) = self.clients.get(&client) else { return };
        // The call leaves the map meanwhile, because `messages` borrows both it and `self`.
        let Some(mut call) = self.calls.remove(&id) else { return };

        let fed = match call.input.take() {
            None => Ok(()),
            Some(mut input) => {
                let bytes_max = self.limits.message_bytes_max;
                if !input.push(bytes, end, VALUE_FACTOR * bytes_max) {
                    Err(too_large(input.waiting(), bytes_max))
                } else if call.admitted {
                    self.messages(id, &mut call, input)
                } else {
                    call.input = Some(input);
                    Ok(())
                }
            }
        };

        self.calls.insert(id, call);
        if let Err(status) = fed {
            self.interrupt(id, status);
        }
    }

    /// Emits an event for each complete request message. The error is the status for the client.
    fn messages(&mut self, id: CallId, call: &mut Call, mut input: Input) -> Result<(), Status> {
        if call.route.client_stream && call.announced.is_none() {
            let (method, metadata) = self.announce(call)?;
            self.turn.events.push(Event::Open { id, method, metadata });
        }

        loop {
            match next(&mut input, &call.route, self.limits.message_bytes_max) {
                Message::Incomplete => {
                    call.input = Some(input);
                    return Ok(());
                }
                Message::Complete(body) => match call.announced {
                    Some(Announced { method, .. }) => {
                        self.counts.received(method, body.len());
                        self.turn.events.push(Event::Message { id, body });
                    }
                    None => {
                        let (method, metadata) = self.announce(call)?;
                        self.counts.received(method, body.len());
                        self.turn.events.push(Event::Call { id, method, metadata, body });
                        return Ok(());
                    }
                },
                Message::End => {
                    self.turn.events.push(Event::HalfClose { id });
                    return Ok(());
                }
                Message::Refused(status) => return Err(status),
            }
        }
    }

    /// Sends lines of a stream or a chunk of a long response, starting the HTTP response if necessary.
    fn send(&mut self, id: CallId, lines: Vec<u8>) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let part = match std::mem::replace(&mut call.opened, true) {
            false => ResponsePart::HttpOpen(Box::new(response::opening(lines))),
            true if lines.is_empty() => return,
            true => ResponsePart::HttpPart(lines.into()),
        };
        let client = call.client;
        self.respond(client, part);
    }

    fn fail(&mut self, id: CallId, status: &Status) {
        let Some(call) = self.calls.get(&id) else { return };
        let client = call.client;
        let opened = call.opened;

        // The rest of the message will not come, and no client could parse an error in its place.
        if call.is_in_message() {
            self.end(id, status.code, ResponsePart::HttpAbort);
            return;
        }

        // Once the call's deadline has passed, report DeadlineExceeded instead of Unavailable. Go does the same,
        // because its gateway is a gRPC client with its own deadline. The HTTP status is then 504; a 503 would invite
        // HTTP clients to try again.
        let expired =
            status.code == code::UNAVAILABLE && call.deadline.is_some_and(|at| at <= Instant::now());
        let status = if expired { &headers::deadline_exceeded() } else { status };

        if !call.route.server_stream && !opened {
            self.end(id, status.code, ResponsePart::Http(Box::new(response::failure(status))));
            return;
        }

        let last = match opened {
            true => ResponsePart::HttpPart(response::failure_line(status).into()),
            false => ResponsePart::HttpOpen(Box::new(response::failed_opening(status))),
        };
        self.respond(client, last);
        self.end(id, status.code, ResponsePart::HttpFinish);
    }

    /// Removes the call and sends the last part of its response.
    fn end(&mut self, id: CallId, code: u8, part: ResponsePart) {
        if let Some(call) = self.remove(id, code) {
            self.clients.remove(&call.client);
            self.respond(call.client, part);
        }
    }

    /// Sends a response part, in WebSocket frames if the connection is upgraded.
    fn respond(&mut self, client: CallId, part: ResponsePart) {
        let Some(socket) = self.sockets.get_mut(&client) else {
            self.turn.responses.push((client, part));
            return;
        };

        let last = matches!(part, ResponsePart::Http(_) | ResponsePart::HttpFinish | ResponsePart::HttpAbort);
        match part {
            ResponsePart::Http(response) | ResponsePart::HttpOpen(response) => socket.send(&response.body),
            ResponsePart::HttpPart(bytes) => socket.send(&bytes),
            _ => {}
        }
        self.flush(client);

        if last {
            self.sockets.remove(&client);
            self.turn.responses.push((client, ResponsePart::HttpFinish));
        }
    }

    /// Moves a WebSocket's pending output to the batch.
    fn flush(&mut self, client: CallId) {
        let Some(socket) = self.sockets.get_mut(&client) else { return };
        let output = socket.output();
        if !output.is_empty() {
            self.turn.responses.push((client, ResponsePart::HttpPart(output)));
        }
    }
}

/// The result of reading the next message from a request body.
enum Message {
    Incomplete,
    Complete(Bytes),
    /// The client's stream has ended.
    End,
    Refused(Status),
}

fn next(input: &mut Input, route: &Route, bytes_max: usize) -> Message {
    let parsed = match input.next() {
        Next::Incomplete => return Message::Incomplete,
        // Without client streaming, an empty body means an empty message.
        Next::End if !route.client_stream => Ok(Vec::new()),
        Next::End => return Message::End,
        Next::Value(text) => json::parse(&text, &route.request),
        Next::Invalid(why) => Err(why),
    };

    match parsed {
        Ok(message) if message.len() > bytes_max => Message::Refused(too_large(message.len(), bytes_max)),
        Ok(message) => Message::Complete(message.into()),
        // An invalid message half-closes the stream, without an error for the client.
        Err(_) if route.client_stream => Message::End,
        Err(message) => Message::Refused(Status { code: code::INVALID_ARGUMENT, message }),
    }
}

/// Returns the effective HTTP method, and whether the body counts as consumed. A form POST can override its method with
/// the header `X-HTTP-Method-Override`. Its body then counts as consumed, and is not parsed as JSON.
fn method(request: &HttpRequest) -> (String, bool) {
    let form =
        header(request, "content-type").is_some_and(|kind| kind == "application/x-www-form-urlencoded");
    match header(request, "x-http-method-override") {
        Some(other) if request.method == "POST" && form && !other.is_empty() => {
            (String::from_utf8_lossy(other).to_uppercase(), true)
        }
        _ => (request.method.clone(), false),
    }
}

fn too_large(length: usize, max: usize) -> Status {
    let message = format!("grpc: received message larger than max ({length} vs. {max})");
    Status { code: code::RESOURCE_EXHAUSTED, message }
}
