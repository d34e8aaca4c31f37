//! The ways in which `--initial-cluster` can disagree with the local member's flags. The texts are etcd's.

use notation::{Url, quote, quote_list};
use std::io;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("couldn't find local name {} in the initial cluster configuration", quote(.0))]
    NotListed(String),
    /// The whole list, as `name=URL,…`.
    #[error("initial cluster {0} has duplicate url")]
    Duplicate(String),
    #[error(
        "--initial-cluster has {} but missing from --initial-advertise-peer-urls={} ({mismatch})",
        pairs(.name, .missing),
        joined(.advertised)
    )]
    NotAdvertised { name: String, missing: Vec<Url>, advertised: Vec<Url>, mismatch: Box<Mismatch> },
    #[error(
        "--initial-advertise-peer-urls has {} but missing from --initial-cluster={}",
        joined(.missing),
        pairs(.name, .advertised)
    )]
    OnlyAdvertised { name: String, missing: Vec<Url>, advertised: Vec<Url> },
    #[error(
        "failed to resolve {} to match --initial-cluster={} ({mismatch})",
        joined(.advertised),
        pairs(.name, .advertised)
    )]
    Unresolved { name: String, advertised: Vec<Url>, mismatch: Box<Mismatch> },
}

/// Why two lists of URLs do not refer to the same addresses.
#[derive(Debug, thiserror::Error)]
pub enum Mismatch {
    #[error("len({}) != len({})", quoted(.ours), quoted(.theirs))]
    Count { ours: Vec<Url>, theirs: Vec<Url> },
    #[error("resolved urls: {} != {}", quote(.ours), quote(.theirs))]
    Address { ours: String, theirs: String },
    #[error("failed to resolve {} ({error})", quote(.url))]
    Lookup { url: String, error: io::Error },
    /// A running member has registered this text as a peer URL.
    #[error("failed to parse string to URL: {}", quote(.0))]
    NoUrl(String),
}

fn joined(urls: &[Url]) -> String {
    urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",")
}

fn pairs(name: &str, urls: &[Url]) -> String {
    urls.iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>().join(",")
}

fn quoted(urls: &[Url]) -> String {
    quote_list(&urls.iter().map(Url::as_str).collect::<Vec<_>>())
}
