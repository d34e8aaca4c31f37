//! The Cluster service: lists and changes the members.
//!
//! A change passes the [`checks`] before it is proposed, and the state machine validates it again when it is applied.
//! Followers forward a promotion, because only the leader knows a learner's progress. As in etcd, the response headers have
//! no revision, and a change that a client has requested directly from this member has no server-side timeout.

mod checks;

use crate::{
    auth::{access, credentials::Forwarded},
    continuation::ClusterStep,
    env::Env,
    headers, peer,
    request::Call,
    status,
    waits::{Deadline, Requester},
};
use bytes::Bytes;
use call::{CallId, Metadata, Status, peer::RequestId};
use proto::{
    etcdserverpb as pb,
    method::Role,
    raftpb::{ConfChange, ConfChangeType},
};
use state::member as membership;
use std::collections::BTreeMap;
use units::MemberId;

/// Counts the learner promotions that have succeeded or failed on this member while it was the leader.
#[derive(Debug, Default)]
pub struct Promotions {
    pub succeeded: u64,
    /// The number of failed promotions for each error text. The set of texts is fixed, so the map stays small.
    pub failed: BTreeMap<String, u64>,
}

#[derive(Debug, Default)]
pub struct Cluster {
    promotions: Promotions,
}

impl Cluster {
    pub fn promotions(&self) -> &Promotions {
        &self.promotions
    }

    pub fn promote(&mut self, mut call: Call, metadata: &Metadata, env: &mut Env<'_>) -> Result<(), Status> {
        let request: pb::MemberPromoteRequest = call.decode()?;
        self.promote_when_applied(call.id.into(), MemberId(request.id), Forwarded::of(metadata), env);
        Ok(())
    }

    /// Starts the promotion of learner `id` once all committed entries are applied.
    pub fn promote_when_applied(
        &mut self,
        requester: Requester,
        id: MemberId,
        caller: Forwarded,
        env: &mut Env<'_>,
    ) {
        let step = ClusterStep::Promote { id, caller };
        match env.is_all_applied() {
            true => self.resume(requester, step, env),
            false => env.wait_for_apply(requester, step),
        }
    }

    pub fn resume(&mut self, requester: Requester, step: ClusterStep, env: &mut Env<'_>) {
        match step {
            ClusterStep::List => send_list(requester.client(), env),
            ClusterStep::Promote { id, caller } => {
                if let Err(status) = start_promotion(requester, id, caller, env) {
                    self.finish_promotion(requester, Err(status), env);
                }
            }
            _ => unreachable!("{step:?} only waits for its proposal"),
        }
    }

    /// Responds to an applied membership change with the resulting member list.
    pub fn on_applied(
        &mut self,
        requester: Requester,
        step: &ClusterStep,
        members: Vec<pb::Member>,
        env: &mut Env<'_>,
    ) {
        let header = headers::at(env.member, 0);
        match step {
            ClusterStep::Add { id } => {
                let member = members.iter().find(|member| MemberId(member.id) == *id).cloned();
                env.reply(requester.client(), &pb::MemberAddResponse { header, member, members });
            }
            ClusterStep::Remove => {
                env.reply(requester.client(), &pb::MemberRemoveResponse { header, members })
            }
            ClusterStep::Update => {
                env.reply(requester.client(), &pb::MemberUpdateResponse { header, members })
            }
            ClusterStep::Promote { .. } => {
                self.promotions.succeeded += 1;
                self.finish_promotion(requester, Ok(members), env);
            }
            ClusterStep::List => unreachable!("listing proposes nothing"),
        }
    }

    pub fn fail(&mut self, requester: Requester, step: &ClusterStep, status: &Status, env: &mut Env<'_>) {
        match step {
            ClusterStep::Promote { .. } => self.finish_promotion(requester, Err(status.clone()), env),
            _ => env.fail(requester.client(), status),
        }
    }

    pub fn finish_promotion(
        &mut self,
        requester: Requester,
        result: Result<Vec<pb::Member>, Status>,
        env: &mut Env<'_>,
    ) {
        if let Err(status) = &result
            && env.is_leader()
        {
            *self.promotions.failed.entry(status.message.clone()).or_default() += 1;
        }

        let cluster_id = env.member.settings().cluster_id;
        match (requester, result) {
            (Requester::Client(id), Ok(members)) => {
                env.reply(id, &pb::MemberPromoteResponse { header: headers::at(env.member, 0), members })
            }
            (Requester::Client(id), Err(status)) => env.fail(id, &status),
            (Requester::Peer(id), Ok(members)) => env.outbox.respond(id, peer::members(members, cluster_id)),
            (Requester::Peer(id), Err(status)) => {
                log::warn!(error = status.message.as_str(); "failed to promote a member");
                env.outbox.respond(id, peer::not_promoted(&status.message, cluster_id));
            }
        }
    }
}

