//! Serves the endpoints under `/quorate/`, which etcd lacks: stop reservations, notes on members, rivals, and the end of the log.

use super::http::{Headers, OperatorRoute, Port};
use auto::{StopAction, Verdict};
use call::{
    CallId, HttpRequest, HttpResponse, Origin, Outbox, code,
    http::{json, text_error, with_headers},
};
use config::Config;
use member::{Member, restart::recover::Survivor};
use notation::path::query_values;
use server::Server;
use std::{collections::HashMap, path::Path};

/// Tracks the requests that wait for the leader's verdict. The server limits their number, and answers each exactly once.
#[derive(Debug, Default)]
pub struct Operator {
    waiting: HashMap<u64, (CallId, Headers, StopAction)>,
    last_token: u64,
    /// Responses to deliver at the end of the turn.
    answered: Vec<(CallId, HttpResponse)>,
}

impl Operator {
    pub(super) fn request(
        &mut self,
        (route, headers): (OperatorRoute, Headers),
        (call, origin): (CallId, &Origin),
        request: &HttpRequest,
        config: &Config,
        server: &mut Server,
    ) {
        let allowed = server.with_api(|api, cx| match route {
            // Recovery needs this when there is no leader, and then no user can log in.
            OperatorRoute::Log => Ok(()),
            OperatorRoute::Members | OperatorRoute::Rivals => api.require_user(origin, request, cx),
            OperatorRoute::Keep => api.require_root(origin, request, cx),
            OperatorRoute::Stoppable => api.require_root(origin, request, cx),
        });
        let response = match (allowed, route) {
            (Err(status), _) => {
                text_error(if status.code == code::PERMISSION_DENIED { 403 } else { 401 }, &status.message)
            }
            // A member under repair runs on stand-ins, which recovery must not take for its data.
            (Ok(()), _) if server.upkeep().repair().is_some() => {
                text_error(503, "this member is being repaired")
            }
            (Ok(()), OperatorRoute::Log) => {
                json(&survivor(server.member(), config, super::port(origin.listener_tag)))
            }
            (Ok(()), OperatorRoute::Rivals) => json(&server.caretaker().sides(server.member())),
            (Ok(()), OperatorRoute::Keep) => keep(&request.query, server),
            (Ok(()), OperatorRoute::Members) => json(&server.member_notes()),
            (Ok(()), OperatorRoute::Stoppable) => match parse_stop_query(&request.query) {
                None => text_error(
                    400,
                    "the parameters are member=NAME-or-ID and action=reserve|leave|dry-run|cancel|cancel-leaving",
                ),
                Some((name, action)) => {
                    self.last_token += 1;
                    self.waiting.insert(self.last_token, (call, headers, action));
                    return server.ask_stoppable(self.last_token, name.as_deref(), action);
                }
            },
        };
        server.outbox().http(call, with_headers(response, headers));
    }

    /// Queues the response to the request that waits for this verdict.
    pub fn answer(&mut self, token: u64, verdict: Verdict) {
        let (status, reason) = match verdict {
            Verdict::Yes(reason) => (200, reason),
            Verdict::No(reason) => (503, reason),
            Verdict::UnknownMember(reason) => (404, reason),
        };
        if let Some((call, headers, action)) = self.waiting.remove(&token) {
            let is_cancellation = matches!(action, StopAction::Cancel | StopAction::CancelLeaving);
            let key = if is_cancellation { "cancelled" } else { "stoppable" };
            let body = serde_json::json!({ key: status == 200, "reason": reason });
            self.answered.push((call, with_headers(HttpResponse { status, ..json(&body) }, headers)));
        }
    }

    pub fn deliver(&mut self, outbox: &mut Outbox) {
        self.answered.drain(..).for_each(|(call, response)| outbox.http(call, response));
    }
}

/// Keeps the local cluster. The query must name it, because a load balancer may lead to either side.
fn keep(query: &str, server: &mut Server) -> HttpResponse {
    let own = server.member().settings().cluster_id;
    match query.strip_prefix("cluster=").and_then(|id| u64::from_str_radix(id, 16).ok()) {
        None => text_error(400, "the only parameter is cluster=ID, in hexadecimal"),
        Some(id) if id != own => text_error(409, &format!("this member belongs to cluster {own:x}")),
        Some(_) => match server.keep_cluster() {
            Ok(losers) => json(&serde_json::json!({ "defeated": losers })),
            Err(reason) => text_error(412, &reason.to_string()),
        },
    }
}

/// Returns the member and the action, or `None` if the query has any other part. A mistyped query must not get a yes that
/// is meant for the local member or for another action.
fn parse_stop_query(query: &str) -> Option<(Option<String>, StopAction)> {
    let (name, action) = (query_values(query, "member").pop(), query_values(query, "action").pop());
    let parts = if query.is_empty() { 0 } else { query.split('&').count() };
    if parts != name.iter().chain(&action).filter(|value| !value.is_empty()).count() {
        return None;
    }
    let action = action.map_or(Ok(StopAction::Reserve), |action| serde_json::from_value(action.into()));
    Some((name, action.ok()?))
}

/// Describes the member for `etcdctl cluster recover`. Only the client port, which also shows the command line, names the
/// directories.
fn survivor(member: &Member, config: &Config, port: Port) -> Survivor {
    let shown = |dir: &Path| {
        std::path::absolute(dir).ok().filter(|_| port == Port::Client).map(|dir| dir.display().to_string())
    };
    let settings = member.settings();
    Survivor {
        data_dir: shown(&config.member.data_dir),
        wal_dir: config.member.wal_dir.as_deref().and_then(shown),
        ..Survivor::running(
            settings.cluster_id,
            settings.member_id,
            member.consensus().node(),
            member.state(),
        )
    }
}
