//! An operator's permission for one bootstrap, on a host with `--quorate-founding=false`.
//!
//! A permission is never stored, and names the hosts by their nonces. A member has deleted its nonce, so a permission that a
//! spare still holds cannot bootstrap a second cluster. It lifts only that setting, and no other rule of the bootstrap.

use super::{Newcomer, reason::Wait};
use crate::protocol::Host;
use call::{
    HttpRequest, HttpResponse,
    http::{json, method_not_allowed, text_error},
};
use messages::bootstrap::EmptyHost;
use notation::path::query_values;
use std::collections::BTreeSet;
use units::Time;

/// A permission ends after this many election timeouts, so that no bootstrap begins unattended after a failed attempt.
const PERMISSION_TIMEOUTS: u64 = 30;

#[derive(Debug)]
pub(super) struct Permission {
    nonces: BTreeSet<u64>,
    until: Time,
}

impl Newcomer {
    pub(super) fn on_bootstrap_request(&mut self, request: &HttpRequest) -> HttpResponse {
        if !self.auto.verifies_peers {
            return text_error(
                403,
                "its peer port verifies no certificates; give every host --quorate-secret-file",
            );
        }
        if self.ticket.joins_only {
            let reason =
                if self.target == 0 { &self.cluster_gone().to_string() } else { &self.waiting.reason };
            return text_error(409, reason);
        }

        let permission_ms = PERMISSION_TIMEOUTS * self.auto.election_ms;
        match request.method.as_str() {
            "GET" => {}
            "POST" => {
                let nonces = query_values(&request.query, "host").iter().map(|id| id.parse()).collect();
                let Ok(nonces) = nonces else {
                    return text_error(400, "invalid request: a host's ID is no number");
                };
                self.permission = Some(Permission { nonces, until: self.now + permission_ms });
                self.next_round_at = self.now;
            }
            _ => return method_not_allowed("GET, POST"),
        }

        let listed = self.lookup.latest.iter().flatten().flatten().cloned().collect();
        json(&EmptyHost { id: self.host().nonce, listed, reason: self.waiting.reason.clone(), permission_ms })
    }

    /// Fails unless this host may bootstrap a cluster now: with exactly `hosts` if they are known, or else with any.
    pub(super) fn check_may_found(&self, hosts: Option<&[Host]>) -> Result<(), Wait> {
        let covers = |permission: &Permission| {
            self.now < permission.until
                && hosts
                    .is_none_or(|hosts| permission.nonces == hosts.iter().map(|host| host.nonce).collect())
        };
        if self.may_found || self.permission.as_ref().is_some_and(covers) {
            return Ok(());
        }
        Err(Wait::FoundingForbidden { data_dir: self.dir.layout.data_dir().to_owned() })
    }
}
