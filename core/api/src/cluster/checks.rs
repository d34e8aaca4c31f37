//! Refuses membership changes that would cost the cluster its quorum. Most checks run only with
//! `--strict-reconfig-check`.

use crate::{env::Env, status};
use call::Status;
use member::Member;
use notation::{Url, hex, is_loopback};
use state::{Reject, member as membership};
use units::{Index, MemberId, quorum};

/// The percentage of the leader's log that a learner needs in order to be promoted, as in etcd.
const READY_PERCENT: u64 = 90;

/// Checks that a quorum remains after adding a member. The new member counts as disconnected. A single-voter cluster
/// may always grow.
pub fn add(added: &membership::Member, env: &Env<'_>) -> Result<(), Status> {
    if !env.config.strict_reconfig_check {
        return Ok(());
    }

    let refused = |text: &str, status: Status| {
        log::warn!(
            "local-member-id":% = hex(env.member.settings().member_id), "requested-member-add":? = added,
            error = status.message.as_str(); "{text}"
        );
        Err(status)
    };

    let members = env.member.state().members();
    if !added.is_learner && members.ready_to_add_voter().is_err() {
        let text = "rejecting member add request; not enough healthy members";
        return refused(text, status::not_enough_started());
    }

    let voters = voters(env.member);
    if voters.len() > 1 && count_healthy(&voters, env) < quorum(voters.len() + 1) {
        let text = "rejecting member add request; local member has not been connected to majority peers, \
                    reconfigure breaks active quorum";
        return refused(text, status::unhealthy());
    }
    Ok(())
}

/// Checks that a quorum remains after removing member `id`. A learner may always be removed. If `id` is a disconnected peer,
/// the connected voters are not counted, because removing it does not reduce their number.
pub fn remove(id: MemberId, env: &Env<'_>) -> Result<(), Status> {
    let members = env.member.state().members();
    // Removing the last voter is refused even without `--strict-reconfig-check`, because a cluster without voters can
    // never start again.
    let is_checked = env.config.strict_reconfig_check || voters(env.member) == [id];
    if !is_checked || members.get(id).is_some_and(|m| m.is_learner) {
        return Ok(());
    }

    let local_id = env.member.settings().member_id;
    let refused = |text: &str, status: Status| {
        log::warn!(
            "local-member-id":% = hex(local_id), "requested-member-remove-id":% = hex(id),
            error = status.message.as_str(); "{text}"
        );
        Err(status)
    };

    if members.ready_to_remove(id).is_err() {
        let text = "rejecting member remove request; not enough healthy members";
        return refused(text, status::not_enough_started());
    }

    if id != local_id && !env.connected.is_active(id) {
        return Ok(());
    }
    let voters = voters(env.member);
    if count_healthy(&voters, env).saturating_sub(1) < quorum(voters.len() - 1) {
        let text = "rejecting member remove request; local member has not been connected to all peers, \
                    reconfigure breaks active quorum";
        return refused(text, status::unhealthy());
    }
    Ok(())
}

pub fn promote(id: MemberId, env: &Env<'_>) -> Result<(), Status> {
    let progress = env.member.consensus().node().progress();
    let matched = |id: MemberId| progress.iter().find(|p| p.id == id).map(|p| p.matched - Index::ZERO);
    let learner = matched(id).ok_or_else(|| status::of_reject(&Reject::MemberNotFound))?;
    let leader = matched(env.member.settings().member_id).unwrap_or_default();
    if learner.saturating_mul(100) < leader.saturating_mul(READY_PERCENT) {
        log::error!(
            "learner-ready-percent" = learner as f64 / leader as f64, "ready-percent-threshold" = 0.9;
            "rejecting promote learner: learner is not ready"
        );
        return Err(status::learner_not_ready());
    }

    if env.config.strict_reconfig_check && env.member.state().members().ready_to_promote().is_err() {
        log::warn!(
            "local-member-id":% = hex(env.member.settings().member_id),
            "requested-member-remove-id":% = hex(id),
            error = status::not_enough_started().message.as_str();
            "rejecting member promote request; not enough healthy members"
        );
        return Err(status::not_enough_started());
    }
    Ok(())
}

/// Counts the members that have been connected for `healthy_after_ms`, including the local one.
fn count_healthy(ids: &[MemberId], env: &Env<'_>) -> usize {
    let since = env.now.saturating_sub(env.config.healthy_after_ms);
    env.connected.connected_since(env.member.settings().member_id, ids, since)
}

fn voters(member: &Member) -> Vec<MemberId> {
    member.state().members().voters().map(|voter| voter.id).collect()
}

/// Refuses an `http` peer URL if the members verify each other's certificates. The host at that URL would get all data
/// without one. With certificate files, a loopback address is allowed, as it is for a listen URL.
pub(super) fn peer_tls(urls: &[String], env: &Env<'_>) -> Result<(), Status> {
    let is_local = |url: &str| Url::parse(url).is_ok_and(|url| is_loopback(url.host()));
    let is_refused = |url: &str| env.config.needs_peer_tls || env.config.verifies_peers && !is_local(url);
    if urls.iter().any(|url| url.starts_with("http:") && is_refused(url)) {
        return Err(status::new(
            call::code::INVALID_ARGUMENT,
            "etcdserver: the members' certificates cannot protect the peer URL; use https://",
        ));
    }
    Ok(())
}
