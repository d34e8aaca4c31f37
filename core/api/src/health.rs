//! The standard gRPC health service, and the read probes behind the HTTP health endpoints.
//!
//! As in etcd, the gRPC status does not reflect the state of the cluster. Only the empty service name is known, and its
//! status is normally SERVING. If `serves_while_defragmenting` is off, the status is NOT_SERVING while a client's
//! defragmentation runs.

use crate::{continuation::Continuation, env::Env, holders::Lasting, request::Call, status};
use call::{CallId, Status};
use proto::health::{
    HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse,
    health_check_response::ServingStatus,
};
use std::collections::BTreeMap;

/// The outcome of an HTTP health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    pub call: CallId,
    pub result: Result<(), Status>,
}

#[derive(Debug, Default)]
pub struct Health {
    is_unavailable: bool,
    /// The open streams, and whether each names the known service.
    watchers: BTreeMap<CallId, (bool, Lasting)>,
    finished_probes: Vec<Probe>,
}

impl Health {
    pub fn check(&self, mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
        let request: HealthCheckRequest = call.decode()?;
        if !request.service.is_empty() {
            return Err(status::new(status::NOT_FOUND, "unknown service"));
        }
        env.reply(call.id, &self.response());
        Ok(())
    }

    pub fn list(&self, mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
        let _: HealthListRequest = call.decode()?;
        let mut list = HealthListResponse::default();
        list.statuses.insert(String::new(), self.response());
        env.reply(call.id, &list);
        Ok(())
    }

    /// Sends the current status and keeps the stream open for changes.
    pub fn watch(&mut self, mut call: Call, lasting: Lasting, env: &mut Env<'_>) -> Result<(), Status> {
        let request: HealthCheckRequest = call.decode_for_stream()?;
        self.watchers.insert(call.id, (request.service.is_empty(), lasting));
        let response = if request.service.is_empty() {
            self.response()
        } else {
            HealthCheckResponse { status: ServingStatus::ServiceUnknown as i32 }
        };
        env.outbox.send_message(call.id, &response);
        Ok(())
    }

    pub fn cancel(&mut self, id: CallId) {
        self.watchers.remove(&id);
    }

    pub fn set_defragmenting(&mut self, is_defragmenting: bool, env: &mut Env<'_>) {
        if !env.config.serves_while_defragmenting {
            self.is_unavailable = is_defragmenting;
            for (id, _) in self.watchers.iter().filter(|(_, (is_known, _))| *is_known) {
                env.outbox.send_message(*id, &self.response());
            }
        }
    }

    pub fn probe(&mut self, call: CallId, serializable: bool, env: &mut Env<'_>) {
        match serializable {
            true => self.finish_probe(call, Ok(())),
            false => env.wait_for_read_index(call, Continuation::Probe, env.server_deadline()),
        }
    }

    pub fn finish_probe(&mut self, call: CallId, result: Result<(), Status>) {
        self.finished_probes.push(Probe { call, result });
    }

    pub fn take_probes(&mut self) -> Vec<Probe> {
        std::mem::take(&mut self.finished_probes)
    }

    fn response(&self) -> HealthCheckResponse {
        let status = if self.is_unavailable { ServingStatus::NotServing } else { ServingStatus::Serving };
        HealthCheckResponse { status: status as i32 }
    }
}