pub fn list(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let request: pb::MemberListRequest = call.decode()?;
    match request.linearizable {
        true => env.wait_for_read_index(call.id, ClusterStep::List, call.deadline),
        false => send_list(call.id, env),
    }
    Ok(())
}

fn send_list(id: CallId, env: &mut Env<'_>) {
    let members = env.member.state().members().to_proto();
    env.reply(id, &pb::MemberListResponse { header: headers::at(env.member, 0), members });
}

pub fn list_for_peer(id: RequestId, env: &mut Env<'_>) {
    let members = env.member.state().members().to_proto();
    env.outbox.respond(id, peer::members(members, env.member.settings().cluster_id));
}

/// Refuses a request with so many peer URLs that decoding it would take too much memory: a decoded empty URL takes twelve
/// times its encoded size.
fn check_url_count(call: &Call) -> Result<(), Status> {
    if proto::fields::count(&call.body) > proto::txn::UNCHECKED_ITEMS_MAX {
        Err(status::bad_urls())
    } else {
        Ok(())
    }
}

pub fn add(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    check_url_count(&call)?;
    let request: pb::MemberAddRequest = call.decode()?;
    let peer_urls = membership::peer_urls(&request.peer_ur_ls).map_err(|_| status::bad_urls())?;
    access::check_role(Role::Root, &call.credentials, env)?;
    checks::peer_tls(&peer_urls, env)?;

    let unix_s = (env.config.unix_origin_ms + env.now.0) / 1000;
    let id = membership::member_id(&peer_urls, "", Some(unix_s as i64));
    let added = membership::Member { id, peer_urls, is_learner: request.is_learner, ..Default::default() };
    checks::add(&added, env)?;

    let kind = match added.is_learner {
        true => ConfChangeType::ConfChangeAddLearnerNode,
        false => ConfChangeType::ConfChangeAddNode,
    };
    let change = conf_change(kind, id, Some(membership::add_context(&added)));
    propose(call.id.into(), change, ClusterStep::Add { id }, call.deadline.client_only(), env)
}

pub fn remove(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let request: pb::MemberRemoveRequest = call.decode()?;
    let id = MemberId(request.id);
    checks::remove(id, env)?;
    let change = conf_change(ConfChangeType::ConfChangeRemoveNode, id, None);
    propose(call.id.into(), change, ClusterStep::Remove, call.deadline.client_only(), env)
}

/// Proposes new peer URLs for a member.
pub fn update(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    check_url_count(&call)?;
    let request: pb::MemberUpdateRequest = call.decode()?;
    let id = MemberId(request.id);
    let Ok(peer_urls) = membership::peer_urls(&request.peer_ur_ls) else {
        let is_member = env.member.state().members().get(id).is_some();
        return Err(if is_member {
            status::bad_urls()
        } else {
            status::of_reject(&state::Reject::MemberNotFound)
        });
    };
    checks::peer_tls(&peer_urls, env)?;

    let context = membership::update_context(id, request.peer_ur_ls);
    let change = conf_change(ConfChangeType::ConfChangeUpdateNode, id, Some(context));
    propose(call.id.into(), change, ClusterStep::Update, call.deadline.client_only(), env)
}

fn start_promotion(
    requester: Requester,
    id: MemberId,
    caller: Forwarded,
    env: &mut Env<'_>,
) -> Result<(), Status> {
    let deadline = match requester {
        // The permission of a local client was checked when its call arrived.
        Requester::Client(_) => Deadline::NONE,
        Requester::Peer(_) => {
            // Trust a forwarded user name only if the peer port requires client certificates, since otherwise anyone
            // could claim one. A forwarded token needs no trust, because it is verified here.
            let is_believed = env.config.verifies_peers || !matches!(caller, Forwarded::User(_));
            let proved = if is_believed { &caller } else { &Forwarded::Anonymous };
            access::check_role(Role::Root, &proved.credentials(env.tokens), env)?;
            env.server_deadline()
        }
    };

    let next = ClusterStep::Promote { id, caller };
    if !env.is_leader() {
        env.forward(requester, next);
        return Ok(());
    }

    checks::promote(id, env)?;
    let change = conf_change(ConfChangeType::ConfChangeAddNode, id, Some(membership::promote_context(id)));
    propose(requester, change, next, deadline, env)
}

fn propose(
    requester: Requester,
    change: ConfChange,
    next: ClusterStep,
    deadline: Deadline,
    env: &mut Env<'_>,
) -> Result<(), Status> {
    let request_id = env.member.propose_change(change).map_err(status::of_refused)?;
    env.wait_for_proposal(request_id, requester, next, deadline);
    Ok(())
}

fn conf_change(kind: ConfChangeType, node_id: MemberId, context: Option<Bytes>) -> ConfChange {
    ConfChange { id: None, r#type: Some(kind as i32), node_id: Some(node_id.0), context }
}
