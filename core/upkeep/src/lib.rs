//! Policies that watch a running member and act on what they see. Each policy is a type in a module of its own, and
//! [`Upkeep`] passes the server's inputs to them.
//!
//! A policy that finds damage returns a [`Fault`] whose cause says so. The driver then starts the repair.

mod context;

pub use context::{Context, Outputs, Response};

use call::{HttpRequest, peer::RequestId};
use member::Fault;

/// The settings of all policies.
#[derive(Clone, Debug, Default)]
pub struct Config {}

/// Work and news for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {}

#[derive(Debug)]
pub struct Upkeep {
    out: Outputs,
}

impl Upkeep {
    pub fn new(_config: Config) -> Upkeep {
        Upkeep { out: Outputs::default() }
    }

    /// Call this once per heartbeat interval.
    pub fn tick(&mut self, _cx: &mut Context<'_>) -> Result<(), Fault> {
        Ok(())
    }

    /// False while the member's data may be wrong. The member then accepts no clients.
    pub fn may_serve(&self) -> bool {
        true
    }

    /// Handles a request on the peer port, or returns false if no policy serves its path.
    pub fn on_request(&mut self, _id: RequestId, _request: &HttpRequest, _cx: &mut Context<'_>) -> bool {
        false
    }

    pub fn on_response(&mut self, _token: u64, _response: &Response, _cx: &mut Context<'_>) {}

    /// The requests, responses and events that the server has yet to hand over.
    #[inline]
    pub fn outputs(&mut self) -> &mut Outputs {
        &mut self.out
    }
}
