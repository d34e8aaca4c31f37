//! The thread of the JSON gateway, and what the loop knows of it: which HTTP exchanges it has.
//!
//! The loop never sees JSON: it hands requests over and gets events of calls and words for clients back, once a turn.
//! All that waits for the thread, or comes from it, is charged to the account of what waits for clients.

use super::stages::{Done, Signal};
use crate::{
    config::Http,
    web::{
        self,
        http::{Headers, Passed, Port, for_gateway},
    },
};
use ::gateway::{Limits, Turn};
use ::rpc::Server;
use call::{
    Batch, Budget, CallId, Charge, Event, Origin, Outbox, Word,
    http::{text_error, with_headers},
};
use rustc_hash::FxHashMap;
use std::{io, mem, sync::mpsc, thread};

/// What the thread is told, each with the memory that it takes.
enum Job {
    Event(Event, Charge),
    Answers(Batch, Charge),
    /// Ends all calls; the last words go to this channel.
    Stop(mpsc::Sender<Turn>),
}

/// An exchange that the thread has.
#[derive(Debug)]
struct Exchange {
    /// Of the client port, for the answer.
    headers: Headers,
    answered: bool,
}

/// What the server allows its clients.
pub fn limits(of_server: &::rpc::Limits) -> Limits {
    Limits {
        message_bytes_max: of_server.message_bytes_max,
        calls_max: of_server.streams_max as usize,
        timed: of_server.timed,
        budget: of_server.budget.clone(),
    }
}

#[derive(Debug)]
pub struct Gateway {
    /// Its number among the fronts.
    front: usize,
    jobs: mpsc::Sender<Job>,
    budget: Budget,
    exchanges: FxHashMap<CallId, Exchange>,
}

impl Gateway {
    pub fn start(server: &mut Server, limits: Limits, signal: &Signal) -> io::Result<Gateway> {
        let (jobs, queue) = mpsc::channel();
        let budget = limits.budget.clone();
        let (front, counts) = server.add_front();
        let gateway = ::gateway::Gateway::new((front, counts), &api::table(), limits);
        let signal = signal.clone();
        thread::Builder::new()
            .name("gateway".into())
            .stack_size(state::STACK_BYTES)
            .spawn(move || work(gateway, &queue, &signal))?;
        Ok(Gateway { front, jobs, budget, exchanges: FxHashMap::default() })
    }

    /// Takes what is the gateway's; other events are given back. `names_count`: users may be known by certificates.
    pub fn event(
        &mut self,
        event: Event,
        rules: &Http,
        names_count: bool,
        outbox: &mut Outbox,
    ) -> Option<Event> {
        match event {
            Event::Http { id, origin, mut request, open } if web::port(origin.door) == Port::Client => {
                match for_gateway(&origin, &mut request, rules, names_count) {
                    Passed::Elsewhere => return Some(Event::Http { id, origin, request, open }),
                    Passed::Answered(response) => outbox.http(id, response),
                    Passed::On(headers) => {
                        self.exchanges.insert(id, Exchange { headers, answered: false });
                        let bytes = request.body.len();
                        self.submit(
                            id,
                            Event::Http { id, origin: Origin::default(), request, open },
                            bytes,
                            outbox,
                        );
                    }
                }
            }
            Event::HttpBody { id, bytes, end } => {
                let length = bytes.len();
                self.submit(id, Event::HttpBody { id, bytes, end }, length, outbox);
            }
            Event::Taken { id, .. } if self.exchanges.contains_key(&id) => self.submit(id, event, 0, outbox),
            Event::Gone { id } if self.exchanges.contains_key(&id) => self.give_up(id),
            event => return Some(event),
        }
        None
    }

    /// Who sends more than there is memory for is cut off.
    fn submit(&mut self, id: CallId, event: Event, bytes: usize, outbox: &mut Outbox) {
        let Some(exchange) = self.exchanges.get(&id) else { return };
        if let Some(charge) = self.budget.try_charge(bytes) {
            return self.send(Job::Event(event, charge));
        }
        let word = match exchange.answered {
            false => Word::Http(Box::new(text_error(503, "too much waits for clients"))),
            true => Word::HttpFinish,
        };
        outbox.word(id, word);
        self.give_up(id);
    }

    fn give_up(&mut self, id: CallId) {
        self.exchanges.remove(&id);
        self.send(Job::Event(Event::Gone { id }, self.budget.charge(0)));
    }

    fn send(&self, job: Job) {
        // The thread ends only with the server.
        let _ = self.jobs.send(job);
    }

    /// Hands over what the API has said about the gateway's calls.
    pub fn deliver(&self, outbox: &mut Outbox) {
        let batch = &mut outbox.batches_mut()[self.front];
        if !batch.is_empty() {
            let charge = self.budget.charge(batch.bytes());
            self.send(Job::Answers(mem::take(batch), charge));
        }
    }

    /// Ends the open calls with an error, after the answers that are still among the `results`.
    pub fn stop(mut self, results: impl Iterator<Item = Done>, outbox: &mut Outbox) {
        let (sender, last_words) = mpsc::channel();
        self.send(Job::Stop(sender));
        let last = last_words.recv().map(Done::Gateway);
        for done in results.chain(last) {
            if let Done::Gateway(turn) = done {
                self.take(turn, outbox);
            }
        }
    }

    /// Passes words on to clients that are still there; gives the events for the API.
    pub fn take(&mut self, turn: Turn, outbox: &mut Outbox) -> Vec<Event> {
        for (id, mut word) in turn.words {
            let Some(exchange) = self.exchanges.get_mut(&id) else { continue };
            exchange.answered = true;
            if let Word::Http(response) | Word::HttpOpen(response) = &mut word {
                let headers = mem::take(&mut exchange.headers);
                **response = with_headers(mem::take(response), headers);
            }
            if matches!(word, Word::Http(_) | Word::HttpFinish) {
                self.exchanges.remove(&id);
            }
            outbox.word(id, word);
        }
        turn.events
    }
}

fn work(mut gateway: ::gateway::Gateway, queue: &mpsc::Receiver<Job>, signal: &Signal) {
    while let Ok(job) = queue.recv() {
        match job {
            Job::Event(event, _held) => gateway.event(event),
            Job::Stop(last_words) => {
                gateway.stop();
                return drop(last_words.send(gateway.take()));
            }
            Job::Answers(mut batch, _held) => gateway.answer(&mut batch),
        }
        let turn = gateway.take();
        if !turn.is_empty() {
            signal.send(Done::Gateway(turn));
        }
    }
}
