//! Runs the JSON gateway on its own thread, and tracks its HTTP exchanges (a request and its response) for the main
//! loop.
//!
//! The main loop handles no JSON. It passes HTTP requests to the thread, and receives call events and HTTP responses
//! once per turn. Data queued in either direction is charged to the client memory budget.

use crate::{
    web::{
        self,
        http::{GatewayRoute, Headers, Port, for_gateway},
    },
    workers::stages::{Done, ResultSender},
};
use ::gateway::{Limits, Turn};
use ::rpc::Server;
use call::{
    Batch, Budget, CallId, Charge, Event, Outbox, Purpose, ResponsePart,
    http::{text_error, with_headers},
};
use config::Http;
use std::{
    collections::BTreeMap,
    io, mem,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// The interval at which the gateway checks its timeouts.
const TICK: Duration = Duration::from_secs(1);

/// A job for the gateway thread. The `Charge` counts the job's data against the client memory budget until it is done.
enum Job {
    Event(Event, Charge),
    Responses(Batch, Charge),
    /// Ends all calls and sends the final responses to this channel.
    Stop(mpsc::Sender<Turn>),
}

/// An HTTP exchange that the gateway thread is handling.
#[derive(Debug)]
struct Exchange {
    /// The headers that the client port adds to the response.
    headers: Headers,
    response_started: bool,
}

/// Derives the gateway's limits from those of the RPC server.
pub fn limits(server_limits: &::rpc::Limits) -> Limits {
    Limits {
        message_bytes_max: server_limits.message_bytes_max,
        calls_max: server_limits.streams_max as usize,
        timed: server_limits.timed,
        budget: server_limits.budget.clone(),
    }
}

#[derive(Debug)]
pub struct Gateway {
    /// The gateway's index among the RPC server's connection workers. The outbox holds one batch of responses per
    /// worker, and this index selects the gateway's batch.
    worker: usize,
    jobs: mpsc::Sender<Job>,
    budget: Budget,
    exchanges: BTreeMap<CallId, Exchange>,
}

impl Gateway {
    pub fn start(server: &mut Server, limits: Limits, to_main: &ResultSender) -> io::Result<Gateway> {
        let (jobs, queue) = mpsc::channel();
        let budget = limits.budget.clone();
        let (worker, counts) = server.add_external_worker();
        let gateway = ::gateway::Gateway::new((worker, counts), &api::table(), limits);

        let to_main = to_main.clone();
        thread::Builder::new()
            .name("gateway".into())
            .stack_size(state::STACK_BYTES)
            .spawn(move || work(gateway, &queue, &to_main))
            .map_err(notation::os_context("start thread gateway"))?;
        Ok(Gateway { worker, jobs, budget, exchanges: BTreeMap::new() })
    }

    /// Handles `event` and returns `None` if it belongs to the gateway. Returns any other event to the caller.
    pub fn event(
        &mut self,
        event: Event,
        rules: &Http,
        auth_enabled: bool,
        outbox: &mut Outbox,
    ) -> Option<Event> {
        match event {
            Event::Http { id, origin, mut request, body }
                if web::port(origin.listener_tag) == Port::Client =>
            {
                match for_gateway(&origin, &mut request, rules, auth_enabled) {
                    GatewayRoute::NotGateway => return Some(Event::Http { id, origin, request, body }),
                    GatewayRoute::Respond(response) => outbox.http(id, response),
                    GatewayRoute::Forward(headers) => {
                        self.exchanges.insert(id, Exchange { headers, response_started: false });
                        self.submit(id, Event::Http { id, origin, request, body }, outbox);
                    }
                }
            }
            Event::HttpBody { id, .. } => self.submit(id, event, outbox),
            Event::Sent { id, .. } | Event::HalfClose { id } if self.exchanges.contains_key(&id) => {
                self.submit(id, event, outbox)
            }
            Event::Closed { id } if self.exchanges.contains_key(&id) => self.cancel(id),
            event => return Some(event),
        }
        None
    }

    /// Queues an event for the thread. Ends the exchange if the memory budget cannot cover it.
    fn submit(&mut self, id: CallId, event: Event, outbox: &mut Outbox) {
        let Some(exchange) = self.exchanges.get(&id) else { return };
        if let Some(charge) = self.budget.try_charge(event.bytes()) {
            self.send(Job::Event(event, charge));
            return;
        }

        let part = match exchange.response_started {
            false => ResponsePart::Http(Box::new(text_error(503, "too much waits for clients"))),
            true => ResponsePart::HttpAbort,
        };
        outbox.push(id, part);
        self.cancel(id);
    }

    fn cancel(&mut self, id: CallId) {
        self.exchanges.remove(&id);
        self.send(Job::Event(Event::Closed { id }, self.budget.charge(0)));
    }

    fn send(&self, job: Job) {
        // The result is ignored: the gateway thread receives jobs until the server stops.
        let _ = self.jobs.send(job);
    }

    /// Passes the API's responses for the gateway's calls to the thread.
    pub fn deliver(&self, outbox: &mut Outbox) {
        let batch = &mut outbox.batches_mut()[self.worker];
        if !batch.is_empty() {
            let charge = self.budget.charge_for(Purpose::Transit, batch.memory_bytes());
            self.send(Job::Responses(mem::take(batch), charge));
        }
    }

    /// Stops the gateway thread, which ends its open calls with an error. Puts the gateway's responses from `results`
    /// into the outbox, followed by those errors.
    pub fn stop(mut self, results: impl Iterator<Item = Done>, outbox: &mut Outbox) {
        let (sender, final_turn) = mpsc::channel();
        self.send(Job::Stop(sender));
        // Wait first, so that `results` has all earlier turns of the thread.
        let last = final_turn.recv().map(Done::Gateway);

        for done in results.chain(last) {
            if let Done::Gateway(turn) = done {
                self.take(turn, outbox);
            }
        }
    }

    /// Puts the responses for exchanges that are still open into the outbox. Returns the events for the API.
    pub fn take(&mut self, turn: Turn, outbox: &mut Outbox) -> Vec<Event> {
        for (id, mut part) in turn.responses {
            let Some(exchange) = self.exchanges.get_mut(&id) else { continue };
            exchange.response_started = true;
            if let ResponsePart::Http(response) | ResponsePart::HttpOpen(response) = &mut part {
                let headers = mem::take(&mut exchange.headers);
                **response = with_headers(mem::take(response), headers);
            }

            if matches!(part, ResponsePart::Http(_) | ResponsePart::HttpFinish | ResponsePart::HttpAbort) {
                self.exchanges.remove(&id);
            }
            outbox.push(id, part);
        }
        turn.events
    }
}

fn work(mut gateway: ::gateway::Gateway, queue: &mpsc::Receiver<Job>, to_main: &ResultSender) {
    let mut next_tick = Instant::now();
    loop {
        let wait = match (gateway.has_work(), gateway.has_calls()) {
            (true, _) => Duration::ZERO,
            (false, true) => TICK,
            (false, false) => Duration::MAX,
        };
        match queue.recv_timeout(wait) {
            Ok(Job::Event(event, _charge)) => gateway.event(event),
            Ok(Job::Responses(mut batch, _charge)) => gateway.deliver(&mut batch),
            Ok(Job::Stop(final_turn)) => {
                gateway.stop();
                _ = final_turn.send(gateway.take());
                return;
            }
            Err(mpsc::RecvTimeoutError::Timeout) => {}
            Err(mpsc::RecvTimeoutError::Disconnected) => return,
        }

        let now = Instant::now();
        if now >= next_tick {
            next_tick = now + TICK;
            gateway.tick(now);
        }

        let turn = gateway.take();
        if !turn.is_empty() {
            to_main.send(Done::Gateway(turn));
        }
    }
}
