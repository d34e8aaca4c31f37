//! A real server with an echo service, on its own port and thread. The methods under `/echo.Echo/` are:
//!
//! - `Unary` echoes the request, in chunks of the size in the header `chunks` if it is set.
//! - `Many` streams the request back as often as the header `times` specifies.
//! - `Count` returns the total size of the request messages.
//! - `Chat` echoes each message and ends with OK.
//! - `Fail` returns FailedPrecondition with the request as its message.
//! - `Never` does not respond.

use bytes::{BufMut, Bytes};
use call::{
    Budget, CallId, Event, HttpRequest, HttpResponse, Metadata, Method, Outbox, ResponsePart, Status,
};
use rpc::{Address, Limits, ListenOptions, Server};
use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

const UNARY: usize = 0;
const MANY: usize = 1;
const COUNT: usize = 2;
const FAIL: usize = 4;
const NEVER: usize = 5;

pub fn methods() -> Vec<Method> {
    [
        ("/echo.Echo/Unary", false),
        ("/echo.Echo/Many", false),
        ("/echo.Echo/Count", true),
        ("/echo.Echo/Chat", true),
        ("/echo.Echo/Fail", false),
        ("/echo.Echo/Never", false),
    ]
    .map(|(path, client_stream)| Method { path, client_stream })
    .to_vec()
}

pub fn limits() -> Limits {
    Limits {
        message_bytes_max: 2 << 20,
        streams_max: u32::MAX,
        output_bytes_max: 1 << 20,
        keepalive_interval: Duration::from_secs(7200),
        keepalive_timeout: Duration::from_secs(20),
        stall_timeout: Duration::from_secs(30),
        ping_interval_min: Duration::from_secs(5),
        worker_threads: crate::threads::worker_threads(),
        budget: Budget::new(usize::MAX),
        connections_max: 1000,
        certificates_name_clients: false,
        timed: false,
        streaming_paths: &["/stream"],
    }
}

/// Unsent bytes allowed per `Many` stream.
const IN_FLIGHT_BYTES_MAX: usize = 1 << 20;

/// The server's observations, for tests to inspect.
#[derive(Debug, Default)]
pub struct Seen {
    pub closed: Vec<CallId>,
    pub metadata: Vec<Metadata>,
    pub connections: usize,
    /// Set once `drain` has returned true.
    pub drained: bool,
    pub http: Vec<HttpRequest>,
    /// Bytes reported as sent for streaming responses other than `Many`.
    pub sent_bytes: usize,
}

pub struct Echo {
    pub address: SocketAddr,
    pub seen: Arc<Mutex<Seen>>,
    stop: Arc<AtomicBool>,
    drain: Arc<AtomicBool>,
    /// Completed turns of the server's loop.
    turns: Arc<AtomicU64>,
    waker: Arc<mio::Waker>,
    thread: Option<JoinHandle<()>>,
}

/// Listens on a free port.
pub fn listen(server: &mut Server, options: ListenOptions) -> SocketAddr {
    let any = Address::Tcp("127.0.0.1:0".parse().unwrap());
    server.listen(&any, options).unwrap().tcp().unwrap()
}

impl Echo {
    pub fn start() -> Echo {
        Echo::with(limits(), |_| {})
    }

    pub fn with(limits: Limits, prepare: impl FnOnce(&mut Server)) -> Echo {
        let mut server = Server::new(methods(), limits).unwrap();
        let address = listen(&mut server, ListenOptions::default());
        prepare(&mut server);
        server.accept().unwrap();
        let seen = Arc::new(Mutex::new(Seen::default()));
        let stop = Arc::new(AtomicBool::new(false));
        let drain = Arc::new(AtomicBool::new(false));
        let waker = server.waker().unwrap();
        let mut service = Service {
            outbox: Outbox::new(server.workers()),
            seen: seen.clone(),
            sums: HashMap::new(),
            streams: HashMap::new(),
        };
        let turns = Arc::new(AtomicU64::new(0));
        let stopped = stop.clone();
        let draining = drain.clone();
        let turned = turns.clone();
        let thread = std::thread::spawn(move || {
            let mut events = Vec::new();
            while !stopped.load(Ordering::Acquire) {
                server.poll(None, &mut events).unwrap();
                for event in events.drain(..) {
                    service.handle(event);
                }
                service.refill();
                server.deliver(&mut service.outbox);
                if draining.load(Ordering::Acquire) {
                    service.seen.lock().unwrap().drained = server.drain();
                }
                server.flush();
                service.seen.lock().unwrap().connections = server.connections();
                turned.fetch_add(1, Ordering::Release);
            }
        });
        Echo { address, seen, stop, drain, turns, waker, thread: Some(thread) }
    }

    pub fn drain(&self) {
        self.drain.store(true, Ordering::Release);
        self.waker.wake().unwrap();
    }

    /// Waits until the current turn and the next one have completed.
    pub fn turn(&self) {
        let now = self.turns.load(Ordering::Acquire);
        self.wait_for("two turns", || self.turns.load(Ordering::Acquire) >= now + 2);
    }

    /// Wakes the server repeatedly until the condition holds. Panics if it never does.
    pub fn wait(&self, what: &str, mut holds: impl FnMut(&Seen) -> bool) {
        self.wait_for(what, || holds(&self.seen.lock().unwrap()));
    }

    fn wait_for(&self, what: &str, mut holds: impl FnMut() -> bool) {
        for round in 0..12_000 {
            if holds() {
                return;
            }
            self.waker.wake().unwrap();
            std::thread::sleep(Duration::from_micros(if round < 1000 { 50 } else { 5000 }));
        }
        panic!("never: {what}");
    }
}

