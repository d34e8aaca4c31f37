//! Entries that a leader appends to its own log at once. Unlike proposals, they are never queued or forwarded, so a
//! decision cannot outlive the term in which it was made. Each function returns the entry's index, or `None` if raft refuses.

use super::Member;
use crate::{proposal::Payload, raft::Node};
use proto::{Message, raftpb::ConfChange};
use state::{command::RequestV2, member::Attributes};
use units::{Index, MemberId};

impl Member {
    /// Appends a configuration change to the leader's log. Raft turns it into an empty entry if an earlier change is
    /// not applied yet.
    pub fn append_change(&mut self, mut change: ConfChange) -> Option<Index> {
        change.id = Some(self.next_id());
        self.append(|node| node.propose_conf_change(&change))
    }

    pub fn append_empty(&mut self) -> Option<Index> {
        self.append(|node| node.propose(vec![Default::default()]))
    }

    pub fn append_attributes(&mut self, member_id: MemberId, attributes: Attributes) -> Option<Index> {
        let data = if self.speaks_v2()? {
            RequestV2::attributes(self.next_id(), member_id, &attributes).encode_to_vec().into()
        } else {
            let caller = self.state.auth().internal_caller();
            let request = attributes.into_request(member_id);
            let (_, data) = self.proposer.encode(&caller, Payload::MemberAttributes(&request));
            data
        };

        self.append(|node| node.propose(vec![data]))
    }

    fn append(&mut self, propose: impl FnOnce(&mut Node) -> bool) -> Option<Index> {
        let is_appended = self.consensus.is_leader() && propose(self.consensus.node_mut());
        is_appended.then(|| self.consensus.node().last_index())
    }
}
