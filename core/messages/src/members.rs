//! The notes on the members and newcomers that are being repaired, replaced, admitted or stopped.

use serde::{Deserialize, Serialize};
use units::MemberId;

/// `GET` returns a list of [`MemberNote`]. A member on which there is nothing to note is not listed.
pub const PATH: &str = "/quorate/members";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberNote {
    /// `None` for a newcomer that is not a member yet.
    pub id: Option<MemberId>,
    pub name: String,
    pub peer_urls: Vec<String>,
    pub note: String,
    /// True if the cluster replaces the member by itself, once the member stays unreachable and an empty host waits.
    /// False during the member's repair, and from an earlier build.
    #[serde(default)]
    pub is_replaceable: bool,
}
