//! Part of `--strict-reconfig-check`: after a membership change, the started voters must form a quorum. A voter counts
//! as *started* once it has published its name. The caller checks separately that the voters are connected.

use super::Membership;
use units::MemberId;

/// After the change, the started voters would not form a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("etcdserver: re-configuration failed due to not enough started members")]
pub struct NotEnoughStarted;

impl Membership {
    /// Checks that a voter can be added. A started single-voter cluster may always add a second.
    pub fn ready_to_add_voter(&self) -> Result<(), NotEnoughStarted> {
        let voters = self.voters().count() + 1;
        let started = self.voters().filter(|m| m.is_started()).count();
        if started == 1 && voters == 2 { Ok(()) } else { quorum(voters, started) }
    }

    /// Checks that a member can be removed. A learner always can.
    pub fn ready_to_remove(&self, id: MemberId) -> Result<(), NotEnoughStarted> {
        if self.get(id).is_some_and(|member| member.is_learner) {
            return Ok(());
        }
        let others = || self.voters().filter(|member| member.id != id);
        quorum(others().count(), others().filter(|m| m.is_started()).count())
    }

    /// Checks that the started voters still form a quorum after a learner is promoted. The learner counts as started.
    pub fn ready_to_promote(&self) -> Result<(), NotEnoughStarted> {
        quorum(self.voters().count() + 1, self.voters().filter(|m| m.is_started()).count() + 1)
    }
}

fn quorum(voters: usize, started: usize) -> Result<(), NotEnoughStarted> {
    if started >= units::quorum(voters) { Ok(()) } else { Err(NotEnoughStarted) }
}

#[cfg(test)]
mod tests {
    use super::super::{Attributes, Member};
    use super::*;

    fn cluster(members: &str) -> Membership {
        // One letter per member: S started voter, u unstarted voter, l learner.
        let mut membership = Membership::default();
        for (id, kind) in (1..).map(MemberId).zip(members.chars()) {
            let name = if kind == 'S' { "started" } else { "" };
            let attributes = Attributes { name: name.into(), ..Attributes::default() };
            let member = Member { id, is_learner: kind == 'l', attributes, ..Member::default() };
            membership.members.insert(id, member);
        }
        membership
    }

    #[test]
    fn started_quorums() {
        // Columns: the members; whether a voter may be added, the first member removed, and a learner promoted.
        for (members, add, remove, promote) in [
            ("S", true, false, true),
            ("u", false, false, false),
            ("SS", true, true, true),
            ("Su", false, false, true),
            ("SuS", false, false, true),
            ("SSS", true, true, true),
            ("lS", true, true, true),
            ("uSS", false, true, true),
        ] {
            let membership = cluster(members);
            assert_eq!(membership.ready_to_add_voter().is_ok(), add, "add to {members}");
            assert_eq!(membership.ready_to_remove(MemberId(1)).is_ok(), remove, "remove from {members}");
            assert_eq!(membership.ready_to_promote().is_ok(), promote, "promote in {members}");
        }
    }
}
