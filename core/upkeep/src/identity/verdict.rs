//! Decides whether this process is the real member or a *clone*, which runs on a copy of the member's disk.

/// This process counts as running on a copied disk once this many consecutive checks have found another process with its
/// member ID at its registered peer URLs. The checks are one heartbeat interval apart.
const DUPLICATES_MIN: u32 = 3;

/// The result so far of asking, again and again, which process answers at this member's registered peer URLs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CheckState {
    /// The first request to this member's registered peer URLs, to see which process answers there, has not finished.
    #[default]
    Pending,
    /// The latest request to this member's registered peer URLs has found no other process with its ID, or no request is needed.
    Clear,
    /// This many checks in a row have found another process with this member's ID.
    Duplicate(u32),
}

impl CheckState {
    /// Returns the state after one more search for another process with this member's ID.
    pub fn after(self, has_found_duplicate: bool) -> CheckState {
        if has_found_duplicate { CheckState::Duplicate(self.duplicates() + 1) } else { CheckState::Clear }
    }

    /// Forgets that another process with this member's ID was found. Used when the search for it cannot be repeated, so
    /// that the finding could never be confirmed or cleared. `Pending` stays as it is.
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
    /// Whether this process has found another one with its member ID, by querying its own registered peer URLs.
    pub direct: CheckState,
    /// Whether the peers have found another process with this member's ID, by querying this member's registered peer URLs.
    pub indirect: CheckState,
    /// True if this process advertises other peer URLs than the registered ones, and does not know yet who answers at the latter.
    pub starts_elsewhere: bool,
    /// True if the process that answers at this member's registered peer URLs has a different `--initial-cluster-token`
    /// than this process.
    pub has_other_cluster_token: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No other process with this member's ID was found.
    Genuine,
    /// It is not known yet whether another process has this member's ID. This process runs meanwhile, because it has
    /// restarted at the member's registered address. Until the answer is known, it must not take missing log entries for
    /// corruption, or begin a repair: a process on a copied disk always lacks entries.
    Unchecked,
    /// Another process may be the real member, and this process may run on a copy of its disk. This process stays out of
    /// raft, and serves no clients.
    Suspect,
    /// Another process is the real member, and this process runs on a copy of its disk. This process exits; in `auto`
    /// mode it moves its data aside and joins as a new member.
    Clone,
    /// This process runs on a copy of the real member's disk, but with a different cluster token, so it belongs to
    /// another deployment. It exits with its data in place. If it kept running, it would keep taking over the real
    /// member's raft streams.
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
        // Stay out of raft until the peers have checked which process they reach at this member's URLs. If this process
        // ran on a copied disk and acknowledged entries, the real member would seem to have lost those entries.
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
