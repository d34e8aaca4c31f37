//! Makes sure that every member knows which members run with `--initial-cluster-state=auto`.
//!
//! Go etcd does not store the member attribute `is_auto`. So a member lacks it for some peers after it was converted
//! from Go etcd, or has received a snapshot from a Go leader. In both cases the attributes or the leader change
//! afterwards, and the leader then compares what the members report. Each member knows at least its own attribute.

use super::{
    Context,
    step::{Step, StepKind, may_have_attributes_after},
};
use crate::{protocol::MemberReport, round::Answer, round::Round};
use state::Membership;
use units::{Index, MemberId};

/// When the leader compares the members' views of who runs in `auto` mode, it ignores a member that has more than this
/// many entries left to apply. It would have to scan all those entries for changes of member attributes.
const LAG_ENTRIES_MAX: u64 = 5000;

pub(super) fn auto_members(members: &Membership) -> Vec<MemberId> {
    members.iter().filter(|member| member.attributes.is_auto).map(|member| member.id).collect()
}

#[derive(Debug, Default)]
pub(super) struct AttributeSync {
    /// The IDs of the members that run in `auto` mode, once all members have reported the same list of such IDs. `None`
    /// while the leader has yet to compare the members' lists.
    agreed: Option<Vec<MemberId>>,
}

impl AttributeSync {
    /// Makes the leader compare the members' lists of who runs in `auto` mode again, if its own list has changed. Call
    /// this in every tick, because the list may change and change back between two polls of the members.
    pub fn watch(&mut self, members: &Membership) {
        self.agreed.take_if(|agreed| *agreed != auto_members(members));
    }

    pub fn is_due(&self) -> bool {
        self.agreed.is_none()
    }

    /// Looks for a member whose attribute `is_auto` is known to only some members, and returns the change that publishes
    /// that attribute again. `round` has the members' reports, and `commit` is the commit index at which they were
    /// requested.
    pub fn next_step(&mut self, round: &Round, commit: Index, cx: &Context<'_>) -> Option<Step> {
        let members = cx.member.state().members();
        let settings = cx.member.settings();
        let own = auto_members(members);

        let mut reports = Vec::<&MemberReport>::new();
        let mut is_complete = true;
        for peer in members.iter().filter(|peer| peer.id != settings.member_id) {
            match round.member(settings.cluster_id, peer.id) {
                Some(report) if commit.since(report.applied_index) <= LAG_ENTRIES_MAX => reports.push(report),
                // A peer without a usable report leaves the comparison of the members' lists incomplete, unless it is Go
                // etcd, which can never report.
                _ => is_complete &= matches!(round.answers.get(&peer.peer_urls), Some(Answer::Go)),
            }
        }

        let lists = || reports.iter().map(|report| &report.auto_members).chain([&own]);
        if is_complete && lists().all(|list| *list == own) {
            self.agreed = Some(own);
            return None;
        }

        // Members may disagree on who runs in `auto` mode merely because some have not applied an attribute change yet.
        // That needs no fix, so find the lowest applied index, and skip any member whose attributes may have changed
        // after it.
        let oldest =
            reports.iter().map(|report| report.applied_index).fold(cx.member.applied_index(), Index::min);
        let is_forgotten = |id: MemberId| {
            let lists_member = |report: &&MemberReport| report.members.iter().any(|member| member.id == id);
            lists().any(|list| list.contains(&id))
                && lists().any(|list| !list.contains(&id))
                && reports.iter().all(lists_member)
                && !may_have_attributes_after(cx.member, id, oldest)
        };

        members
            .iter()
            .find(|member| is_forgotten(member.id))
            .map(|member| Step::new(StepKind::Announce, member))
    }
}
