//! Cluster: the member list, and changes of it. A change is checked against who has started and who is connected
//! (`--strict-reconfig-check`), then proposed; whether it still holds when it is applied, the state machine says.

use super::{
    Api, Context,
    auth::caller::Credentials,
    decode, headers, status,
    waits::{Asker, Deadline, Then},
};
use bytes::Bytes;
use call::{CallId, Status};
use member::Member;
use notation::hex;
use proto::{
    etcdserverpb as pb,
    raftpb::{ConfChange, ConfChangeType},
};
use state::member as membership;

impl Api {
    pub(super) fn member_list(
        &mut self,
        id: CallId,
        body: Bytes,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request: pb::MemberListRequest = decode(body)?;
        if request.linearizable {
            self.after_read(Asker::Client(id), Then::MemberList, by, cx);
        } else {
            self.member_list_now(id, cx);
        }
        Ok(())
    }

    /// The members by ID. Cluster responses carry no revision.
    pub(super) fn member_list_now(&mut self, id: CallId, cx: &mut Context<'_>) {
        let members = cx.member.state().members().to_proto();
        cx.reply(id, &pb::MemberListResponse { header: headers::at(cx.member, 0), members });
    }

    pub(super) fn member_add(
        &mut self,
        id: CallId,
        body: Bytes,
        who: &Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request: pb::MemberAddRequest = decode(body)?;
        let peer_urls = membership::peer_urls(&request.peer_ur_ls).map_err(|_| status::bad_urls())?;
        self.require_root(who, cx)?;
        let unix_s = (self.config.unix_origin_ms + cx.now_ms) / 1000;
        let added = membership::Member {
            id: membership::member_id(&peer_urls, "", Some(unix_s as i64)),
            peer_urls,
            is_learner: request.is_learner,
            ..Default::default()
        };
        self.may_add(&added, cx)?;
        let kind = match added.is_learner {
            true => ConfChangeType::ConfChangeAddLearnerNode,
            false => ConfChangeType::ConfChangeAddNode,
        };
        let change = change(kind, added.id, Some(membership::add_context(&added)));
        self.propose_change(Asker::Client(id), change, Then::MemberAdd(added.id), by.of_client(), cx)
    }

    pub(super) fn member_remove(
        &mut self,
        id: CallId,
        body: Bytes,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request: pb::MemberRemoveRequest = decode(body)?;
        self.may_remove(request.id, cx)?;
        let change = change(ConfChangeType::ConfChangeRemoveNode, request.id, None);
        self.propose_change(Asker::Client(id), change, Then::MemberRemove, by.of_client(), cx)
    }

    /// The URLs are taken as they are.
    pub(super) fn member_update(
        &mut self,
        id: CallId,
        body: Bytes,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request: pb::MemberUpdateRequest = decode(body)?;
        let context = membership::update_context(request.id, request.peer_ur_ls);
        let change = change(ConfChangeType::ConfChangeUpdateNode, request.id, Some(context));
        self.propose_change(Asker::Client(id), change, Then::MemberUpdate, by.of_client(), cx)
    }

    pub(super) fn propose_change(
        &mut self,
        asker: Asker,
        change: ConfChange,
        then: Then,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request_id = cx.member.propose_change(change).map_err(status::of_refused)?;
        self.after_proposal(request_id, asker, then, by, cx);
        Ok(())
    }

    /// The newcomer counts as absent. A single member may always be joined.
    fn may_add(&self, added: &membership::Member, cx: &Context<'_>) -> Result<(), Status> {
        if !self.config.strict_reconfig_check {
            return Ok(());
        }
        let refused = |text: &str, status: Status| {
            log::warn!(
                "local-member-id":% = hex(cx.member.settings().member_id), "requested-member-add":? = added,
                error = status.message.as_str(); "{text}"
            );
            Err(status)
        };
        let members = cx.member.state().members();
        if !added.is_learner && members.ready_to_add_voter().is_err() {
            let text = "rejecting member add request; not enough healthy members";
            return refused(text, status::not_enough_started());
        }
        let voters = voters(cx.member);
        if voters.len() > 1 && self.healthy(&voters, cx) < quorum(voters.len() + 1) {
            let text = "rejecting member add request; local member has not been connected to majority peers, \
                        reconfigure breaks active quorum";
            return refused(text, status::unhealthy());
        }
        Ok(())
    }

    /// A learner may always go, and so may another member that is down.
    fn may_remove(&self, id: u64, cx: &Context<'_>) -> Result<(), Status> {
        let members = cx.member.state().members();
        // A cluster without voters can never start again, so that removal is checked even without the flag.
        let is_checked = self.config.strict_reconfig_check || voters(cx.member) == [id];
        if !is_checked || members.get(id).is_some_and(|m| m.is_learner) {
            return Ok(());
        }
        let own = cx.member.settings().member_id;
        let refused = |text: &str, status: Status| {
            log::warn!(
                "local-member-id":% = hex(own), "requested-member-remove-id":% = hex(id),
                error = status.message.as_str(); "{text}"
            );
            Err(status)
        };
        if members.ready_to_remove(id).is_err() {
            let text = "rejecting member remove request; not enough healthy members";
            return refused(text, status::not_enough_started());
        }
        if id != own && !self.connected.is_active(id) {
            return Ok(());
        }
        let voters = voters(cx.member);
        if self.healthy(&voters, cx).saturating_sub(1) < quorum(voters.len() - 1) {
            let text = "rejecting member remove request; local member has not been connected to all peers, \
                        reconfigure breaks active quorum";
            return refused(text, status::unhealthy());
        }
        Ok(())
    }

    /// How many of these members have been connected for long enough.
    fn healthy(&self, ids: &[u64], cx: &Context<'_>) -> usize {
        let since_ms = cx.now_ms.saturating_sub(self.config.healthy_after_ms);
        self.connected.connected_since(cx.member.settings().member_id, ids, since_ms)
    }
}

/// Answers with the members after a change.
pub(super) fn send_members(call: CallId, change: &Then, members: Vec<pb::Member>, cx: &mut Context<'_>) {
    let header = headers::at(cx.member, 0);
    match change {
        Then::MemberAdd(id) => {
            let member = members.iter().find(|member| member.id == *id).cloned();
            cx.reply(call, &pb::MemberAddResponse { header, member, members });
        }
        Then::MemberRemove => cx.reply(call, &pb::MemberRemoveResponse { header, members }),
        Then::MemberUpdate => cx.reply(call, &pb::MemberUpdateResponse { header, members }),
        other => unreachable!("only changes of the configuration give members, not {other:?}"),
    }
}

pub(super) fn change(kind: ConfChangeType, node_id: u64, context: Option<Bytes>) -> ConfChange {
    ConfChange { id: None, r#type: Some(kind as i32), node_id: Some(node_id), context }
}

fn voters(member: &Member) -> Vec<u64> {
    member.state().members().voters().map(|voter| voter.id).collect()
}

pub(super) fn quorum(members: usize) -> usize {
    members / 2 + 1
}
