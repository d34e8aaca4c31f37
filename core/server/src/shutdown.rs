//! A graceful shutdown in three steps: in-flight requests finish, a leader transfers its leadership, and the WAL catches
//! up with the applied entries (a member may apply committed entries before its own WAL has them). Each step may take up
//! to one request timeout.

use api::connected::Connected;
use member::{Member, raft::Reluctance};
use notation::{GoDuration, hex};
use std::time::Duration;
use units::{MemberId, Time};

#[derive(Debug)]
pub struct Shutdown {
    /// When the current step of the shutdown started: the wait for in-flight requests, or the leadership transfer.
    since: Time,
    /// When the whole shutdown started.
    began_at: Time,
    transferee: Option<MemberId>,
    /// When the final step of the shutdown started, which waits until the WAL has all applied entries. `None` before that.
    logging_since: Option<Time>,
}

impl Shutdown {
    pub fn begin(now: Time) -> Shutdown {
        Shutdown { since: now, began_at: now, transferee: None, logging_since: None }
    }

    /// Advances the shutdown, and returns true when it is complete. `drained` is true if no request is in flight.
    pub fn advance(&mut self, drained: bool, member: &mut Member, peers: &Connected, now: Time) -> bool {
        if self.logging_since.is_none() && !self.hand_over(drained, member, peers, now) {
            return false;
        }

        // The applied changes can be committed to the database only once their entries are in the local WAL. So stop
        // applying entries that the WAL does not have yet.
        member.node_mut().stop_applying_early();
        let since = *self.logging_since.get_or_insert(now);
        member.is_logged() || now - since >= member.settings().request_timeout_ms
    }

    /// Waits for in-flight requests, then transfers the leadership. Returns true once both steps have finished or timed out.
    fn hand_over(&mut self, drained: bool, member: &mut Member, peers: &Connected, now: Time) -> bool {
        // Wait for in-flight requests even after the leadership transfer has begun, because peers can still forward new ones.
        if !drained && now - self.began_at < member.settings().request_timeout_ms {
            return false;
        }

        let elapsed_ms = now - self.since;
        let Some(transferee) = self.transferee else {
            self.since = now;
            self.transferee = start_transfer(member, peers);
            return self.transferee.is_none();
        };

        let local = hex(member.settings().member_id);
        if member.consensus().status().leader == transferee {
            log::info!(
                "local-member-id":% = local, "old-leader-member-id":% = local,
                "new-leader-member-id":% = hex(transferee), took:% = GoDuration::from(Duration::from_millis(elapsed_ms));
                "leadership transfer finished"
            );
            return true;
        }

        let timed_out = elapsed_ms >= member.settings().request_timeout_ms;
        if timed_out {
            log::warn!(
                "local-member-id":% = local, error = "etcdserver: request timed out, leader transfer took too long";
                "leadership transfer failed"
            );
        }
        timed_out
    }
}

/// Starts to transfer leadership to the voter that has been connected longest, and returns that voter. A voter that is
/// configured to avoid leading is chosen only if needed, and one with a problem with its disk or data is the last choice.
fn start_transfer(member: &mut Member, peers: &Connected) -> Option<MemberId> {
    let id = member.settings().member_id;
    let local = hex(id);
    if !member.consensus().is_leader() {
        log::info!(
            "local-member-id":% = local, "current-leader-member-id":% = hex(member.consensus().status().leader);
            "skipped leadership transfer; local server is not leader"
        );
        return None;
    }

    let voters: Vec<MemberId> =
        member.state().members().voters().map(|m| m.id).filter(|m| *m != id).collect();
    if voters.is_empty() {
        log::info!(
            "local-member-id":% = local, "current-leader-member-id":% = local;
            "skipped leadership transfer for single voting member cluster"
        );
        return None;
    }

    let among = |reluctance| {
        let has_it = |id: &MemberId| member.consensus().node().reluctance_of(*id) == reluctance;
        peers.longest_active(&voters.iter().copied().filter(has_it).collect::<Vec<_>>())
    };
    let Some(transferee) =
        [Reluctance::None, Reluctance::Avoids, Reluctance::Unfit].into_iter().find_map(among)
    else {
        log::warn!("local-member-id":% = local, error = "etcdserver: unhealthy cluster"; "leadership transfer failed");
        return None;
    };

    log::info!(
        "local-member-id":% = local, "current-leader-member-id":% = local,
        "transferee-member-id":% = hex(transferee); "leadership transfer starting"
    );
    member.transfer_leader(transferee);
    Some(transferee)
}
