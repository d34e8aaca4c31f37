//! HTTP requests between members. They use the same links as raft messages, and can be lost in either direction.

use super::{Environment, Scheduled};
use crate::{process::Due, rpc, schedule::Micros};
use call::{
    HttpResponse,
    peer::{ReceivedResponse, Request, RequestError, RequestId},
};
use server::PeerEvent;

/// The origin of a request in flight.
#[derive(Debug)]
pub(super) struct InFlight {
    slot: usize,
    incarnation: u64,
    token: u64,
}

impl<E> Environment<E> {
    /// Registers a request of the program on `slot`, and schedules its timeout. The caller routes it.
    pub fn open_request(&mut self, slot: usize, request: &Request) -> RequestId {
        self.requests_made += 1;
        let id = RequestId(self.requests_made);
        let incarnation = self.machines[slot].incarnation;
        self.record(&[15, slot as u64, id.0], || format!("m{slot} asks {}: {request:?}", id.0));
        self.requests.insert(id, InFlight { slot, incarnation, token: request.token });
        let deadline = self.now + request.timeout.as_micros() as Micros;
        self.schedule.at(deadline, Scheduled::Response(id, Err(RequestError::TimedOut)));
        id
    }

    /// The time at which a request or response arrives, unless it is lost.
    pub fn arrival(&mut self, from: usize, to: usize) -> Option<Micros> {
        if from == to && self.network.has_loopback {
            Some(self.now + 50)
        } else {
            self.network.send((from, to), self.now, false, &mut self.draw).pop()
        }
    }

    pub fn fail_request(&mut self, id: RequestId, delay: Micros, error: &str) {
        self.schedule.at(self.now + delay, Scheduled::Response(id, Err(RequestError::Failed(error.into()))));
    }

    /// Sends the response of the program on `slot` back to the one that made request `id`.
    pub fn respond(&mut self, slot: usize, id: RequestId, response: HttpResponse) {
        let to = self.requests.get(&id).map(|request| request.slot);
        if let Some(at) = to.and_then(|to| self.arrival(slot, to)) {
            self.schedule.at(at, Scheduled::Response(id, Ok(rpc::received_response(response))));
        }
    }

    /// Completes a request with its first result. Later results, such as the timeout, are ignored.
    pub(super) fn end_request(&mut self, id: RequestId, result: Result<ReceivedResponse, RequestError>) {
        let Some(InFlight { slot, incarnation, token }) = self.requests.remove(&id) else { return };
        self.record(&[16, slot as u64, id.0], || format!("m{slot} {} -> {result:?}", id.0));
        let due = Due::Peer(PeerEvent::Response { token, result });
        self.schedule.at(self.now, Scheduled::Due { slot, incarnation, due });
    }
}
