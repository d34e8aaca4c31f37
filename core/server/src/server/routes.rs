//! The table of the HTTP endpoints under `/quorate/`, which etcd lacks, and the checks that precede their handlers.
//!
//! A request is checked for its method, for its caller's role, and for a repair in progress, in that order. On the peer
//! port, a repair refuses a request first, even for a path that is not in the table, except `/version`.

mod load;
mod operator;
mod peer;

pub use operator::verdict_response;

use super::Server;
use auto::protocol;
use call::{
    HttpRequest, HttpResponse, Origin, code,
    http::{method_not_allowed, text_error, with_headers},
};
use messages::stoppable::StopAction;
use proto::method::Role;

const CLIENT: &[Port] = &[Port::Client];
const CLIENT_AND_METRICS: &[Port] = &[Port::Client, Port::Metrics];
/// Only TLS authenticates a peer, so these routes need no role.
const PEER: &[Port] = &[Port::Peer];

/// All routes. A path has at most one row for each port.
pub static ROUTES: &[Route] = &[
    // Recovery needs this route when there is no leader, and then no user can log in.
    route("GET", messages::log::PATH, CLIENT_AND_METRICS, Role::Anyone, operator::log),
    route("GET", messages::members::PATH, CLIENT, Role::User, operator::members),
    route("GET", messages::rivals::PATH, CLIENT, Role::User, operator::rivals),
    route("GET", messages::settings::PATH, CLIENT, Role::Root, operator::settings),
    route("GET", messages::top::PATH, CLIENT, Role::Root, load::top).uncached(),
    route("GET", messages::usage::PATH, CLIENT, Role::Root, load::usage).uncached(),
    route("POST", messages::keep::PATH, CLIENT, Role::Root, operator::keep),
    route("POST", messages::stoppable::PATH, CLIENT, Role::Root, operator::stoppable),
    route("POST", messages::release::PATH, CLIENT, Role::Root, operator::release),
    route("GET", messages::process::PATH, PEER, Role::Anyone, peer::process).also_under_repair().uncached(),
    route("GET", messages::process::SIGHTING_PATH, PEER, Role::Anyone, peer::sighting).also_under_repair(),
    route("POST", upkeep::repair::PATH, PEER, Role::Anyone, peer::repair).also_under_repair(),
    route("POST", protocol::REPORT_PATH, PEER, Role::Anyone, peer::report),
    route("POST", protocol::STOPPABLE_PATH, PEER, Role::Anyone, peer::stoppable),
    route("POST", protocol::RESERVATION_PATH, PEER, Role::Anyone, peer::stoppable),
];

/// The kind of listener on which a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Client,
    /// `--listen-metrics-urls`.
    Metrics,
    Peer,
}

/// An endpoint under `/quorate/`.
#[derive(Debug)]
pub struct Route {
    pub method: &'static str,
    pub path: &'static str,
    pub ports: &'static [Port],
    role: Role,
    handler: Handler,
    is_served_under_repair: bool,
    /// True if the responses forbid caching.
    is_uncached: bool,
}

type Handler = fn(&mut Server, &RouteRequest<'_>) -> RouteReply;

/// A request for a [`Route`].
#[derive(Debug)]
pub struct RouteRequest<'a> {
    /// Identifies the request if its response comes later. On the peer port, it is the number of the `RequestId`.
    pub token: u64,
    pub port: Port,
    pub origin: &'a Origin,
    pub http: &'a HttpRequest,
}

#[derive(Debug)]
pub enum RouteReply {
    Now(HttpResponse),
    /// The request waits for the leader's verdict on this action. The server responds to a peer by itself. For a client,
    /// exactly one [`auto::Event::Verdict`] with the request's token follows; see [`verdict_response`].
    AfterVerdict(StopAction),
    /// The server responds by itself. Only routes of the peer port do that.
    Later,
}

const fn route(
    method: &'static str,
    path: &'static str,
    ports: &'static [Port],
    role: Role,
    handler: Handler,
) -> Route {
    assert!(!matches!(role, Role::ByRequest), "a route's row names its role");
    Route { method, path, ports, role, handler, is_served_under_repair: false, is_uncached: false }
}

impl Route {
    /// `path` must already be normalized.
    pub fn find(port: Port, path: &str) -> Option<&'static Route> {
        ROUTES.iter().find(|route| route.path == path && route.ports.contains(&port))
    }

    const fn also_under_repair(self) -> Route {
        Route { is_served_under_repair: true, ..self }
    }

    const fn uncached(self) -> Route {
        Route { is_uncached: true, ..self }
    }
}

impl Server {
    /// Checks a request, and runs the route's handler if it passes.
    pub fn serve_route(&mut self, route: &Route, request: &RouteRequest<'_>) -> RouteReply {
        let reply = match self.refuse_route(route, request) {
            Some(refusal) => RouteReply::Now(refusal),
            None => (route.handler)(self, request),
        };

        match reply {
            RouteReply::Now(response) if route.is_uncached => {
                RouteReply::Now(with_headers(response, vec![("Cache-Control", "no-store".into())]))
            }
            reply => reply,
        }
    }

    fn refuse_route(&mut self, route: &Route, request: &RouteRequest<'_>) -> Option<HttpResponse> {
        if request.http.method != route.method {
            return Some(method_not_allowed(route.method));
        }

        let allowed = self.with_api(|api, cx| api.check_role(route.role, request.origin, request.http, cx));
        if let Err(status) = allowed {
            let http_status = if status.code == code::PERMISSION_DENIED { 403 } else { 401 };
            return Some(text_error(http_status, &status.message));
        }

        self.refuse_under_repair(Some(route))
    }

    /// A member under repair runs on an empty log or database, which no client or peer must take for its data.
    pub(super) fn refuse_under_repair(&self, route: Option<&Route>) -> Option<HttpResponse> {
        let is_served =
            self.upkeep.repair().is_none() || route.is_some_and(|route| route.is_served_under_repair);
        (!is_served).then(|| text_error(503, "this member is being repaired"))
    }
}
