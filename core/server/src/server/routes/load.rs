//! The handlers of the routes that show what fills and loads a member. Keys travel as Go's string literals.

use super::{RouteReply, RouteRequest, Server};
use api::usage::Progress;
use call::{
    HttpResponse,
    http::{json, text_error},
};
use messages::usage::{Done, PREFIX_BYTES_MAX, Running};
use mvcc::Tally;
use notation::{path::query_values, quote, unquote};

/// Limits the groups in a response, which the main loop encodes.
const GROUPS_MAX: usize = 1000;

pub(super) fn top(server: &mut Server, _: &RouteRequest<'_>) -> RouteReply {
    RouteReply::Now(json(&server.api.activity(&server.member, server.now)))
}

/// Begins a walk, or polls one. The status is 202 until the result is ready.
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
