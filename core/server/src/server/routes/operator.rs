//! The handlers of the `/quorate/` routes for operators: permission to stop a member, the members' status notes, split
//! brain, settings, and the position of the raft log.

use super::{Port, RouteReply, RouteRequest, Server};
use auto::Verdict;
use call::{
    HttpResponse,
    http::{json, text_error},
};
use member::restart::recover;
use messages::{
    keep::Kept,
    log::Survivor,
    release::Released,
    settings::Settings,
    stoppable::{Answer, StopAction},
};
use notation::path::query_values;

/// Describes the member and its raft log for `quorate restore`. The paths of the data and WAL directories are shown only to
/// `root` on the client port. `quorate restore` can do without them: it uses them only to print a complete command line.
pub(super) fn log(server: &mut Server, request: &RouteRequest<'_>) -> RouteReply {
    let shows_directories = request.port == Port::Client && server.is_root(request.origin, request.http);
    let shown = |dir: &Option<String>| if shows_directories { dir.clone() } else { None };
    let member = &server.member;
    let process = server.upkeep.process();
    let settings = member.settings();

    let mut survivor = Survivor {
        data_dir: shown(&process.data_dir),
        wal_dir: shown(&process.wal_dir),
        apply_checks: member.apply_rule().choice.checks,
        ..recover::describe_running(
            settings.cluster_id,
            settings.member_id,
            member.consensus().node(),
            member.state(),
        )
    };
    if server.upkeep.is_outvoted() {
        survivor.suspects.push(settings.member_id);
    }

    RouteReply::Now(json(&survivor))
}

pub(super) fn settings(server: &mut Server, _: &RouteRequest<'_>) -> RouteReply {
    let member_id = server.member.settings().member_id;
    RouteReply::Now(json(&Settings { member_id, ..server.upkeep.process().settings.clone() }))
}

pub(super) fn members(server: &mut Server, _: &RouteRequest<'_>) -> RouteReply {
    RouteReply::Now(json(&server.member_notes()))
}

pub(super) fn rivals(server: &mut Server, _: &RouteRequest<'_>) -> RouteReply {
    RouteReply::Now(json(&server.autopilot.sides(&server.member)))
}

/// Resolves a split brain in favor of the cluster that the query names. There is no default, because a load balancer
/// may have sent the request to either cluster.
pub(super) fn keep(server: &mut Server, request: &RouteRequest<'_>) -> RouteReply {
    let named = request.http.query.strip_prefix("cluster=").and_then(|id| u64::from_str_radix(id, 16).ok());

    RouteReply::Now(match named {
        None => text_error(400, "the only parameter is cluster=ID, in hexadecimal"),
        Some(id) => match server.keep_cluster(id) {
            Ok(defeated) => json(&Kept { defeated }),
            Err(reason @ auto::KeepRefusal::OtherCluster(_)) => text_error(409, &reason.to_string()),
            Err(reason @ auto::KeepRefusal::NoRival(_)) => text_error(412, &reason.to_string()),
        },
    })
}

pub(super) fn stoppable(server: &mut Server, request: &RouteRequest<'_>) -> RouteReply {
    let Some((name, action)) = parse_stop_query(&request.http.query) else {
        return RouteReply::Now(text_error(
            400,
            "the parameters are member=NAME-or-ID and action=reserve|leave|dry-run|cancel|cancel-leaving",
        ));
    };

    server.ask_stoppable(request.token, name.as_deref(), action);
    RouteReply::AfterVerdict(action)
}

pub(super) fn release(server: &mut Server, request: &RouteRequest<'_>) -> RouteReply {
    let name = server.member.settings().name.clone();
    RouteReply::Now(if !request.http.query.is_empty() {
        text_error(400, "this request has no parameters")
    } else if server.autopilot.release_stop() {
        json(&Released { name })
    } else {
        text_error(412, &format!("{name} has not been told to stop"))
    })
}

/// Builds the HTTP response for a client that has asked whether a member may stop. `verdict` is the leader's answer to `action`.
pub fn verdict_response(action: StopAction, verdict: Verdict) -> HttpResponse {
    let (status, reason) = match verdict {
        Verdict::Yes(reason) => (200, reason),
        Verdict::No(reason) => (503, reason),
        Verdict::UnknownMember(reason) => (404, reason),
    };
    HttpResponse { status, ..json(&Answer::new(action, status == 200, reason)) }
}

/// Parses the query parameters `member` and `action`. Returns `None` if the query contains anything else, because a
/// mistyped parameter would otherwise fall back to its default, and the client would get an approval for the local member
/// or for another action.
fn parse_stop_query(query: &str) -> Option<(Option<String>, StopAction)> {
    let name = query_values(query, "member").pop();
    let action = query_values(query, "action").pop();

    // Count all parameters, and the recognized ones. The counts differ if a parameter is unknown, repeated or empty.
    let parts = if query.is_empty() { 0 } else { query.split('&').count() };
    let known_parts = name.iter().chain(&action).filter(|value| !value.is_empty()).count();
    if parts != known_parts {
        return None;
    }

    let action = match action {
        Some(action) => serde_json::from_value(action.into()).ok()?,
        None => StopAction::Reserve,
    };
    Some((name, action))
}
