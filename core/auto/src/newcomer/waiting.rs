//! Groups an empty host's reasons for waiting into the few kinds that the metrics distinguish.

use super::Newcomer;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitKind {
    /// The host has never seen a cluster, and cannot bootstrap one yet.
    Founding,
    /// The host has seen a cluster before, but currently finds none that it can ask to join.
    Cluster,
    /// A cluster with a leader has not admitted the host, although it may lack a voter.
    Admission,
    /// The cluster has all its voters, so the host stays empty until a voter has to be replaced.
    Spare,
}

impl WaitKind {
    pub const ALL: [WaitKind; 4] =
        [WaitKind::Founding, WaitKind::Cluster, WaitKind::Admission, WaitKind::Spare];

    pub fn label(self) -> &'static str {
        match self {
            WaitKind::Founding => "founding",
            WaitKind::Cluster => "cluster",
            WaitKind::Admission => "admission",
            WaitKind::Spare => "spare",
        }
    }
}

impl Newcomer {
    /// True if the host has looked for its cluster, and only an operator or a failure can end its wait.
    pub fn is_settled(&self) -> bool {
        let awaits_operator = !self.waiting.reason.is_empty() && self.check_may_found(None).is_err();
        match self.wait_kind() {
            WaitKind::Founding => awaits_operator,
            kind => kind == WaitKind::Spare,
        }
    }

    pub fn wait_kind(&self) -> WaitKind {
        match self.target {
            0 if self.ticket.joins_only => WaitKind::Cluster,
            0 => WaitKind::Founding,
            _ if self.waiting.is_spare => WaitKind::Spare,
            _ => WaitKind::Admission,
        }
    }
}
