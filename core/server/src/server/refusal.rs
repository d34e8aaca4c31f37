//! Decides when the member refuses clients, because its data is wrong or will stay stale until an operator acts.
//!
//! Such a member does not exit. The operator needs its data, and a supervisor would only start it again.

use super::Server;
use messages::refusal::ClientRefusal;

impl Server {
    pub(super) fn update_refusal(&mut self) {
        let refusal = self.reason_to_refuse();
        if refusal == self.api.refusal() {
            return;
        }

        match refusal {
            Some(reason) => log::error!(reason:%, see = "docs/errors.md"; "this member refuses clients"),
            None => log::info!("this member no longer refuses clients"),
        }
        self.with_api(|api, cx| api.set_refusal(refusal, cx));
    }

    fn reason_to_refuse(&self) -> Option<ClientRefusal> {
        if self.upkeep.is_outvoted() {
            return Some(ClientRefusal::Outvoted);
        }

        // Remember that another cluster was restored from this cluster's data, even if that cluster becomes unreachable:
        // the local data is still stale.
        let has_successor =
            self.api.refusal() == Some(ClientRefusal::Superseded) || self.autopilot.knows_successor();
        let is_superseded = has_successor && !self.autopilot.has_live_leader(&self.member);
        is_superseded.then_some(ClientRefusal::Superseded)
    }
}
