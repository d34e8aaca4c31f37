//! The Downgrade method: validates, enables or cancels a downgrade by one minor version, each after a linearizable
//! read.

use crate::{continuation::DowngradeStep, env::Env, headers, peer, request::Call, status, waits::Requester};
use call::{CallId, Status, peer::RequestId};
use member::proposal::Payload;
use proto::{
    etcdserverpb::{self as pb, downgrade_request::DowngradeAction},
    membershippb::DowngradeInfoSetRequest,
};
use state::{Version, member::DowngradeRefusal, version::UNDECIDED};

pub fn start(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let request: pb::DowngradeRequest = call.decode()?;
    let action = DowngradeAction::try_from(request.action).map_err(|_| status::unknown_method())?;
    let target = match action {
        // A cancellation ignores the version in its request.
        DowngradeAction::Cancel => UNDECIDED,
        DowngradeAction::Validate | DowngradeAction::Enable => {
            env.member.state().members().downgrade_target(&request.version).map_err(to_status)?
        }
    };

    env.wait_for_read_index(call.id, DowngradeStep::Request(action, target), call.deadline);
    Ok(())
}

/// Serves another member that asks whether a downgrade is enabled.
pub fn start_for_peer(id: RequestId, env: &mut Env<'_>) {
    env.wait_for_read_index(id, DowngradeStep::ReportEnabled, env.server_deadline());
}

pub fn resume(requester: Requester, step: DowngradeStep, env: &mut Env<'_>) {
    match (requester, step) {
        (Requester::Client(id), DowngradeStep::Request(action, target)) => {
            if let Err(status) = run(id, action, target, env) {
                fail(requester, step, &status, env);
            }
        }
        (Requester::Peer(id), DowngradeStep::ReportEnabled) => {
            respond_to_peer(id, Ok(env.member.state().members().downgrade().enabled), env)
        }
        _ => unreachable!("{requester:?} cannot request {step:?}"),
    }
}

fn run(id: CallId, action: DowngradeAction, target: Version, env: &mut Env<'_>) -> Result<(), Status> {
    let members = env.member.state().members();
    if action != DowngradeAction::Cancel
        && let Err(refusal) = members.validate_downgrade(target)
    {
        log::warn!(error:% = refusal; "reject downgrade request");
        return Err(to_status(refusal));
    }

    let request = match action {
        DowngradeAction::Enable => DowngradeInfoSetRequest { enabled: true, ver: target.to_string() },
        DowngradeAction::Cancel if members.downgrade().enabled => {
            DowngradeInfoSetRequest { enabled: false, ver: String::new() }
        }
        DowngradeAction::Cancel | DowngradeAction::Validate => {
            respond(id, env);
            return Ok(());
        }
    };

    let request_id = env.member.propose(Payload::Downgrade(&request)).map_err(status::of_refused)?;
    env.wait_for_proposal(request_id, id, DowngradeStep::Request(action, target), env.server_deadline());
    Ok(())
}

/// Responds with the current cluster version.
pub fn respond(id: CallId, env: &mut Env<'_>) {
    let version = env.member.state().members().version().map(Version::short).unwrap_or_default();
    env.reply(id, &pb::DowngradeResponse { header: headers::current(env.member), version });
}

pub fn fail(requester: Requester, step: DowngradeStep, status: &Status, env: &mut Env<'_>) {
    match (requester, step) {
        // As in etcd, a failed cancellation is only logged, and the client gets a successful response.
        (Requester::Client(id), DowngradeStep::Request(DowngradeAction::Cancel, _)) => {
            log::warn!(error = status.message.as_str(); "failed to cancel downgrade");
            respond(id, env);
        }
        (Requester::Client(id), _) => env.fail(id, status),
        (Requester::Peer(id), _) => respond_to_peer(id, Err(&status.message), env),
    }
}

fn respond_to_peer(id: RequestId, enabled: Result<bool, &str>, env: &mut Env<'_>) {
    env.outbox.respond(id, peer::downgrade_enabled(enabled, env.member.settings().cluster_id));
}

fn to_status(refusal: DowngradeRefusal) -> Status {
    let (code, message) = refusal.status();
    status::new(code, &message)
}
