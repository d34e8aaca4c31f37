//! The reasons for which a running member refuses clients' reads and writes. Tools read them from a metric.

use std::fmt;

/// Why a member's data stays behind until an operator acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientRefusal {
    /// The member needs a snapshot, which would replace data that the operator may want to keep.
    Outvoted,
    /// The member has no leader, and a restored cluster continues its data.
    Superseded,
}

impl ClientRefusal {
    pub const ALL: [ClientRefusal; 2] = [ClientRefusal::Outvoted, ClientRefusal::Superseded];

    /// The label `reason` of `quorate_refusing_clients`.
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
            ClientRefusal::Outvoted => {
                "its data differs from a majority's, and it can catch up only by losing that data"
            }
            ClientRefusal::Superseded => "it has no leader, and a restored cluster continues its data",
        })
    }
}
