//! Tells the operator what to do about a cluster ID mismatch, and recognizes a copy of a member by its token.
//!
//! Both sides of a mismatch see the same rejections, but only one side has the wrong data. The log blames the local
//! data only if a majority of the configured members responds with the same foreign cluster ID. Incoming requests do
//! not count towards that majority, because anyone can send them.

use super::{context::Context, peers::PeerCounts};
use crate::{
    Mode,
    identity::{TOKEN, hex, parse_id, parse_member_id},
    throttle::throttled,
};
use link::http1::RequestHead;
use std::time::Duration;
use units::MemberId;

/// How long advice is delayed after a peer's first rejection. The other peers can respond in this time, so that one
/// rejection alone does not decide which side is wrong.
const SETTLE_TIME: Duration = Duration::from_secs(2);
const CAUSES: &str = "a wrong --initial-cluster, --initial-cluster-token or --initial-cluster-state at the first start, \
                      or a data directory from before a restore";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WrongSide {
    Local,
    Remote,
    Unknown,
}

impl WrongSide {
    /// Decides by majority which side has the wrong data.
    fn find(peers: PeerCounts) -> WrongSide {
        // The local member counts too: in the total, and as one that agrees.
        let is_majority = |members: usize| members * 2 > peers.total + 1;
        if is_majority(peers.agreeing + 1) {
            WrongSide::Remote
        } else if is_majority(peers.disagreeing) {
            WrongSide::Local
        } else {
            WrongSide::Unknown
        }
    }
}

/// Records that the peer `id` has refused a stream because the peer belongs to the cluster `cluster_id`. Logs advice
/// once the mismatch has lasted for [`SETTLE_TIME`].
pub(super) fn refused_by_other_cluster(cx: &mut Context, id: MemberId, cluster_id: u64) {
    let Some(since) = cx.peers.record_mismatch(id, cluster_id, cx.now) else { return };
    if cx.now < since + SETTLE_TIME {
        return;
    }

    let Some(endpoint) = cx.peers.endpoint(id) else { return };
    let side = WrongSide::find(cx.peers.count_by_cluster(cluster_id));
    advise(cx, side, &format!("the member at {}", endpoint.url), cluster_id);
}

/// Handles a request from another cluster. A member that has bootstrapped its own cluster by mistake has no peers
/// to dial, so incoming requests are its only sign of the mistake.
pub(super) fn called_by_other_cluster(cx: &mut Context, head: &RequestHead, cluster_id: u64) {
    if cx.peers.is_empty() {
        cx.counts.foreign_call();
        if let Some((id, urls)) =
            head.header("X-Server-From").and_then(parse_member_id).zip(head.header("X-PeerURLs"))
        {
            cx.outbox.unknown_caller(id, urls, true, cx.now);
        }
        advise(cx, WrongSide::Unknown, "the member that connects to it", cluster_id);
    }
}

fn advise(cx: &Context, side: WrongSide, remote: &str, cluster_id: u64) {
    let message = match side {
        WrongSide::Local => "this data belongs to another cluster than that of the other members",
        WrongSide::Remote => "a peer runs with the data of another cluster",
        WrongSide::Unknown => "this member and a peer belong to different clusters",
    };
    // This line is throttled by cluster, so the cluster ID takes the place of a member ID.
    if !cx.identity.throttle.allows(message, MemberId(cluster_id), cx.now) {
        return;
    }

    // Snapshots are in `<data directory>/member/snap`.
    let data_dir = cx.config.snap_dir.ancestors().nth(2).unwrap_or(&cx.config.snap_dir).display();
    let steps = match side {
        WrongSide::Local => {
            format!("if the others have the keys that you need: stop this member, move {data_dir}")
        }
        WrongSide::Remote => format!(
            "if its URL is right and you do not need its keys: stop {remote}, move its data directory"
        ),
        WrongSide::Unknown => format!(
            "keep whichever has the keys that you need, this member ({data_dir}) or {remote}; \
                 stop the other, move its data directory"
        ),
    };
    let state = match cx.config.mode {
        Mode::Manual => "existing",
        Mode::Auto | Mode::Newcomer => {
            "auto; after `quorate restore`, the old members do this themselves, or ask for `quorate cluster keep`"
        }
    };

    log::error!(
        "local-member-cluster-id" = cx.identity.cluster_id, "remote-peer-cluster-id":% = hex(cluster_id),
        "likely-cause" = CAUSES,
        action:% = format!("{steps} (and any --wal-dir) aside, start it with --initial-cluster-state {state}"),
        see = "docs/errors.md#members-belong-to-different-clusters"; "{message}"
    );
}

/// True if a caller with this cluster's ID has another token, and is not at its registered URLs.
pub(super) fn is_copy(cx: &Context, head: &RequestHead) -> bool {
    let digests = cx.config.token_digest.zip(head.header(TOKEN).and_then(parse_id));
    let sender = head.header("X-Server-From").and_then(parse_member_id).unwrap_or_default();
    let urls = head.header("X-PeerURLs").unwrap_or_default();
    let is_copy = digests.is_some_and(|(own, other)| own != other) && !cx.peers.is_at(sender, urls);

    if is_copy {
        throttled!(
            cx.identity.throttle,
            sender,
            warn!(
                "remote-peer-id":% = hex(sender), "remote-peer-urls" = urls,
                action = "if that member has only moved, correct its token; if it runs on a copy of the data, make \
                          it a separate cluster",
                see = "docs/restore.md#run-a-copy-of-a-cluster";
                "refused a copy of a member: it has another address and another --initial-cluster-token"
            )
        );
    }
    is_copy
}

#[cfg(test)]
mod tests {
    use super::{
        PeerCounts,
        WrongSide::{self, Local, Remote, Unknown},
    };

    #[test]
    fn only_a_majority_decides_which_side_is_wrong() {
        for (peers, agreeing, disagreeing, side) in [
            (1, 0, 1, Unknown),
            (2, 0, 1, Unknown),
            (2, 0, 2, Local),
            (2, 1, 1, Remote),
            (3, 1, 2, Unknown),
            (4, 1, 3, Local),
            (4, 2, 2, Remote),
        ] {
            assert_eq!(
                WrongSide::find(PeerCounts { total: peers, agreeing, disagreeing }),
                side,
                "{peers} {agreeing} {disagreeing}"
            );
        }
    }
}
