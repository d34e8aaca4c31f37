//! HTTP requests on the peer port. They reach whichever program has the address, whatever its cluster.

use super::{AutoWorld, Event, Input};
use crate::{
    rpc,
    schedule::{MS, Micros},
};
use call::{
    HttpResponse,
    peer::{ReceivedResponse, Request, RequestError, RequestId},
};

pub(super) type Response = Result<ReceivedResponse, RequestError>;

/// The origin of a request in flight.
#[derive(Debug)]
pub(super) struct InFlight {
    slot: usize,
    incarnation: u64,
    token: u64,
}

impl AutoWorld {
    pub(super) fn send_request(&mut self, slot: usize, request: Request) {
        self.requests_made += 1;
        let id = RequestId(self.requests_made);
        self.trace.step(self.now, &[15, slot as u64, id.0], || format!("h{slot} asks {}: {request:?}", id.0));
        self.requests
            .insert(id, InFlight { slot, incarnation: self.hosts[slot].incarnation, token: request.token });
        let deadline = self.now + request.timeout.as_micros() as Micros;
        self.schedule.at(deadline, Event::Response(id, Err(RequestError::TimedOut)));
        match self.reached(slot, &request.urls[0]).filter(|to| !self.hosts[*to].is_down()) {
            Some(to) => {
                if let Some(at) = self.arrival(slot, to) {
                    self.input_at(at, to, Input::Request(id, Box::new(request)));
                }
            }
            None if request.urls[0].starts_with("unix:") || self.draw.percent(50) => self.after(
                MS,
                20 * MS,
                Event::Response(id, Err(RequestError::Failed("connection refused".into()))),
            ),
            None => {}
        }
    }

    fn arrival(&mut self, from: usize, to: usize) -> Option<Micros> {
        if from == to {
            Some(self.now + 50)
        } else {
            self.network.send((from, to), self.now, false, &mut self.draw).pop()
        }
    }

    pub(super) fn respond(&mut self, slot: usize, id: RequestId, response: HttpResponse) {
        if let Some(at) =
            self.requests.get(&id).map(|request| request.slot).and_then(|to| self.arrival(slot, to))
        {
            self.schedule.at(at, Event::Response(id, Ok(rpc::received_response(response))));
        }
    }

    /// Completes a request with its first result. Later results, such as the timeout, are ignored.
    pub(super) fn end_request(&mut self, id: RequestId, response: Response) {
        let Some(InFlight { slot, incarnation, token }) = self.requests.remove(&id) else { return };
        self.trace.step(self.now, &[16, slot as u64, id.0], || format!("h{slot} {} -> {response:?}", id.0));
        self.schedule
            .at(self.now, Event::Input { slot, incarnation, input: Input::Response(token, response) });
    }
}
