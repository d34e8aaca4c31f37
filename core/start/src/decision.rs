//! The outputs of the decision.

use crate::Refusal;
use auto::Beginning;
use call::peer;
use data_dir::{Admission, Damage, Ids, Stage, Unfinished};

#[derive(Clone, Debug)]
pub enum Decision {
    /// Get the answer, and decide again.
    Ask(Question),
    /// Change the data directory, and decide again.
    Take(Step),
    /// Exit, and change nothing.
    Refuse(Box<Refusal>),
    /// Open the data. If that reveals corruption, decide again.
    Open(Opening),
}

impl From<Refusal> for Decision {
    fn from(refusal: Refusal) -> Decision {
        Decision::Refuse(Box::new(refusal))
    }
}

/// A question to the driver. It stores the answer in the field of [`crate::Answers`] that has the same name. If the flags are
/// too wrong to ask, it ends the start instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// Does a path that `--data-dir` may have meant hold data?
    OtherData,
    /// Is this member, the only other voter, gone?
    Partner(peer::Member),
    /// Which of these members are Go etcd, and of which release?
    GoVersions(Vec<peer::Member>),
    /// Which cluster does this empty host bootstrap or join under `auto`? An [`auto::Newcomer`] finds that out.
    Assembly,
    /// Which members do the other members of `--initial-cluster` list? [`crate::Peers::led`] is needed only with `needs_leader`.
    Peers { needs_leader: bool },
    /// Which members does the new cluster have? A discovery service registers this member before it answers.
    Founders,
    /// Which member of the running cluster is this one?
    Listing,
    /// Can this member hold the data of these members?
    Fit(Vec<peer::Member>),
    /// Which members does each of these members list?
    Lists(Vec<peer::Member>),
    /// Which member do the peers at these URLs list at the advertised peer URLs?
    Identity(Vec<String>),
}

/// A change of the data directory that comes before it is opened, or before a refusal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Finish(Unfinished),
    /// Move the files of an interrupted first start to `aside/N`.
    SetAside,
    /// Store this evidence of an earlier cluster.
    Remember(String),
    /// Delete the files of a bootstrap that a peer has contradicted, and the marker that says so.
    UndoBootstrap,
    /// Remove the marker of a repair that began because the WAL was missing.
    CancelRepair,
    /// Remove the marker of this corruption, which no repair will end. The next start then checks the files anew.
    DropMarker(Damage),
    /// Record this failed read, which may be transient, and read the files a second time.
    ReadAgain(Damage),
    /// Forget all that this start has learned. The files may have been unreadable only for a while.
    StartOver,
}

#[derive(Clone, Debug)]
pub enum Opening {
    /// Create the files of a member that bootstraps a cluster or joins one.
    Create(Beginning),
    Resume,
    /// Resume, and remove all other members.
    Force,
    /// Run on the WAL and a temporary database, and fetch a database from one of `contacts`.
    FetchDatabase {
        damage: Damage,
        contacts: Vec<peer::Member>,
    },
    /// Run on temporary files, until `contacts` have shown that they can commit without this member.
    AwaitAdmission {
        damage: Damage,
        contacts: Vec<peer::Member>,
        ids: Ids,
    },
    /// Move the corrupt files aside, and resync into new ones. The work resumes at `stage`.
    Refill {
        damage: Damage,
        stage: Stage,
        admission: Admission,
    },
}
