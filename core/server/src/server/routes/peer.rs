//! The handlers of the `/quorate/` routes on the peer port. Other members call them, and so do hosts without data that
//! want to join the cluster.

use super::{RouteReply, RouteRequest, Server};
use auto::protocol::{self, StopQuery};
use call::{http::json, peer::RequestId};

pub(super) fn process(server: &mut Server, _: &RouteRequest<'_>) -> RouteReply {
    RouteReply::Now(server.with_upkeep(|upkeep, cx| upkeep.describe_process(cx)))
}

pub(super) fn sighting(server: &mut Server, request: &RouteRequest<'_>) -> RouteReply {
    server.with_upkeep(|upkeep, cx| upkeep.on_indirect_check(RequestId(request.token), request.http, cx));
    RouteReply::Later
}

pub(super) fn repair(server: &mut Server, request: &RouteRequest<'_>) -> RouteReply {
    RouteReply::Now(server.with_upkeep(|upkeep, cx| upkeep.answer_repair_query(request.http, cx)))
}

pub(super) fn report(server: &mut Server, request: &RouteRequest<'_>) -> RouteReply {
    RouteReply::Now(match protocol::parse(request.http) {
        Ok(query) => json(&server.autopilot.report(query, &server.member, server.now)),
        Err(refusal) => refusal,
    })
}

pub(super) fn stoppable(server: &mut Server, request: &RouteRequest<'_>) -> RouteReply {
    let query: StopQuery = match protocol::parse(request.http) {
        Ok(query) => query,
        Err(refusal) => return RouteReply::Now(refusal),
    };

    let action = query.action;
    server.autopilot.on_stop_query(RequestId(request.token), query, &server.member, server.now);
    RouteReply::AfterVerdict(action)
}
