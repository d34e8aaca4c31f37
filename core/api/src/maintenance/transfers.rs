//! The MoveLeader method: the leader transfers its leadership, and the call ends when the target leads.

use crate::{
    continuation::MaintenanceStep,
    env::Env,
    request::Call,
    status,
    waits::{Ticket, WaitFor},
};
use call::Status;
use notation::{GoDuration, hex};
use proto::etcdserverpb as pb;
use std::{collections::BTreeSet, time::Duration};
use units::MemberId;

#[derive(Debug, Default)]
pub struct Transfers {
    /// The waiting `MoveLeader` calls, ordered by the ID of the member that is to become the leader.
    pending: BTreeSet<(MemberId, Ticket)>,
}

impl Transfers {
    pub fn start(&mut self, mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
        let request: pb::MoveLeaderRequest = call.decode()?;
        let target_id = MemberId(request.target_id);
        let local_id = env.member.settings().member_id;
        if env.leader_id() != local_id {
            return Err(status::not_leader());
        }
        if env.member.state().members().get(target_id).is_none_or(|member| member.is_learner) {
            return Err(status::bad_transferee());
        }

        log::info!(
            "local-member-id":% = hex(local_id), "current-leader-member-id":% = hex(local_id),
            "transferee-member-id":% = hex(target_id); "leadership transfer starting"
        );
        env.member.transfer_leader(target_id);

        let ticket =
            env.wait(call.id, WaitFor::Transfer, MaintenanceStep::MoveLeader, call.deadline.client_only());
        self.pending.insert((target_id, ticket));
        // Respond at once if the target of the transfer is this member, which is already the leader.
        self.advance(env);
        Ok(())
    }

    /// Forgets the `MoveLeader` calls that have timed out or were canceled.
    pub fn forget_ended(&mut self, env: &Env<'_>) {
        self.pending.retain(|(_, ticket)| env.waits.contains(*ticket));
    }

    /// Responds to the `MoveLeader` calls whose target has become the leader.
    pub fn advance(&mut self, env: &mut Env<'_>) {
        if self.pending.is_empty() {
            return;
        }

        let target_id = env.leader_id();
        while let Some(&(_, ticket)) = self.pending.range((target_id, 0)..=(target_id, Ticket::MAX)).next() {
            self.pending.remove(&(target_id, ticket));
            if let Some(wait) = env.waits.take(ticket) {
                let local_id = env.member.settings().member_id;
                log::info!(
                    "local-member-id":% = hex(local_id), "old-leader-member-id":% = hex(local_id),
                    "new-leader-member-id":% = hex(target_id),
                    took:% = GoDuration::from(Duration::from_millis(env.now - wait.since));
                    "leadership transfer finished"
                );
                env.reply(wait.requester.client(), &pb::MoveLeaderResponse { header: None });
            }
        }
    }
}
