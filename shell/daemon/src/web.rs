//! Serves plain HTTP on the client and metrics ports: gathers the member's status and tracks pending health checks.
//!
//! A linearizable health read joins the API's ReadIndex rounds like a client's read.

pub mod http;
mod operator;

use self::http::{
    Deferred, Handled, Headers, HealthCheck, MemberStatus, Port, Progress, RaftStatus, ReadResults,
};
use ::rpc::{ListenOptions, Server};
use ::server::Standing;
use api::Probe;
use call::{CallId, HttpRequest, Origin};
use config::{Config, Listen};
use member::raft::Role;
use proto::etcdserverpb::AlarmType;
use std::{collections::HashMap, sync::Arc};
use telemetry::metrics::Metrics;
use units::MemberId;

/// The tag that marks requests from a metrics listener. Client listeners have tag 0.
const METRICS_LISTENER_TAG: u8 = 1;

/// Returns the port that a listener's tag stands for.
pub fn port(listener_tag: u8) -> Port {
    if listener_tag == METRICS_LISTENER_TAG { Port::Metrics } else { Port::Client }
}

/// Opens the listeners of `--listen-metrics-urls`. They serve at once, even before clients are accepted, without a
/// leader, and while clients hold all their descriptors.
pub fn listen_for_metrics(
    server: &mut Server,
    listen: &Listen,
    acceptor: Option<&Arc<tls::Acceptor>>,
) -> Result<(), startup::Error> {
    for (listener, url) in startup::metrics_listeners(listen)?.iter().zip(&listen.metrics_urls) {
        let options = ListenOptions {
            protocols: listener.protocols,
            security: listener.security(acceptor),
            reuse_port: listen.reuse_port,
            accept_early: true,
            reserved_connections: crate::os::descriptors::METRICS_CONNECTIONS,
            listener_tag: METRICS_LISTENER_TAG,
        };
        startup::bind(server, listener, options)?;
        log::info!(address:% = url; "serving metrics");
    }
    Ok(())
}

/// Tracks the health checks that wait for a read.
#[derive(Debug, Default)]
pub struct Web {
    /// The health checks whose reads have not completed.
    plans: HashMap<CallId, HealthCheck>,
    arguments: Vec<String>,
    pub operator: operator::Operator,
}

impl Web {
    pub fn new() -> Web {
        let arguments: Vec<_> = std::env::args_os().map(|a| a.to_string_lossy().into_owned()).collect();
        Web { arguments: config::flags::hidden::shown_arguments(&arguments), ..Web::default() }
    }

    /// Responds at once, starts a health read, or returns the work for a worker thread.
    pub fn request(
        &mut self,
        call: CallId,
        origin: &Origin,
        request: &HttpRequest,
        config: &Config,
        metrics: &Metrics,
        server: &mut ::server::Server,
    ) -> Option<(Deferred, Headers)> {
        let is_root = request.path.starts_with(http::DEBUG_PREFIX) && server.is_root(origin, request);
        let arguments = is_root.then_some(&self.arguments[..]);
        let handled = with_member_status(server, arguments, |facts| {
            http::handle(port(origin.listener_tag), origin, request, facts, &config.http, metrics)
        });

        match handled {
            Handled::Response(response) => server.outbox().http(call, response),
            Handled::HealthCheck(plan) => {
                server.with_api(|api, cx| api.probe(call, !plan.needs_linearizable(), cx));
                self.plans.insert(call, plan);
            }
            Handled::Operator(route, headers) => {
                self.operator.request(route, headers, call, origin, request, server)
            }
            Handled::Deferred(what, headers) => return Some((what, headers)),
        }
        None
    }

    /// Responds to the health checks whose reads have completed.
    pub fn probed(&mut self, server: &mut ::server::Server, metrics: &Metrics) {
        for Probe { call, result } in server.with_api(|api, _| api.take_probes()) {
            let Some(plan) = self.plans.remove(&call) else { continue };
            let linearizable = match (result, server.standing().unready_reason()) {
                (Err(status), _) => Err(status.message),
                (Ok(()), Some(reason)) => Err(reason.to_owned()),
                (Ok(()), None) => Ok(()),
            };
            let outcomes = ReadResults { serializable: Ok(()), linearizable };

            let response = with_member_status(server, None, |facts| plan.answer(&outcomes, facts, metrics));
            server.outbox().http(call, response);
        }
    }
}

fn with_member_status<R>(
    server: &::server::Server,
    arguments: Option<&[String]>,
    act: impl FnOnce(&MemberStatus<'_>) -> R,
) -> R {
    let member = server.member();
    let state = member.state();
    let raft = member.consensus().status();
    let progress = member.consensus().node().progress();

    act(&MemberStatus {
        versions: ::server::versions(member),
        alarms: &state.alarms().list(AlarmType::None as i32),
        has_leader: raft.leader != MemberId::NONE,
        is_learner: member.is_learner(),
        is_outvoted: server.standing() == Standing::Outvoted,
        raft: RaftStatus {
            id: member.settings().member_id,
            term: raft.term,
            vote: raft.vote,
            commit: raft.commit,
            lead: raft.leader,
            state: match raft.role {
                Role::Follower => "StateFollower",
                Role::PreCandidate => "StatePreCandidate",
                Role::Candidate => "StateCandidate",
                Role::Leader => "StateLeader",
            },
            applied: member.applied_index(),
            progress: progress
                .into_iter()
                .map(|p| Progress { id: p.id, matched: p.matched, next: p.next, state: p.state })
                .collect(),
            lead_transferee: member.consensus().node().transferee().unwrap_or(MemberId::NONE),
        },
        arguments: arguments.unwrap_or_default(),
        is_root: arguments.is_some(),
    })
}
