//! What members ask each other over HTTP, beside raft: it travels as their messages do, and may be lost both ways.

use super::{Event, World};
use crate::{
    process::Due,
    schedule::{MS, Micros},
};
use call::{
    HttpRequest, HttpResponse,
    peer::{Answer, Request, RequestError, RequestId},
};
use server::PeerEvent;

/// Who asked.
#[derive(Debug)]
pub(super) struct Ask {
    from: usize,
    life: u64,
    token: u64,
}

impl World {
    pub(super) fn ask(&mut self, from: usize, request: Request) {
        self.asks_made += 1;
        self.report.hash_requests += u64::from(request.path == "/members/hashkv");
        let id = RequestId(self.asks_made);
        self.trace.step(self.now, &[15, from as u64, id.0], || {
            format!("m{from} asks {:?} for {}: {}", request.urls, request.path, id.0)
        });
        self.asks.insert(id, Ask { from, life: self.machines[from].life, token: request.token });
        let timeout = self.now + request.timeout.as_micros() as Micros;
        self.schedule.at(timeout, Event::Answered { id, result: Err(RequestError::TimedOut) });
        let to = self.machines.iter().position(|machine| request.urls.contains(&machine.peer_url));
        let arrives = to.and_then(|to| {
            let arrivals = self.network.send((from, to), self.now, false, &mut self.draw);
            arrivals.first().map(|at| (to, *at))
        });
        match arrives {
            Some((to, at)) => self.schedule.at(at, Event::Asked { to, id, request: Box::new(request) }),
            None if self.draw.percent(50) => self.ask_failed(id),
            None => {}
        }
    }

    fn ask_failed(&mut self, id: RequestId) {
        let at = self.now + self.draw.between(1, 200) * MS;
        let result = Err(RequestError::Failed("connection reset by peer".to_owned()));
        self.schedule.at(at, Event::Answered { id, result });
    }

    /// The request has arrived.
    pub(super) fn asked(&mut self, to: usize, id: RequestId, request: Request) {
        if self.machines[to].process.is_none() {
            return self.ask_failed(id);
        }
        let headers = request.headers.into_iter();
        let request = HttpRequest {
            method: request.method.to_owned(),
            path: request.path,
            query: String::new(),
            headers: headers.map(|(name, value)| (name.to_owned(), value.into())).collect(),
            body: request.body,
        };
        self.peer_event(to, PeerEvent::Request { id, request });
    }

    /// The member on `slot` responds.
    pub(super) fn respond(&mut self, slot: usize, id: RequestId, response: HttpResponse) {
        let Some(ask) = self.asks.get(&id) else { return };
        let arrivals = self.network.send((slot, ask.from), self.now, false, &mut self.draw);
        let Some(at) = arrivals.first() else { return };
        let headers = response.headers.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        let answer = Answer { status: response.status, headers, body: response.body };
        self.schedule.at(*at, Event::Answered { id, result: Ok(answer) });
    }

    /// The first thing that comes of a request is its end.
    pub(super) fn ask_ended(&mut self, id: RequestId, result: Result<Answer, RequestError>) {
        let Some(Ask { from, life, token }) = self.asks.remove(&id) else { return };
        self.trace.step(self.now, &[16, from as u64, id.0], || format!("m{from} {} -> {result:?}", id.0));
        self.schedule.at(
            self.now,
            Event::Due { slot: from, life, due: Due::Peer(PeerEvent::Response { token, result }) },
        );
    }
}
