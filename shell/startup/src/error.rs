//! The errors that end a start. Where etcd has a text for one, this is that text.
//!
//! `net/tls` describes its failures as text, in Go's words, and names the file in it.

use crate::{directories::DirError, discovery};
use member::Fault;
use notation::os_error;
use rpc::Address;
use std::{io, path::PathBuf};
use units::MemberId;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Setting(#[from] config::Unusable),
    #[error(transparent)]
    InitialCluster(#[from] initial_cluster::Error),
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
    #[error("the WAL has disappeared during the start")]
    WalGone,
    /// The start is refused, or the data cannot be opened.
    #[error(transparent)]
    Start(#[from] start::Error),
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
