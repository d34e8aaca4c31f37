//! HTTP requests between members. They use the same links as raft messages, and can be lost in either direction.

use super::{Environment, Scheduled};
use crate::{
    process::Due,
    rpc,
    schedule::{MS, Micros, SECOND},
};
use call::{
    HttpResponse,
    peer::{ReceivedResponse, Request, RequestError, RequestId},
};
use server::PeerEvent;
use units::MemberId;

/// The origin of a request in flight.
#[derive(Debug)]
pub(super) struct InFlight {
    slot: usize,
    incarnation: u64,
    purpose: Purpose,
}

#[derive(Debug)]
enum Purpose {
    Request { token: u64 },
    Snapshot { to: MemberId },
}

/// How long the sender of a snapshot waits for the response of a receiver that may have stopped.
const SNAPSHOT_TIMEOUT: Micros = 5 * SECOND;

impl<E> Environment<E> {
    /// Registers a request of the program on `slot`, and schedules its timeout. The caller routes it.
    pub fn open_request(&mut self, slot: usize, request: &Request) -> RequestId {
        let timeout = request.timeout.as_micros() as Micros;
        let id = self.open(slot, Purpose::Request { token: request.token }, timeout);
        self.record(&[15, slot as u64, id.0], || format!("m{slot} asks {}: {request:?}", id.0));
        id
    }

    /// Registers a snapshot that has arrived. As in production, its sender learns the outcome from the response.
    pub fn open_snapshot(&mut self, slot: usize, to: MemberId) -> RequestId {
        self.open(slot, Purpose::Snapshot { to }, SNAPSHOT_TIMEOUT)
    }

    fn open(&mut self, slot: usize, purpose: Purpose, timeout: Micros) -> RequestId {
        self.requests_made += 1;
        let id = RequestId(self.requests_made);
        let incarnation = self.machines[slot].incarnation;
        self.requests.insert(id, InFlight { slot, incarnation, purpose });
        self.schedule.at(self.now + timeout, Scheduled::Response(id, Err(RequestError::TimedOut)));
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
        let arrival = match self.requests.get(&id) {
            Some(&InFlight { slot: to, purpose: Purpose::Request { .. }, .. }) => self.arrival(slot, to),
            Some(InFlight { purpose: Purpose::Snapshot { .. }, .. }) => Some(self.now + MS),
            None => None,
        };
        if let Some(at) = arrival {
            self.schedule.at(at, Scheduled::Response(id, Ok(rpc::received_response(response))));
        }
    }

    /// Completes a request with its first result. Later results, such as the timeout, are ignored.
    pub(super) fn end_request(&mut self, id: RequestId, result: Result<ReceivedResponse, RequestError>) {
        let Some(InFlight { slot, incarnation, purpose }) = self.requests.remove(&id) else { return };
        self.record(&[16, slot as u64, id.0], || format!("m{slot} {} -> {result:?}", id.0));
        let due = Due::Peer(match purpose {
            Purpose::Request { token } => PeerEvent::Response { token, result },
            Purpose::Snapshot { to } => {
                PeerEvent::SnapshotSent { to, delivered: result.is_ok_and(|response| response.status == 204) }
            }
        });
        self.schedule.at(self.now, Scheduled::Due { slot, incarnation, due });
    }
}
