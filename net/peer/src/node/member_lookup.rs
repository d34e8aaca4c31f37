//! Fetches the member list from a known member when an unknown sender presents the local cluster ID.
//!
//! The sender's own claims, such as its URLs, are never trusted. If the fetched list contains the sender, the transport
//! accepts it, even before the local member has applied the membership change. Any other sender is still rejected.

use super::{
    context::{Context, Task},
    outgoing::{Exchange, ExchangeError, Purpose},
};
use crate::{
    ReceivedResponse,
    endpoint::{Endpoint, Picker},
};
use bytes::BytesMut;
use call::peer::Member;
use link::http1::{Framing, put_request};
use std::time::{Duration, Instant};
use units::MemberId;

/// Minimum time between lookups, and the timeout of each.
const INTERVAL: Duration = Duration::from_secs(1);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub(super) struct MemberLookup {
    /// The URLs to use while no member is known.
    seeds: Option<Picker>,
    /// Members are queried in round-robin order, continuing after this ID.
    last_member: MemberId,
    next_at: Instant,
}

impl MemberLookup {
    pub(super) fn new(seed_urls: &[String], now: Instant) -> MemberLookup {
        MemberLookup { seeds: Picker::parse(seed_urls).ok(), last_member: MemberId::NONE, next_at: now }
    }

    /// Starts a lookup, unless the previous one started less than [`INTERVAL`] ago.
    pub(super) fn start(&mut self, cx: &mut Context) {
        if cx.now < self.next_at {
            return;
        }

        let endpoint = match (cx.peers.next_after(self.last_member), &self.seeds) {
            (Some((id, endpoint)), _) => {
                self.last_member = id;
                endpoint
            }
            (None, Some(seeds)) => seeds.pick().clone(),
            (None, None) => return,
        };
        self.next_at = cx.now + INTERVAL;

        let mut request = BytesMut::new();
        put_request(&mut request, "GET", "/members", endpoint.authority(), &[], Framing::Length(0));
        cx.queue(Task::Exchange(Exchange {
            purpose: Purpose::MemberLookup,
            endpoint,
            request: request.freeze(),
            response_bytes_max: RESPONSE_BYTES_MAX,
            deadline: self.next_at,
            uses_read_timeout: true,
        }));
    }

    pub(super) fn on_result(
        &mut self,
        cx: &mut Context,
        endpoint: &Endpoint,
        result: Result<ReceivedResponse, ExchangeError>,
    ) {
        match result.map_err(|error| error.to_string()).and_then(|response| parse_members(cx, &response)) {
            Ok(members) => {
                for member in members {
                    if !cx.peers.is_removed(member.id) {
                        cx.peers.add_remote(member.id, &member.peer_urls);
                    }
                }
            }
            Err(error) => {
                log::warn!(address:% = endpoint.url, error = error; "failed to ask a member who the others are");
                if let Some(seeds) = &mut self.seeds {
                    seeds.unreachable(endpoint);
                }
            }
        }
    }
}

fn parse_members(cx: &Context, response: &ReceivedResponse) -> Result<Vec<Member>, String> {
    if response.status != 200 || response.header("X-Etcd-Cluster-ID") != Some(&cx.identity.cluster_id) {
        return Err(format!("status {}, or another cluster", response.status));
    }

    // Go encodes a nil slice as `null`.
    let members: Option<Vec<Member>> =
        serde_json::from_slice(&response.body).map_err(|error| error.to_string())?;
    Ok(members.unwrap_or_default())
}
