//! Decides from the results of the clone checks whether this process is the member.

/// Checks in a row that must find another process before this one is a clone. They are one heartbeat interval apart.
const DUPLICATES_MIN: u32 = 3;

/// The result so far of asking, again and again, which process answers at this member's registered peer URLs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CheckState {
    /// The first check has not ended.
    #[default]
    Pending,
    /// The last check has found no other process, or no check is needed.
    Clear,
    /// This many checks in a row have found another process with this member's ID.
    Duplicate(u32),
}

impl CheckState {
    /// Returns the state after one more check.
    pub fn after(self, has_found_duplicate: bool) -> CheckState {
        if has_found_duplicate { CheckState::Duplicate(self.duplicates() + 1) } else { CheckState::Clear }
    }

    /// Drops a suspicion that can no longer be checked. A pending first check stays pending.
    pub fn forget_duplicates(&mut self) {
        if let CheckState::Duplicate(_) = self {
            *self = CheckState::Clear;
        }
    }

    #[inline]
    fn duplicates(self) -> u32 {
        match self {
            CheckState::Duplicate(checks) => checks,
            CheckState::Pending | CheckState::Clear => 0,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Facts {
    /// The checks from this member's own host.
    pub direct: CheckState,
    /// The checks that its peers make for it.
    pub indirect: CheckState,
    /// True if the first direct check is pending, and this process advertises other URLs than the registered ones.
    pub starts_elsewhere: bool,
    /// True if the process at the registered URLs has another `--initial-cluster-token`.
    pub has_other_cluster_token: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No other process was found.
    Genuine,
    /// The member restarts at its registered address, and runs without waiting for the first check. But it must not take
    /// itself for damaged, or begin a repair, before that check: a clone is always behind its original.
    Unchecked,
    /// Another process may be the member. This one stays out of raft, and serves no clients.
    Suspect,
    /// Another process is the member. This one exits; under `auto` it sets its data aside and joins again.
    Clone,
    /// Another process is the member, and has another cluster token. This one belongs to another deployment, so it exits
    /// with its data in place. If it stayed, it would keep taking the original's raft streams.
    Copy,
}

impl Verdict {
    #[inline]
    pub fn suspends_raft(self) -> bool {
        matches!(self, Verdict::Suspect | Verdict::Clone | Verdict::Copy)
    }
}

#[inline]
pub fn judge(facts: Facts) -> Verdict {
    let duplicates = facts.direct.duplicates().max(facts.indirect.duplicates());
    if duplicates >= DUPLICATES_MIN {
        return if facts.has_other_cluster_token { Verdict::Copy } else { Verdict::Clone };
    }

    match (facts.direct, facts.indirect) {
        (CheckState::Duplicate(_), _) | (_, CheckState::Duplicate(_)) => Verdict::Suspect,
        // A clone that acknowledged entries before the first check would make the original seem to have lost them.
        (_, CheckState::Pending) => Verdict::Suspect,
        (CheckState::Pending, CheckState::Clear) if facts.starts_elsewhere => Verdict::Suspect,
        (CheckState::Pending, CheckState::Clear) => Verdict::Unchecked,
        (CheckState::Clear, CheckState::Clear) => Verdict::Genuine,
    }
}

#[cfg(test)]
mod tests {
    use super::{CheckState::*, *};

    #[test]
    fn verdicts() {
        let clear =
            Facts { direct: Clear, indirect: Clear, starts_elsewhere: false, has_other_cluster_token: false };
        for (facts, expected) in [
            (clear, Verdict::Genuine),
            (Facts { has_other_cluster_token: true, ..clear }, Verdict::Genuine),
            (Facts { direct: Pending, ..clear }, Verdict::Unchecked),
            (Facts { direct: Pending, starts_elsewhere: true, ..clear }, Verdict::Suspect),
            (Facts { indirect: Pending, ..clear }, Verdict::Suspect),
            (Facts { direct: Duplicate(1), ..clear }, Verdict::Suspect),
            (Facts { indirect: Duplicate(1), ..clear }, Verdict::Suspect),
            (Facts { direct: Duplicate(2), indirect: Duplicate(2), ..clear }, Verdict::Suspect),
            (Facts { direct: Duplicate(3), has_other_cluster_token: true, ..clear }, Verdict::Copy),
            (Facts { direct: Duplicate(3), ..clear }, Verdict::Clone),
            (Facts { direct: Pending, indirect: Duplicate(3), ..clear }, Verdict::Clone),
        ] {
            assert_eq!(judge(facts), expected, "{facts:?}");
        }
    }

    #[test]
    fn only_duplicates_in_a_row_count() {
        assert_eq!(Pending.after(true).after(true), Duplicate(2));
        assert_eq!(Duplicate(2).after(false).after(true), Duplicate(1));
    }
}
