//! The table of the HTTP endpoints under `/quorate/`, which etcd lacks, and the checks that precede their handlers.
//!
//! The server checks a request's method, then its caller's role, then whether the member is repairing corrupt data. On
//! the peer port the check for a repair comes first, and also covers paths that are not in the table, except `/version`.

mod load;
mod operator;
mod peer;

pub use operator::verdict_response;

use super::Server;
use auto::protocol;
use call::{
    HttpRequest, HttpResponse, Origin, Status, code,
    http::{method_not_allowed, text_error, with_headers},
};
use messages::stoppable::StopAction;
use proto::method::Role;

const CLIENT: &[Port] = &[Port::Client];
const CLIENT_AND_METRICS: &[Port] = &[Port::Client, Port::Metrics];
/// Marks a route as served only on the peer port. Such routes require no role, because only TLS authenticates a peer.
const PEER: &[Port] = &[Port::Peer];

/// All HTTP endpoints under `/quorate/`. A path has at most one entry for each port.
pub static ROUTES: &[Route] = &[
    // Open to anyone: disaster recovery needs this route when there is no leader, and then no user can log in.
    route("GET", messages::log::PATH, CLIENT_AND_METRICS, Role::Anyone, operator::log),
    route("GET", messages::members::PATH, CLIENT, Role::User, operator::members),
    route("GET", messages::rivals::PATH, CLIENT, Role::User, operator::rivals),
    route("GET", messages::settings::PATH, CLIENT, Role::Root, operator::settings),
    route("GET", messages::top::PATH, CLIENT, Role::Root, load::top).uncached(),
    // Any logged-in user passes here. The handler checks further permissions, which depend on the query parameters.
    route("GET", messages::limits::PATH, CLIENT, Role::User, load::limits).uncached(),
    route("GET", messages::moves::PATH, CLIENT, Role::Root, load::moves).uncached(),
    route("GET", messages::usage::PATH, CLIENT, Role::Root, load::usage).uncached(),
    route("POST", messages::keep::PATH, CLIENT, Role::Root, operator::keep),
    route("POST", messages::stoppable::PATH, CLIENT, Role::Root, operator::stoppable),
    route("POST", messages::release::PATH, CLIENT, Role::Root, operator::release),
    route("GET", messages::process::PATH, PEER, Role::Anyone, peer::process).also_under_repair().uncached(),
    route("GET", messages::process::SIGHTING_PATH, PEER, Role::Anyone, peer::sighting).also_under_repair(),
    route("POST", upkeep::repair::PATH, PEER, Role::Anyone, peer::repair).also_under_repair(),
    route("POST", protocol::REPORT_PATH, PEER, Role::Anyone, peer::report),
    route("POST", protocol::STOPPABLE_PATH, PEER, Role::Anyone, peer::stoppable),
];

/// The kind of listener on which a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Client,
    /// A listener of `--listen-metrics-urls`.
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
    /// True if the route's responses carry `Cache-Control: no-store`.
    is_uncached: bool,
}

type Handler = fn(&mut Server, &RouteRequest<'_>) -> RouteReply;

/// An HTTP request to one of the endpoints under `/quorate/`.
#[derive(Debug)]
pub struct RouteRequest<'a> {
    /// Identifies the request, so that a delayed response can be matched to it. On the peer port, this is the number
    /// inside the request's `RequestId`.
    pub token: u64,
    pub port: Port,
    pub origin: &'a Origin,
    pub http: &'a HttpRequest,
}

#[derive(Debug)]
pub enum RouteReply {
    Now(HttpResponse),
    /// The request asks about stopping a member, and is answered only when the leader has decided. If a peer has asked,
    /// the server sends the response itself. If a client has asked, the server emits exactly one [`auto::Event::Verdict`]
    /// with the request's token, which the driver turns into the response with [`verdict_response`].
    AfterVerdict(StopAction),
    /// The handler has no response yet. The server sends one later, so the caller of [`Server::serve_route`] need not do
    /// anything. Only routes of the peer port return this.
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

/// Returns the response for a caller that lacks a login or a permission.
fn denial(status: &Status) -> HttpResponse {
    text_error(if status.code == code::PERMISSION_DENIED { 403 } else { 401 }, &status.message)
}

impl Route {
    /// Returns the route for `path` on `port`, if there is one. `path` must already be normalized.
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
    /// Runs the route's handler, unless the request has the wrong method, its caller lacks the required role, or a repair
    /// of the member's data rules the route out.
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

    /// True if the caller has the role `root`, or authentication is disabled. Always false while the member is under
    /// repair or has yet to set the root password, because it then has no users to check the caller against.
    pub fn is_root(&mut self, origin: &Origin, http: &HttpRequest) -> bool {
        self.rights.has_data
            && !self.awaits_root()
            && self.with_api(|api, cx| api.check_role(Role::Root, origin, http, cx)).is_ok()
    }

    fn refuse_route(&mut self, route: &Route, request: &RouteRequest<'_>) -> Option<HttpResponse> {
        if request.http.method != route.method {
            return Some(method_not_allowed(route.method));
        }

        let allowed = self.with_api(|api, cx| api.check_role(route.role, request.origin, request.http, cx));
        if let Err(status) = allowed {
            return Some(denial(&status));
        }

        self.refuse_under_repair(Some(route))
    }

    /// Returns a 503 response if the member is repairing corrupt data, unless `route` is marked as served during a
    /// repair. Such a member runs on an empty log or database, which no client or peer must mistake for its real data.
    pub(super) fn refuse_under_repair(&self, route: Option<&Route>) -> Option<HttpResponse> {
        let is_served = self.rights.has_data || route.is_some_and(|route| route.is_served_under_repair);
        (!is_served).then(|| text_error(503, "this member is being repaired"))
    }
}
