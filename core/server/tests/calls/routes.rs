//! The routes under `/quorate/`: who may call each of them, and which refusal comes first.

use crate::{
    cluster::{Cluster, LEADER},
    cluster_with_users,
    hosts::Hosts,
    repairs::with_damaged,
};
use call::{HttpRequest, HttpResponse, Origin};
use server::{Port, ROUTES, Route, RouteReply, RouteRequest, Server};

/// A caller's certificate name and token.
type Caller = (Option<&'static str>, Option<&'static str>);

/// An anonymous caller, one with an invalid token, an ordinary user, and root.
const CALLERS: [Caller; 4] =
    [(None, None), (None, Some("forged")), (Some("alice"), None), (Some("root"), None)];

// The status that refuses each of the callers, if any.
const ANYONE: [Option<u16>; 4] = [None; 4];
const USER: [Option<u16>; 4] = [Some(401), Some(401), None, None];
const ROOT: [Option<u16>; 4] = [Some(401), Some(401), Some(403), None];

fn leader(cluster: &mut Cluster) -> &mut Server {
    &mut cluster.processes[LEADER].server
}

fn send(
    server: &mut Server,
    route: &Route,
    port: Port,
    method: &str,
    (name, token): Caller,
) -> Option<HttpResponse> {
    let http = &HttpRequest {
        method: method.into(),
        path: route.path.into(),
        query: String::new(),
        headers: token.map(|token| ("Authorization".into(), token.into())).into_iter().collect(),
        body: Default::default(),
    };
    let origin = &Origin { common_name: name.map(Into::into), ..Origin::default() };
    match server.serve_route(route, &RouteRequest { token: 1, port, origin, http }) {
        RouteReply::Now(response) => Some(response),
        RouteReply::AfterVerdict(_) | RouteReply::Later => None,
    }
}

fn refusals(cluster: &mut Cluster, route: &Route, port: Port) -> [Option<u16>; 4] {
    CALLERS.map(|caller| {
        let status = send(leader(cluster), route, port, route.method, caller)?.status;
        [401, 403].contains(&status).then_some(status)
    })
}

fn routes_by_port() -> impl Iterator<Item = (&'static Route, Port)> {
    ROUTES.iter().flat_map(|route| route.ports.iter().map(move |port| (route, *port)))
}

/// The expectation does not come from the table, so that a mistaken row fails. A new route passes unlisted if reading needs
/// a user, and writing needs root.
#[test]
fn each_route_enforces_its_role() {
    let mut cluster = cluster_with_users();
    for (route, port) in routes_by_port() {
        let expected = match (port, route.method, route.path) {
            (Port::Peer, _, _) | (_, "GET", "/quorate/log") => ANYONE,
            (
                _,
                _,
                "/quorate/limits" | "/quorate/moves" | "/quorate/settings" | "/quorate/top"
                | "/quorate/usage",
            ) => ROOT,
            (_, "GET", _) => USER,
            _ => ROOT,
        };
        assert_eq!(refusals(&mut cluster, route, port), expected, "{port:?} {}", route.path);
    }
}

#[test]
fn without_authentication_every_route_is_open() {
    let mut cluster = Cluster::start();
    for (route, port) in routes_by_port() {
        assert_eq!(refusals(&mut cluster, route, port), ANYONE, "{port:?} {}", route.path);
    }
}

#[test]
fn a_wrong_method_is_refused_before_the_caller() {
    let mut cluster = cluster_with_users();
    for (route, port) in routes_by_port() {
        let response = send(leader(&mut cluster), route, port, "DELETE", CALLERS[0]).unwrap();
        assert_eq!(response.status, 405, "{}", route.path);
        assert!(response.headers.contains(&("Allow", route.method.into())), "{response:?}");
    }
}

#[test]
fn no_row_hides_another() {
    for (route, port) in routes_by_port() {
        assert!(route.path.starts_with("/quorate/"), "{}", route.path);
        assert!(std::ptr::eq(Route::find(port, route.path).unwrap(), route), "{port:?} {}", route.path);
    }
}

#[test]
fn only_the_client_port_names_the_directories() {
    let mut cluster = Cluster::start_with(|config| config.upkeep.process.data_dir = Some("/data".into()));
    for (port, expected) in [(Port::Client, Some("/data")), (Port::Metrics, None)] {
        let route = Route::find(port, "/quorate/log").unwrap();
        let body = send(leader(&mut cluster), route, port, "GET", CALLERS[0]).unwrap().body;
        let survivor: serde_json::Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(survivor["data_dir"].as_str(), expected);
    }
}

#[test]
fn with_authentication_only_root_gets_the_directories() {
    let mut cluster = Cluster::start_with(|config| config.upkeep.process.data_dir = Some("/data".into()));
    crate::add_users(&mut cluster);
    let route = Route::find(Port::Client, "/quorate/log").unwrap();
    let is_shown = CALLERS.map(|caller| {
        let body = send(leader(&mut cluster), route, Port::Client, "GET", caller).unwrap().body;
        serde_json::from_slice::<messages::log::Survivor>(&body).unwrap().data_dir.is_some()
    });
    assert_eq!(is_shown, [false, false, false, true]);
}

#[test]
fn a_member_under_repair_serves_only_the_routes_that_need_none_of_its_data() {
    let mut hosts = with_damaged(Hosts::default(), "abc", data_dir::Part::Log);
    let served = [messages::process::PATH, messages::process::SIGHTING_PATH, upkeep::repair::PATH];
    for (route, port) in routes_by_port() {
        let response = send(&mut hosts.all[0].server, route, port, route.method, CALLERS[0]);
        let is_served = response.is_none_or(|response| response.status != 503);
        assert_eq!(is_served, served.contains(&route.path), "{port:?} {}", route.path);
    }
}

#[test]
fn only_the_load_and_the_process_forbid_caching() {
    let mut cluster = Cluster::start();
    let uncached = [
        messages::top::PATH,
        messages::limits::PATH,
        messages::moves::PATH,
        messages::usage::PATH,
        messages::process::PATH,
    ];
    for (route, port) in routes_by_port() {
        let response = send(leader(&mut cluster), route, port, route.method, CALLERS[0]);
        let is_uncached =
            response.is_some_and(|response| response.headers.contains(&("Cache-Control", "no-store".into())));
        assert_eq!(is_uncached, uncached.contains(&route.path), "{port:?} {}", route.path);
    }
}
