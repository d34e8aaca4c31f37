//! Classifies the failure of a call, and reports a broken connection to the balancer.

use std::error::Error as _;
use std::sync::Arc;

use tonic::{Code, Status};

use crate::balancer::{Balancer, Picked};
use crate::call::CallOptions;
use crate::error::Error;

/// One attempt of a call on one connection.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) balancer: Arc<Balancer>,
    pub(crate) picked: Picked,
    pub(crate) call: CallOptions,
}

impl Attempt {
    /// Converts a status to an error. A status that has an underlying error (`source`) comes from the transport, not
    /// from the server, and is reported to the balancer as a lost connection.
    pub(crate) fn error(&self, status: &Status) -> Error {
        let ended = matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled);
        if ended && self.call.deadline_reached() {
            return Error::DeadlineExceeded;
        }

        if status.source().is_some() {
            self.balancer.report_broken(&self.picked, status);
            return Error::connection_lost();
        }
        Error::from_status(status)
    }
}
