//! Routes each input (client event, result of a background job, or peer event) to the part of the server that handles it.

use super::{
    Departure, Server,
    driver::Driver,
    routes::{Port, Route, RouteReply, RouteRequest},
};
use crate::{
    io::{JobResult, Output, PeerEvent},
    peer_requests::Completed,
    root_password,
};
use api::Api;
use auto::Rejoin;
use call::{
    CallId, Event, HttpRequest, Origin,
    http::{json, method_not_allowed, redirect},
    peer::{RequestId, Versions},
};
use member::{Fault, InternalRequester, Member, reader::ReadDone};

/// Maximum number of results of background jobs that one iteration of the main loop handles, so that the iteration takes
/// only a millisecond or two.
const RESULTS_PER_TURN_MAX: usize = 256;
/// One iteration of the main loop stops handling the results of background jobs once they have produced this many bytes
/// of responses. This keeps each iteration short.
const RESULT_BYTES_PER_TURN_MAX: usize = 512 << 10;

/// Returns the body of `GET /version`, which clients and peers can request.
pub fn versions(member: &Member) -> Versions {
    let state = member.state();
    Versions {
        server: member.settings().release.to_string(),
        cluster: state.members().version().map_or("not_decided".into(), |version| version.to_string()),
        storage: state.storage_version().map_or("unknown".into(), |version| version.to_string()),
    }
}

impl Server {
    /// Handles one event from a client connection; call it from [`Driver::client_events`]. If the event is a plain HTTP
    /// (not gRPC) request, returns it, and the caller must serve it.
    #[inline]
    pub fn on_client_event(&mut self, event: Event) -> Option<(CallId, Origin, HttpRequest)> {
        // This repeats the body of `with_api`, because a closure would copy the event, which is large.
        let Server { api, member, out, outbox, now, .. } = self;
        api.event(event, &mut api::Context { member, out, outbox, now: *now })
    }

    pub(super) fn take_job_results(&mut self, driver: &mut impl Driver) -> Result<(), Fault> {
        // Apply the byte limit only to the responses that job results add. Otherwise the responses that are already queued could
        // use up the limit in every iteration of the main loop, and the results of WAL writes would keep waiting.
        let bytes_max = self.outbox.bytes() + RESULT_BYTES_PER_TURN_MAX;

        self.has_more_results = false;
        for _ in 0..RESULTS_PER_TURN_MAX {
            let Some(result) = driver.job_result(self) else { return Ok(()) };
            self.on_job_result(result)?;
            if self.outbox.bytes() >= bytes_max {
                break;
            }
        }

        // The loop has stopped at a limit and more results may be waiting, so the main loop must run again without sleeping.
        self.has_more_results = true;
        Ok(())
    }

    fn on_job_result(&mut self, result: JobResult) -> Result<(), Fault> {
        match result {
            JobResult::Logged(all) => {
                for done in all {
                    self.member.log_done(done, &mut self.out);
                }
            }
            JobResult::Committed(read_tx) => self.member.committed(read_tx, &mut self.out),
            JobResult::Installed(state) => {
                self.member.installed(*state, &mut self.out);
                self.with_api(Api::state_replaced);
                self.update_standing();
            }
            JobResult::Defragmented(read_tx) => {
                let outcome = self.member.defragmentation_ended(read_tx);
                self.with_api(|api, cx| api.defragmented(&outcome, cx));
            }

            JobResult::Read(
                done @ (ReadDone::History(_)
                | ReadDone::Compaction(_)
                | ReadDone::Count(_)
                | ReadDone::Gain(_)
                | ReadDone::Rows
                | ReadDone::Log(_)),
            ) => {
                self.member.read_done(done, &mut self.out)?;
            }
            JobResult::Read(ReadDone::HashKv { tag, hash })
                if InternalRequester::from_token(tag).is_some() =>
            {
                self.with_upkeep(|upkeep, cx| upkeep.on_own_hash(tag, hash, cx))
            }
            JobResult::Read(ReadDone::Compared(received)) => self.on_compared(*received),
            JobResult::Read(ReadDone::Scrub(slice)) => self.upkeep.on_slice(slice, self.now),
            JobResult::Read(ReadDone::Usage { tag, walk }) if tag == InternalRequester::Usage.token() => {
                self.with_upkeep(|upkeep, cx| upkeep.on_usage_slice(walk, cx))
            }
            JobResult::Read(ReadDone::Usage { tag, walk }) => {
                self.out.reads.extend(self.api.walks().on_slice(tag, walk, &mut self.member, self.now))
            }
            JobResult::Read(done) => self.with_api(|api, cx| api.read_done(done, cx)),

            JobResult::DiskSpace(measured) => {
                self.upkeep.on_disk_space(measured);
                // Delete old WAL segments at once if the disk may have no room for those that are kept for lagging followers.
                if self.retention().is_pressed(measured.log, measured.database) {
                    self.timers.hasten_purge();
                }
            }

            JobResult::Secret { ticket: root_password::TOKEN, result } => {
                if let Some(setup) = &mut self.root_setup {
                    setup.on_job_result(result);
                }
            }
            JobResult::Secret { ticket, result } => {
                self.with_api(|api, cx| api.secret_done(ticket, result, cx))
            }
            JobResult::HandledByDriver => {}
        }
        Ok(())
    }