impl Drop for Echo {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
        self.waker.wake().unwrap();
        if let Some(thread) = self.thread.take() {
            assert!(thread.join().is_ok(), "the server panicked");
        }
    }
}

/// An unfinished `Many` response.
struct Stream {
    message: Bytes,
    /// Repetitions still to send.
    times: u32,
    /// Bytes queued and not yet reported as sent.
    in_flight: usize,
}

struct Service {
    outbox: Outbox,
    seen: Arc<Mutex<Seen>>,
    sums: HashMap<CallId, u64>,
    streams: HashMap<CallId, Stream>,
}

impl Service {
    fn handle(&mut self, event: Event) {
        match event {
            Event::Call { id, method, metadata, body } => self.call(id, method, metadata, body),
            Event::Open { id, method, metadata } => {
                self.seen.lock().unwrap().metadata.push(metadata);
                if method == COUNT {
                    self.sums.insert(id, 0);
                }
            }
            Event::Message { id, body } => match self.sums.get_mut(&id) {
                Some(sum) => *sum += body.len() as u64,
                None => {
                    self.outbox.send(id, |out| out.put(body));
                }
            },
            Event::HalfClose { id } if id.stream == 0 => self.outbox.push(id, ResponsePart::HttpFinish),
            Event::HalfClose { id } => match self.sums.remove(&id) {
                Some(sum) => self.outbox.reply(id, |out| out.put_u64(sum)),
                None => self.outbox.finish(id),
            },
            Event::Sent { id, bytes } => match self.streams.get_mut(&id) {
                Some(stream) => stream.in_flight -= bytes,
                None => self.seen.lock().unwrap().sent_bytes += bytes,
            },
            Event::Closed { id } => {
                self.sums.remove(&id);
                self.streams.remove(&id);
                self.seen.lock().unwrap().closed.push(id);
            }
            Event::Http { id, request, .. } => self.http(id, request),
            Event::HttpBody { id, bytes, end } => {
                let last = end || bytes.ends_with(b"bye");
                self.outbox.push(id, ResponsePart::HttpPart(bytes));
                if last {
                    self.outbox.push(id, ResponsePart::HttpFinish);
                }
            }
            Event::Congestion { .. }
            | Event::Connected { .. }
            | Event::Disconnected { .. }
            | Event::Woken => {}
        }
    }

    fn call(&mut self, id: CallId, method: usize, metadata: Metadata, body: Bytes) {
        let header = |name: &[u8]| {
            let (_, value) = metadata.headers.iter().find(|header| header.0 == name)?;
            Some(std::str::from_utf8(value).unwrap().parse().unwrap())
        };
        match method {
            UNARY => match header(b"chunks") {
                Some(bytes) => {
                    let mut remaining = body.len();
                    for chunk in body.chunks(bytes as usize) {
                        remaining -= chunk.len();
                        self.outbox.chunk(id, remaining, 0, chunk.to_vec().into());
                    }
                }
                None => self.outbox.reply(id, |out| out.put(body)),
            },
            MANY => {
                let times = header(b"times").unwrap_or(1);
                self.streams.insert(id, Stream { message: body, times, in_flight: 0 });
            }
            FAIL => {
                let message = String::from_utf8_lossy(&body).into_owned();
                self.outbox.fail(id, &Status { code: 9, message });
            }
            NEVER => {}
            other => panic!("{other} is no unary method"),
        }
        self.seen.lock().unwrap().metadata.push(metadata);
    }

    /// Continues the `Many` responses as far as backpressure allows.
    fn refill(&mut self) {
        let outbox = &mut self.outbox;
        self.streams.retain(|&id, stream| {
            while stream.times > 0 && stream.in_flight < IN_FLIGHT_BYTES_MAX {
                stream.in_flight += outbox.send(id, |out| out.put(&stream.message[..]));
                stream.times -= 1;
            }
            if stream.times == 0 {
                outbox.finish(id);
            }
            stream.times > 0
        });
    }

    /// Responds with a summary of the request, except on these paths: `/parts` streams three chunks, `/endless` never
    /// finishes, `/large` returns 32 MiB, `/flood` streams 32 MiB, and `/upgrade` and `/stream` echo their input.
    fn http(&mut self, id: CallId, request: HttpRequest) {
        let text = format!("{} {} {} {}", request.method, request.path, request.query, request.body.len());
        let response = |body: String| HttpResponse {
            status: 200,
            headers: vec![("Content-Type", "text/plain".into())],
            body: body.into(),
        };
        match request.path.as_str() {
            "/endless" => {
                self.outbox.push(id, ResponsePart::HttpOpen(Box::new(response("it begins".into()))))
            }
            "/upgrade" => self.outbox.push(id, ResponsePart::HttpUpgrade(Box::new(response(String::new())))),
            "/stream" => self.outbox.push(id, ResponsePart::HttpOpen(Box::new(response("go on,".into())))),
            "/flood" => {
                self.outbox.push(id, ResponsePart::HttpOpen(Box::new(response("~".repeat(32 << 20)))))
            }
            "/large" => self.outbox.http(id, response("~".repeat(32 << 20))),
            "/sized" => self.outbox.http(id, response("~".repeat(request.query.parse().unwrap()))),
            "/parts" => {
                self.outbox.push(id, ResponsePart::HttpOpen(Box::new(response("one,".into()))));
                self.outbox.push(id, ResponsePart::HttpPart("two,".into()));
                self.outbox.push(id, ResponsePart::HttpPart("three".into()));
                self.outbox.push(id, ResponsePart::HttpFinish);
            }
            _ => self.outbox.http(id, response(text)),
        }
        self.seen.lock().unwrap().http.push(request);
    }
}
