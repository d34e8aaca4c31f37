//! HTTP requests between members. They use the same links as raft messages, and can be lost in either direction.

use super::{Event, World};
use crate::{
    process::Due,
    rpc,
    schedule::{MS, Micros},
};
use call::{
    HttpResponse,
    peer::{ReceivedResponse, Request, RequestError, RequestId},
};
use server::PeerEvent;

/// The origin of a request in flight.
#[derive(Debug)]
pub(super) struct PeerRequest {
    from: usize,
    incarnation: u64,
    token: u64,
}

impl World {
    pub(super) fn send_peer_request(&mut self, from: usize, request: Request) {
        self.peer_requests_made += 1;
        self.report.hash_requests += u64::from(request.path == "/members/hashkv");
        let id = RequestId(self.peer_requests_made);
        self.trace.step(self.now, &[15, from as u64, id.0], || {
            format!("m{from} asks {:?} for {}: {}", request.urls, request.path, id.0)
        });
        self.peer_requests.insert(
            id,
            PeerRequest { from, incarnation: self.machines[from].incarnation, token: request.token },
        );
        let timeout = self.now + request.timeout.as_micros() as Micros;
        self.schedule.at(timeout, Event::PeerResponse { id, result: Err(RequestError::TimedOut) });
        let to = self.machines.iter().position(|machine| request.urls.contains(&machine.peer_url));
        let arrives = to.and_then(|to| {
            let arrivals = self.network.send((from, to), self.now, false, &mut self.draw);
            arrivals.first().map(|at| (to, *at))
        });
        match arrives {
            Some((to, at)) => self.schedule.at(at, Event::PeerRequest { to, id, request: Box::new(request) }),
            None if self.draw.percent(50) => self.fail_peer_request(id),
            None => {}
        }
    }

    fn fail_peer_request(&mut self, id: RequestId) {
        let at = self.now + self.draw.between(1, 200) * MS;
        let result = Err(RequestError::Failed("connection reset by peer".to_owned()));
        self.schedule.at(at, Event::PeerResponse { id, result });
    }

    pub(super) fn deliver_peer_request(&mut self, to: usize, id: RequestId, request: Request) {
        if self.machines[to].process.is_none() {
            return self.fail_peer_request(id);
        }
        let request = rpc::received_request(request);
        self.peer_event(to, PeerEvent::Request { id, request });
    }

    /// Sends the response of the member on machine `slot` back to the member that made request `id`.
    pub(super) fn respond(&mut self, slot: usize, id: RequestId, response: HttpResponse) {
        let Some(send_peer_request) = self.peer_requests.get(&id) else { return };
        let arrivals = self.network.send((slot, send_peer_request.from), self.now, false, &mut self.draw);
        let Some(at) = arrivals.first() else { return };
        let answer = rpc::received_response(response);
        self.schedule.at(*at, Event::PeerResponse { id, result: Ok(answer) });
    }

    /// Completes a request with its first result. Later results, such as the timeout, are ignored.
    pub(super) fn end_peer_request(&mut self, id: RequestId, result: Result<ReceivedResponse, RequestError>) {
        let Some(PeerRequest { from, incarnation, token }) = self.peer_requests.remove(&id) else { return };
        self.trace.step(self.now, &[16, from as u64, id.0], || format!("m{from} {} -> {result:?}", id.0));
        self.schedule.at(
            self.now,
            Event::Due { slot: from, incarnation, due: Due::Peer(PeerEvent::Response { token, result }) },
        );
    }
}
