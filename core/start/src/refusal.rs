//! The reasons why a member does not start. Where etcd has a text for one, this is that text.

use call::peer::Cluster;
use data_dir::{Damage, NewerData};
use member::Fault;
use state::space::QuotaTooLow;
use std::path::PathBuf;
use units::MemberId;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Refused(Box<Refusal>),
    /// Reading or opening the data has failed for another reason than corruption.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        Error::Fault(error.into())
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    NewerData(NewerData),
    #[error(
        "this data directory is a copy of another running member's; to make this host a member of its own, move {} (and \
         any --wal-dir) aside and run `etcdctl member add`; to use the copy instead of the original, stop the original \
         for good and delete {}",
        .data_dir.display(),
        .marker.display()
    )]
    Cloned { data_dir: PathBuf, marker: PathBuf },
    /// `spent_force` is the marker that keeps `--force-new-cluster` from acting, if there is one.
    #[error(
        "this member began empty, and bootstrapped a cluster of its own, but a member of its earlier cluster \
         still runs. To rejoin that cluster, move {} (and any --wal-dir) aside, and start with \
         --initial-cluster-state=existing and all members in --initial-cluster; to keep the new cluster on purpose, stop the \
         other members for good, {}and start once with --force-new-cluster",
        .data_dir.display(),
        .spent_force.as_ref().map(|marker| format!("delete {}, ", marker.display())).unwrap_or_default()
    )]
    Stray { data_dir: PathBuf, spent_force: Option<PathBuf> },
    #[error("Quorate does not take over this member: {0}. Nothing was changed; start Go etcd here again")]
    Takeover(String),
    #[error(
        "{} is empty, although {} holds this member's data; nothing was changed. Mount its volume, or correct \
         --data-dir and --wal-dir. If its files are lost, move the others aside too, and resync the member; see \
         docs/recovery.md#one-members-data-is-lost",
        .empty.display(),
        .other.display()
    )]
    VolumeMissing { empty: PathBuf, other: PathBuf },
    #[error("{damage}. {}{obstacle}", if .damage.is_failed_read { "Start it again once its storage works. If the error stays: " } else { "" })]
    Unrepaired { damage: Damage, obstacle: Obstacle },
    #[error(
        "{} would give up this member's files, but {reason}; nothing was changed. Check --data-dir and --wal-dir. \
         If you have put a complete, intact set of files there, delete that marker file",
        .marker.display()
    )]
    WrongAdmission { marker: PathBuf, reason: &'static str },

    #[error(
        "--data-dir is {given:?}, which has no data, but {meant:?} has; nothing was changed. Correct --data-dir. To \
         bootstrap a new, empty cluster on purpose, move that data away, or give --data-dir another name"
    )]
    OtherDataDir { given: PathBuf, meant: PathBuf },
    #[error(
        "no data directory is set, but that of Bitnami's image is present; nothing was changed. To use it, start as the \
         user 1001 with ETCD_DATA_DIR={0}, or with that data-dir in a configuration file. To bootstrap a new, empty cluster \
         on purpose, set another data directory"
    )]
    BitnamiData(&'static str),
    /// `cluster` lists this member as one that has run.
    #[error("member {id:x} has already been bootstrapped")]
    Bootstrapped { id: MemberId, cluster: Cluster },
    #[error(
        "this member has no data, and does not bootstrap an empty cluster, because its peer {0} serves a cluster that does \
         not list this member. To join that cluster, add this member to it, and start with \
         --initial-cluster-state=existing; see docs/recovery.md#if-the-member-refuses-to-bootstrap"
    )]
    PeerServes(String),
    #[error(
        "this member has no data, and does not bootstrap an empty cluster, because {evidence}. To rejoin its cluster, \
         start it with --initial-cluster-state=existing. If that cluster is lost, restore a backup. To bootstrap a new, \
         empty cluster on purpose, delete {}; see docs/recovery.md#one-members-data-is-lost",
        .file.display()
    )]
    EarlierCluster { evidence: String, file: PathBuf },

    #[error("cannot fetch cluster info from peer urls: {0}")]
    NoAnswer(String),
    #[error("error validating peerURLs {0}")]
    Unlisted(String),
    #[error("incompatible with current running cluster")]
    Incompatible,
    #[error("membership: too many learner members in cluster")]
    TooManyLearners,
    #[error(transparent)]
    Quota(QuotaTooLow),
}

/// The reason why a member does not repair itself, with the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error(
        "No other voter has a copy. Run `quorate restore` with this --data-dir, and with --from for any backup; it \
         uses what is intact"
    )]
    Alone,
    #[error(
        "--quorate-repair is off. Start the member with --quorate-repair=true, or replace it with `quorate member replace`"
    )]
    Disabled,
    #[error(
        "It was repaired {0} times within an hour (--quorate-repairs-per-hour), so its disk is probably failing. \
         Replace the disk, then the member with `quorate member replace`"
    )]
    TooOften(usize),
    #[error(
        "Its files do not say which member it is, and no other member does either (cluster {cluster_id:x} has no \
         member at --initial-advertise-peer-urls). Start the other members and then this one, or replace it with \
         `quorate member replace`"
    )]
    Unidentified { cluster_id: u64 },
}
