//! The handlers of `/quorate/top`, `/quorate/limits`, `/quorate/moves` and `/quorate/usage`, which show a member's request
//! load and what fills its database. Keys are written as Go string literals.

use super::{RouteReply, RouteRequest, Server, denial};
use api::usage::Progress;
use call::{
    HttpResponse,
    http::{json, text_error},
};
use messages::{
    limits::{self, RULES_MAX},
    moves,
    usage::{Done, PREFIX_BYTES_MAX, Running},
};
use mvcc::Tally;
use notation::{path::query_values, quote, unquote};
use proto::{keys::KeyRange, method::Role};

/// Maximum number of key prefixes in a response of `/quorate/usage`. The main loop encodes the response, so it must be small.
const GROUPS_MAX: usize = 1000;

pub(super) fn top(server: &mut Server, _: &RouteRequest<'_>) -> RouteReply {
    RouteReply::Now(json(&server.api.activity(&server.member, server.now)))
}

pub(super) fn limits(server: &mut Server, request: &RouteRequest<'_>) -> RouteReply {
    let literal = query_values(&request.http.query, "prefix").pop();
    let Some(scope) = literal.map_or(Some(Vec::new()), |literal| unquote(literal.as_bytes())) else {
        return RouteReply::Now(text_error(400, "the only parameter is prefix=\"PREFIX\""));
    };
    let allowed = server.with_api(|api, cx| match &scope[..] {
        [] => api.check_role(Role::Root, request.origin, request.http, cx),
        prefix => api.check_write(&KeyRange::prefix(prefix), request.origin, request.http, cx),
    });
    if let Err(status) = allowed {
        return RouteReply::Now(denial(&status));
    }

    let Server { member, api, upkeep, now, .. } = server;
    let state = member.state();
    let (uses, omitted) = state.limits().fullest(&scope, RULES_MAX, *now);
    RouteReply::Now(json(&limits::Report {
        member_id: member.settings().member_id,
        revision: state.revision(),
        rules: state.limits().rules(&scope),
        uses,
        omitted,
        ignored: if scope.is_empty() { state.limits().ignored() } else { Vec::new() },
        refuses_new_folders: api.refuses_new_folders(member),
        quota_bytes: member.settings().quota_bytes,
        compacts: member.compacts_automatically()
            || upkeep.space().reclaims()
            || state.mvcc().compact_revision() > 0,
        knows_separate_rules: true,
        moves: if scope.is_empty() { state.moves().unfinished() } else { Vec::new() },
    }))
}

pub(super) fn moves(server: &mut Server, request: &RouteRequest<'_>) -> RouteReply {
    let Some(prefix) =
        query_values(&request.http.query, "prefix").pop().and_then(|it| unquote(it.as_bytes()))
    else {
        return RouteReply::Now(text_error(400, "the only parameter is prefix=\"PREFIX\""));
    };

    let Server { member, api, .. } = server;
    let state = member.state();
    RouteReply::Now(json(&moves::Report {
        member_id: member.settings().member_id,
        revision: state.revision(),
        has_snapshot: member.has_snapshot_past_moves(),
        compacts_by_revision: member.compacts_by_revision(),
        txn_ops_max: api.config().txn_ops_max,
        request_bytes_max: member.settings().request_bytes_max,
        database_bytes: state.read_tx().size_in_use(),
        quota_bytes: member.settings().quota_bytes,
        shared_lease: state.leases().iter().find(|lease| lease.straddles(&prefix)).map(|lease| lease.id),
    }))
}

/// Handles `/quorate/usage`. Starts a background scan that sums the database's space by key prefix, or polls a running
/// scan if the parameter `walk` gives its ID. The HTTP status is 202 until the result is ready.
pub(super) fn usage(server: &mut Server, request: &RouteRequest<'_>) -> RouteReply {
    let value = |name| query_values(&request.http.query, name).pop();
    let number = |name| value(name)?.parse::<usize>().ok().filter(|number| *number > 0);
    let prefix = value("prefix").and_then(|literal| unquote(literal.as_bytes()));
    let walk = value("walk").and_then(|id| u64::from_str_radix(&id, 16).ok());

    RouteReply::Now(match (walk, prefix, number("depth"), number("limit")) {
        (Some(id), None, None, None) => poll(server, id),
        (None, Some(prefix), ..) if prefix.len() > PREFIX_BYTES_MAX => {
            text_error(400, &format!("the prefix has more than {PREFIX_BYTES_MAX} bytes"))
        }
        (None, Some(prefix), Some(depth), Some(limit @ ..=GROUPS_MAX)) => {
            let tally = Tally::new(&prefix, depth, Tally::USUAL_BYTES.min(server.api.budget().limit() / 4));
            match server.api.walks().begin(tally, limit, &mut server.member, server.now) {
                Some((id, job)) => {
                    server.out.reads.push(job);
                    poll(server, id)
                }
                None => text_error(429, "other clients are measuring the usage; try again"),
            }
        }
        _ => text_error(
            400,
            "the parameters are prefix=\"PREFIX\", depth=N and limit=N up to 1000; or walk=ID",
        ),
    })
}

fn poll(server: &mut Server, id: u64) -> HttpResponse {
    match server.api.walks().poll(id, server.now) {
        None => text_error(410, "this walk has ended"),
        Some(Progress::Compacted) => text_error(409, "a compaction has overtaken this walk"),
        Some(Progress::Reading { read_bytes }) => {
            let bytes_in_use = server.member.state().read_tx().size_in_use();
            HttpResponse {
                status: 202,
                ..json(&Running { walk: notation::hex(id), read_bytes, bytes_in_use })
            }
        }
        Some(Progress::Done { revision, largest }) => {
            let groups = largest.groups.iter().map(|(name, sums)| (quote(name), *sums)).collect();
            json(&Done { revision, groups, total: largest.total, exact: largest.is_exact })
        }
    }
}
