//! The status notes that `etcdctl member list` shows for members that are being repaired, replaced or stopped, and for
//! hosts that are joining the cluster.

use serde::{Deserialize, Serialize};
use units::MemberId;

/// `GET` returns a list of [`MemberNote`]. Members that have no status note are left out.
pub const PATH: &str = "/quorate/members";

/// The peer URL that the leader gives a dead member, so that an empty host can register that member's real address.
/// Dialling this URL fails locally, without a DNS lookup.
pub fn placeholder_urls(id: MemberId) -> Vec<String> {
    vec![format!("unix://replaced-{id:x}:0")]
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberNote {
    /// The member's ID; `None` for a host without data that has not joined the cluster yet.
    pub id: Option<MemberId>,
    pub name: String,
    pub peer_urls: Vec<String>,
    pub note: String,
    /// True if the cluster will replace this member automatically when it stays unreachable and a host without data is
    /// available to take its place. False while the member is repairing its data.
    pub is_replaceable: bool,
}
