//! The errors that end a start. Where etcd has a text for one, this is that text.
//!
//! `net/tls` describes its failures as text, in Go's words, and names the file in it.

use crate::{data_dir::DirError, discovery};
use member::Fault;
use notation::os_error;
use rpc::Address;
use std::{io, path::PathBuf};
use units::MemberId;
use upkeep::repair::StartError;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Setting(#[from] config::Unusable),
    #[error(transparent)]
    Discovery(#[from] discovery::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the system has no random numbers")]
    NoRandomNumbers,

    #[error("listen {} {address}: bind: {}", .address.network(), os_error(.error))]
    Bind { address: Address, error: io::Error },
    #[error("listen tcp: address {0}: no such host")]
    ListenHost(String),
    #[error("listen tcp: address {0}: invalid port")]
    ListenPort(String),
    #[error("cannot bind both --listen-client-urls and --listen-client-http-urls on the same url {0}")]
    SharedClientUrl(String),

    #[error("cannot listen on TLS for {address}: KeyFile and CertFile are not presented")]
    NoPeerCertificate { address: String },
    #[error("TLS key/cert (--cert-file, --key-file) must be provided for client url {url} with HTTPS scheme")]
    NoClientCertificate { url: String },
    #[error("client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url")]
    NoMetricsCertificate,
    #[error("failed to get {side} self-signed certs: {error}")]
    SelfSigned { side: &'static str, error: String },
    #[error("{0}")]
    Tls(String),
    #[error("{0}")]
    RootPassword(String),

    #[error(transparent)]
    Directory(#[from] DirError),
    #[error(
        "--data-dir is {given:?}, which has no data, but {meant:?} has; nothing was changed. Correct --data-dir. To \
         bootstrap a new, empty cluster on purpose, move that data away, or give --data-dir another name"
    )]
    OtherDataDir { given: PathBuf, meant: PathBuf },
    #[error(
        "no data directory is set, but that of Bitnami's image is present; nothing was changed. To use it, start as the \
         user 1001 with ETCD_DATA_DIR={0}. To bootstrap a new, empty cluster on purpose, set another ETCD_DATA_DIR"
    )]
    BitnamiData(&'static str),
    #[error(
        "this data directory is a copy of another running member's; to make this host a member of its own, move {} (and \
         any --wal-dir) aside and run `etcdctl member add`; to use the copy instead of the original, stop the original \
         for good and delete {}",
        .data_dir.display(),
        .marker.display()
    )]
    Cloned { data_dir: PathBuf, marker: PathBuf },
    #[error(
        "this member began empty, and founded a cluster of its own, but a member of an earlier cluster with the same ID \
         still runs. To rejoin that cluster, move {} (and any --wal-dir) aside, and start with \
         --initial-cluster-state=existing and all members in --initial-cluster; to keep the new cluster on purpose, stop the \
         other members for good, and start once with --force-new-cluster",
        .data_dir.display()
    )]
    Stray { data_dir: PathBuf },
    #[error(
        "this member was restored from a backup, and founded a cluster of its own, but the cluster with the same ID \
         still runs on the other members. To use the backup, stop the other members, move their data aside, and start \
         this member again. To rejoin them instead, move {} (and any --wal-dir) aside, and start with \
         --initial-cluster-state=existing and all members in --initial-cluster",
        .data_dir.display()
    )]
    RestoredStray { data_dir: PathBuf },
    #[error("Quorate does not take over this member: {0}. Nothing was changed; start Go etcd here again")]
    Swap(String),
    /// The data cannot be opened, or a member without data cannot be bootstrapped.
    #[error(transparent)]
    Open(#[from] StartError),
    /// The data has failed after it was opened.
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error("defragment {}: no space left on device", .0.display())]
    NoSpaceToDefragment(PathBuf),
    #[error("{0:?}")]
    HashRefused(state::Reject),
    #[error("{member_id:x} found data inconsistency with peers")]
    HashDiffers { member_id: MemberId },
}
