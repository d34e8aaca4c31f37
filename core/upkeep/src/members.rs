//! Queries about the membership that several background checks share.

use crate::{Response, status};
use call::peer;
use member::Member;
use notation::hex;
use units::MemberId;

/// etcd's route for the member list, on the peer port.
pub const MEMBERS_PATH: &str = "/members";

/// The number of voters that form a majority.
pub fn quorum(member: &Member) -> usize {
    units::quorum(member.state().members().voters().count())
}

/// The members other than the local one, learners included.
pub fn peers(member: &Member) -> impl Iterator<Item = &state::member::Member> {
    member.state().members().iter().filter(|peer| peer.id != member.settings().member_id)
}

/// Returns the members' names, separated by commas, for a log line.
pub fn names(ids: impl IntoIterator<Item = MemberId>, member: &Member) -> String {
    let name = |id| member.state().members().get(id).map_or(hex(id), |peer| peer.name_or_id());
    ids.into_iter().map(name).collect::<Vec<_>>().join(", ")
}

/// Returns the entry for `member_id`, if the response is a member list from cluster `cluster_id`.
pub fn listed(response: &Response, cluster_id: u64, member_id: MemberId) -> Option<peer::Member> {
    if response.as_ref().ok()?.header("X-Etcd-Cluster-ID")? != hex(cluster_id) {
        return None;
    }

    let members: Vec<peer::Member> = status::parse(response)?;
    members.into_iter().find(|member| member.id == member_id)
}
