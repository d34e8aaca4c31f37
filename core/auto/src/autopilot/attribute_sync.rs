//! Makes sure that every member knows which members run under `auto`.
//!
//! Go etcd does not store that attribute. So a member lacks it for some peers after it was converted from Go, or has got
//! its database from a Go leader. Both end with a new attribute or a new leader, and the leader then compares the reports.
//! Each member knows at least its own attribute.

use super::{
    Context,
    step::{Step, StepKind, may_have_attributes_after},
};
use crate::{protocol::MemberReport, round::Answer, round::Round};
use state::Membership;
use units::{Index, MemberId};

/// A report counts only if its member has at most this many entries left to apply. The leader reads all of them.
const LAG_ENTRIES_MAX: u64 = 5000;

pub(super) fn auto_members(members: &Membership) -> Vec<MemberId> {
    members.iter().filter(|member| member.attributes.is_auto).map(|member| member.id).collect()
}

#[derive(Debug, Default)]
pub(super) struct AttributeSync {
    /// The members under `auto` according to the last inspection in which all members agreed.
    agreed: Option<Vec<MemberId>>,
}

impl AttributeSync {
    /// Call this in every tick. An attribute may change and change back between two inspections.
    pub fn watch(&mut self, members: &Membership) {
        self.agreed.take_if(|agreed| *agreed != auto_members(members));
    }

    pub fn is_due(&self) -> bool {
        self.agreed.is_none()
    }

    /// Returns the step that repeats an attribute which only some members know. `commit` is the index at the round's start.
    pub fn next_step(&mut self, round: &Round, commit: Index, cx: &Context<'_>) -> Option<Step> {
        let members = cx.member.state().members();
        let settings = cx.member.settings();
        let own = auto_members(members);

        let mut reports = Vec::<&MemberReport>::new();
        let mut is_complete = true;
        for peer in members.iter().filter(|peer| peer.id != settings.member_id) {
            match round.member(settings.cluster_id, peer.id) {
                Some(report) if commit.since(report.applied_index) <= LAG_ENTRIES_MAX => reports.push(report),
                // A peer that cannot report, such as Go etcd, is not waited for.
                _ => is_complete &= matches!(round.answers.get(&peer.peer_urls), Some(Answer::Legacy)),
            }
        }

        let lists = || reports.iter().filter_map(|report| report.auto_members.as_ref()).chain([&own]);
        if is_complete && lists().all(|list| *list == own) {
            self.agreed = Some(own);
            return None;
        }

        // A difference means nothing if a newer entry explains it.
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
