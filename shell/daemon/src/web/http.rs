//! Routes the plain HTTP endpoints: version, health, metrics and debug pages. Start reading at [`handle`].
//!
//! Routing never blocks or reads keys. A request that needs a read returns a [`HealthCheck`], which the caller
//! completes. Each request gets exactly one response, and on the client port it carries the headers that `--cors` asks for. Bodies,
//! statuses and headers match etcd 3.7.5, with headers sorted by name.

mod browser;
mod gateway;
mod health;
mod vars;
mod wrapper;

pub use gateway::{GatewayRoute, for_gateway};
pub use health::{HealthCheck, ReadResults};
pub use server::Port;
pub use vars::{Progress, RaftStatus};
pub use wrapper::Headers;

use call::{
    HttpRequest, HttpResponse, Origin,
    http::{json, method_not_allowed, plain, redirect, text_error, with_headers},
    peer::Versions,
};
use proto::etcdserverpb::AlarmMember;
use telemetry::{
    metrics::{self, Metrics, Process},
    profiles::{self, ProfileKind, Route},
};

/// The pages under this path depend on [`MemberStatus::is_root`].
pub const DEBUG_PREFIX: &str = "/debug/";

/// The member's state as the HTTP endpoints report it, borrowed for one request.
#[derive(Clone, Debug)]
pub struct MemberStatus<'a> {
    pub versions: Versions,
    pub alarms: &'a [AlarmMember],
    pub has_leader: bool,
    pub is_learner: bool,
    /// True while a majority is known to have other data.
    pub is_outvoted: bool,
    pub raft: RaftStatus,
    /// The program's command line; empty unless the caller is root.
    pub arguments: &'a [String],
    /// True if the caller has the role `root`, or authentication is disabled.
    pub is_root: bool,
}

/// The result of routing a request.
#[derive(Debug)]
pub enum Handled {
    Response(HttpResponse),
    /// The caller must perform the reads, then call [`HealthCheck::answer`].
    HealthCheck(HealthCheck),
    /// A worker thread must respond, adding these headers.
    Deferred(Deferred, Headers),
    /// The server must serve this route. Its response needs these headers.
    Operator(&'static server::Route, Headers),
}

/// A request that is too slow for the main loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deferred {
    Profile(ProfileKind),
    /// `/metrics`, which [`scrape`] renders.
    Scrape,
    /// `/debug/requests`.
    Requests,
    /// `/debug/events`.
    Events,
}

/// Routes a request. Also logs as etcd does, and counts health checks.
pub fn handle(
    port: Port,
    origin: &Origin,
    request: &HttpRequest,
    facts: &MemberStatus<'_>,
    rules: &config::Http,
    metrics: &Metrics,
) -> Handled {
    if port != Port::Client {
        return match browser::refusal(origin, request, rules) {
            Some(response) => Handled::Response(response),
            None => route(port, request, facts, rules, metrics),
        };
    }

    let added = match wrapper::check(origin, request, rules) {
        wrapper::Verdict::Refused(response) => return Handled::Response(response),
        wrapper::Verdict::Options(headers) => {
            return Handled::Response(HttpResponse { status: 200, headers, body: Default::default() });
        }
        wrapper::Verdict::Passed(headers) => headers,
    };

    match route(port, request, facts, rules, metrics) {
        Handled::Response(response) => Handled::Response(with_headers(response, added)),
        Handled::HealthCheck(plan) => Handled::HealthCheck(plan.with_headers(added)),
        Handled::Deferred(what, _) => Handled::Deferred(what, added),
        Handled::Operator(route, _) => Handled::Operator(route, added),
    }
}

fn route(
    port: Port,
    request: &HttpRequest,
    facts: &MemberStatus<'_>,
    rules: &config::Http,
    metrics: &Metrics,
) -> Handled {
    let clean = notation::path::clean(&request.path);
    if clean != request.path {
        return Handled::Response(redirect(request, &clean));
    }
    if let Some(route) = server::Route::find(port, &clean) {
        return Handled::Operator(route, Headers::new());
    }

    let client = port == Port::Client;
    Handled::Response(match clean.as_str() {
        "/health" => return health::health(request, facts, metrics),
        "/metrics" => return later(Deferred::Scrape),
        "/version" if client => get(request, || json(&facts.versions)),
        "/debug/vars" if client => get(request, || vars::variables(facts)),
        // Recent requests show keys.
        "/debug/requests" | "/debug/events" if client && rules.requests && !facts.is_root => needs_root(),
        "/debug/pprof/cmdline" if client && rules.profiles && !facts.is_root => needs_root(),
        "/debug/requests" if client && rules.requests => return later(Deferred::Requests),
        "/debug/events" if client && rules.requests => return later(Deferred::Events),
        "/debug/pprof" if client && rules.profiles => redirect(request, profiles::PREFIX),
        path if client && rules.profiles && path.starts_with(profiles::PREFIX) => {
            match profiles::find(request, facts.arguments) {
                Route::Response(response) => response,
                Route::Profile(wanted) => return later(Deferred::Profile(wanted)),
            }
        }
        _ => return health::checks(request, facts, metrics),
    })
}

fn needs_root() -> HttpResponse {
    text_error(403, "this page needs the token or certificate of a user with the role root")
}

fn later(what: Deferred) -> Handled {
    Handled::Deferred(what, Headers::new())
}

/// Calls `respond` for a `GET` request. Any other method, even `HEAD`, gets a 405 response.
fn get(request: &HttpRequest, respond: impl FnOnce() -> HttpResponse) -> HttpResponse {
    if request.method == "GET" { respond() } else { method_not_allowed("GET") }
}

/// `/metrics`.
pub fn scrape(metrics: &Metrics) -> HttpResponse {
    plain(200, metrics::CONTENT_TYPE, metrics.render(&Process::read()))
}

#[cfg(test)]
mod tests;
