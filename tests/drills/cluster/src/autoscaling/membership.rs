//! An operator's actions on the size and the leader of a [`Group`].

use super::{Group, list_members, peer_url};
use crate::Failure;
use crate::api::Api;
use crate::load::CALL_TIMEOUT;
use crate::testbed::status;
use client::method;
use proto::etcdserverpb as pb;

impl Group {
    /// Sets the size for the members that start from now on.
    pub fn set_size(&mut self, size: usize) {
        self.settings += &format!("\nETCD_QUORATE_CLUSTER_SIZE={size}");
    }

    /// Returns the hosts that vote, according to the first host that answers.
    pub async fn voters(&self) -> Option<Vec<usize>> {
        for via in self.numbers() {
            if let Some(members) = list_members(via).await {
                let votes =
                    |n: &usize| members.iter().any(|m| !m.is_learner && m.peer_ur_ls == [peer_url(*n)]);
                return Some(self.numbers().into_iter().filter(votes).collect());
            }
        }
        None
    }

    pub async fn make_leader(&self, number: usize) -> Result<(), Failure> {
        let leads = async || {
            let status = status(number).await.ok()?;
            let target_id = status.header?.member_id;
            if status.leader == target_id {
                return Some(());
            }
            for via in self.numbers() {
                // Only the leader accepts the request.
                let request = pb::MoveLeaderRequest { target_id };
                if Api::new(via, CALL_TIMEOUT).call(&method::MOVE_LEADER, request).await.is_ok() {
                    break;
                }
            }
            None
        };
        self.wait(&format!("host {number} leads"), leads).await
    }
}
