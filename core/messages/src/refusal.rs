//! The reasons for which a running member refuses clients' reads and writes. Tools read them from a metric.

use std::fmt;

/// Why a member's data cannot be served until an operator acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientRefusal {
    /// The member's data differs from that of a majority of the members.
    Outvoted,
    /// The member has no leader, and a new cluster has been restored from the data of this member's cluster.
    Superseded,
}

impl ClientRefusal {
    pub const ALL: [ClientRefusal; 2] = [ClientRefusal::Outvoted, ClientRefusal::Superseded];

    /// The value of the label `reason` in the metric `quorate_refusing_clients`.
    pub fn label(self) -> &'static str {
        match self {
            ClientRefusal::Outvoted => "data-differs",
            ClientRefusal::Superseded => "superseded",
        }
    }
}

impl fmt::Display for ClientRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ClientRefusal::Outvoted => "its data differs from a majority's",
            ClientRefusal::Superseded => "it has no leader, and a restored cluster continues its data",
        })
    }
}
