//! Keeps the member's [`Standing`] current, and tells the client API when it changes.

use super::Server;
use crate::standing::{Clients, Facts, Standing};

impl Server {
    pub fn standing(&self) -> Standing {
        self.standing
    }

    /// Computes the standing. Call this once per turn, after entries were applied, and after each rare input that can
    /// change it earlier: a tick, a peer's HTTP response, or an installed snapshot.
    #[inline]
    pub(super) fn update_standing(&mut self) {
        let standing = Standing::of(Facts {
            is_suspect: self.upkeep.is_suspended(&self.member),
            is_repairing: self.upkeep.repair().is_some(),
            start_check: self.autopilot.start_check(&self.member),
            is_outvoted: self.upkeep.is_outvoted(),
            is_stale: self.is_stale,
            is_verified: self.upkeep.may_serve(),
            is_published: self.member.is_published(),
            awaits_root: self.awaits_root(),
        });
        if standing != self.standing {
            self.enter(standing);
        }

        // A repair ends only once the member has published its attributes, and then starts it again.
        if let Some(setup) = &self.root_setup {
            let may_refuse = self.rights.has_data && setup.may_refuse(&self.member);
            self.member.withhold_announcements(may_refuse);
        }
    }

    #[cold]
    fn enter(&mut self, standing: Standing) {
        self.standing = standing;
        self.rights = standing.rights();
        self.member.node_mut().postpone_elections(!self.rights.votes);

        let refusal = match self.rights.clients {
            Clients::Waiting => return,
            Clients::Refused(reason) => Some(reason),
            Clients::AfterRoot | Clients::Served => None,
        };
        if refusal == self.api.refusal() {
            return;
        }

        match refusal {
            Some(reason) => log::error!(
                reason:%,
                action = "leave it running, and run `quorate doctor`",
                see = "docs/split-brain.md#if-a-member-refuses-clients";
                "this member refuses clients"
            ),
            None => log::info!("this member no longer refuses clients"),
        }
        self.with_api(|api, cx| api.set_refusal(refusal, cx));
    }
}