    pub(super) fn on_peer_event(&mut self, event: PeerEvent, driver: &mut impl Driver) {
        match event {
            PeerEvent::Messages(_) | PeerEvent::Refused(_) if !self.rights.runs_raft => {}
            PeerEvent::Messages(mut messages) => {
                if !self.rights.trusts_peers {
                    messages.retain(|message| self.upkeep.passes(message, &self.member, self.now));
                }

                for message in &messages {
                    self.autopilot.on_heard(message.sender(), self.now);
                }
                for refused in messages.iter().filter_map(|message| self.member.step(message).err()) {
                    driver.execute(Output::MessageRefused(refused));
                }
            }

            PeerEvent::SnapshotAnnounced { id, message } => {
                driver.execute(Output::Response(id, self.on_announcement(&message)));
            }
            PeerEvent::SnapshotReceived { id, message, checked } => self.on_snapshot(id, message, checked),
            PeerEvent::SnapshotSent { to, delivered } => self.member.snapshot_sent(to, delivered),

            PeerEvent::Unreachable(id) => self.member.report_unreachable(id),
            PeerEvent::Refused(id) => self.member.node_mut().peer_died(id),
            PeerEvent::Connected(id) => {
                self.autopilot.on_connection(id, true, self.now);
                self.api.connected_mut().active(id, self.now)
            }
            PeerEvent::Disconnected(id) => {
                self.member.resume_snapshots(id);
                self.autopilot.on_connection(id, false, self.now);
                self.api.connected_mut().inactive(id)
            }
            PeerEvent::TermTags { id, honored } => self.member.set_honors_tags(id, honored),

            PeerEvent::Removed => {
                self.departure.get_or_insert(Departure { at: self.now, reason: Rejoin::Removed });
            }
            PeerEvent::UnknownCaller { id, urls, is_foreign } => {
                self.upkeep.on_unknown_caller(id, urls, is_foreign, self.now)
            }
            PeerEvent::Addresses(addresses) => self.autopilot.on_addresses(addresses),
            PeerEvent::ClusterSize(size) => self.autopilot.set_size(size),

            PeerEvent::Request { id, request } => self.on_peer_request(id, &request),
            PeerEvent::Response { token, result } => match self.requests.complete(token, result) {
                Some(Completed::Versions(versions)) => self.member.versions_known(versions),
                Some(Completed::Api { token, result }) => {
                    self.with_api(|api, cx| api.peer_response(token, result, cx))
                }
                Some(Completed::Autopilot { token, result }) => self.autopilot.on_response(token, &result),
                Some(Completed::Upkeep { token, result }) => {
                    self.with_upkeep(|upkeep, cx| upkeep.on_response(token, &result, cx));
                    self.update_standing();
                }
                None => {}
            },
        }
    }

    fn on_peer_request(&mut self, id: RequestId, request: &HttpRequest) {
        self.upkeep.observe_request(request);

        let route = Route::find(Port::Peer, &request.path);
        if let Some(refusal) = self.refuse_under_repair(route)
            && request.path != "/version"
        {
            self.outbox.respond(id, refusal);
            return;
        }

        if let Some(route) = route {
            let request =
                RouteRequest { token: id.0, port: Port::Peer, origin: &Origin::default(), http: request };
            if let RouteReply::Now(response) = self.serve_route(route, &request) {
                self.outbox.respond(id, response);
            }
            return;
        }

        let response = match notation::path::clean(&request.path).as_str() {
            path if path != request.path => redirect(request, path),
            "/version" if request.method == "GET" => json(&versions(&self.member)),
            "/version" => method_not_allowed("GET"),
            _ => {
                self.with_api(|api, cx| api.peer_request(id, request, cx));
                return;
            }
        };
        self.outbox.respond(id, response);
    }
}
