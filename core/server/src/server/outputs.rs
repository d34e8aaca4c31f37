//! Passes the jobs, messages and events that the member and the client API have queued to the driver, which does the I/O.

use super::{
    Departure, Server,
    driver::{Driver, dispatch_raft},
};
use crate::io::Output;
use auto::Rejoin;
use member::Notice;
use std::{collections::BTreeMap, mem::take};

/// Milliseconds for which a member keeps running after it has applied its own removal, so that its last messages reach
/// its peers.
const EXIT_AFTER_REMOVAL_MS: u64 = 1000;

impl Server {
    pub(super) fn dispatch(&mut self, driver: &mut impl Driver) {
        dispatch_raft(&mut self.out, driver);
        for batch in self.out.commit.drain(..) {
            driver.execute(Output::Commit(batch));
        }
        for job in self.out.reads.drain(..) {
            driver.execute(Output::Read(job));
        }
        for job in self.api.take_secrets() {
            driver.execute(Output::Secret(job));
        }

        if let Some(member::DefragJob { is_for_client: requested, bytes_max }) = self.out.defragment.take() {
            driver.execute(Output::Defragment {
                requested,
                bytes_max,
                read_tx: self.member.state().read_tx().clone(),
            });
        }

        for job in self.out.snapshots.drain(..) {
            driver.execute(Output::Snapshot(job));
        }
        for job in self.out.installs.drain(..) {
            driver.execute(Output::Install(job));
        }

        self.dispatch_notices(driver);
        self.dispatch_peer_http(driver);
    }

    /// Reports the member's state changes to the driver, and tells the driver to accept clients once the member may serve.
    fn dispatch_notices(&mut self, driver: &mut impl Driver) {
        for notice in self.out.notices.drain(..) {
            if matches!(notice, Notice::MembersChanged(_) | Notice::SnapshotInstalled { .. })
                && self.member.state().members().is_removed(self.member.settings().member_id)
            {
                let at = self.now + EXIT_AFTER_REMOVAL_MS;
                self.departure.get_or_insert(Departure { at, reason: Rejoin::Removed });
            }
            driver.notify(notice, &self.member);
        }

        if !self.is_serving
            && self.rights.clients.opens_port()
            && self.root_setup.as_ref().is_none_or(|setup| setup.is_settled(&self.member))
        {
            self.is_serving = true;
            self.update_standing();
            driver.execute(Output::AcceptClients);
        }
    }

    fn dispatch_peer_http(&mut self, driver: &mut impl Driver) {
        // Ask the peers for their versions if the member needs them. Without peers no response would ever arrive, so
        // report an empty result at once.
        if take(&mut self.out.ask_versions) && !self.requests.survey_versions(&self.member) {
            self.member.versions_known(BTreeMap::new());
        }

        if let Some((requests, responses, events)) = self.autopilot.take_outputs() {
            for request in requests {
                self.requests.queue_for_autopilot(request);
            }
            self.outbox.responses.extend(responses);
            for event in events {
                driver.execute(Output::Auto(event));
            }
        }

        let upkeep = self.upkeep.outputs();
        if !upkeep.is_empty() {
            for request in upkeep.requests.drain(..) {
                self.requests.queue_for_upkeep(request);
            }
            self.outbox.responses.append(&mut upkeep.responses);
            for event in upkeep.events.drain(..) {
                driver.execute(Output::Upkeep(event));
            }
        }

        for (id, response) in self.outbox.responses.drain(..) {
            driver.execute(Output::Response(id, response));
        }

        for request in self.outbox.requests.drain(..) {
            self.requests.queue_for_api(request);
        }
        for request in self.requests.take_unsent() {
            driver.execute(Output::Request(request));
        }
    }
}
