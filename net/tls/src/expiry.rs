//! Watches the dates in certificate files and revocation lists, and decides when to warn.
//!
//! A file's expiry date is the earliest among its certificates. If a changed certificate file is unusable, connections
//! keep using the previous version, and this monitor keeps the previous date. For example, the warnings continue if a
//! renewed certificate does not match the key file.

use crate::{
    KeyPairFiles, Settings, TimeLeft, Validity, certificates,
    files::{Stamp, stamps},
    x509::{Certificate, Timestamp},
};
use std::path::{Path, PathBuf};

/// A warning is issued each time the remaining days of a certificate fall below one of these thresholds.
const WARNING_DAYS: [i64; 4] = [0, 1, 7, 30];

/// A reason for an operator to replace a file. Dates are in RFC 3339.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    Expiring {
        within_days: i64,
        common_name: String,
        not_after: String,
    },
    Expired {
        common_name: String,
        not_after: String,
    },
    /// A revocation list is past its next update. It still applies, but newer revocations may be missing from it.
    ListOutOfDate {
        next_update: String,
    },
    /// A revocation list cannot be read. Every client certificate is refused until the list is readable.
    ListUnusable {
        error: String,
    },
}

#[derive(Debug)]
pub struct ExpiryMonitor {
    files: Vec<WatchedFile>,
}

#[derive(Debug)]
struct WatchedFile {
    source: Source,
    stamps: Vec<Option<Stamp>>,
    content: Option<Content>,
    /// The warning that applied at the last check, kept so that it is not repeated.
    warned: Option<Warning>,
}

#[derive(Debug)]
enum Source {
    Pair(KeyPairFiles),
    Authorities(PathBuf),
    Revocations(PathBuf),
}

#[derive(Debug)]
enum Content {
    Certificate { common_name: String, validity: Validity },
    List { next_update: Result<Option<Timestamp>, String> },
}

impl ExpiryMonitor {
    /// Creates a monitor for the files that the settings name. A file that is named several times is watched once.
    pub fn new<'a>(all: impl IntoIterator<Item = &'a Settings>) -> ExpiryMonitor {
        let mut sources = Vec::new();
        for settings in all {
            sources.extend(
                settings.certificate.iter().chain(&settings.client_certificate).cloned().map(Source::Pair),
            );
            sources.extend(settings.ca_file.clone().map(Source::Authorities));
            if settings.verifies_clients() {
                sources.extend(settings.crl_file.clone().map(Source::Revocations));
            }
        }

        let key = |source: &Source| (source.path().to_owned(), matches!(source, Source::Revocations(_)));
        sources.sort_by_key(key);
        sources.dedup_by_key(|source| key(source));

        let watch = |source| WatchedFile { source, stamps: Vec::new(), content: None, warned: None };
        ExpiryMonitor { files: sources.into_iter().map(watch).collect() }
    }

    /// Reads the files that have changed, and returns the warnings that are new since the last call.
    pub fn check(&mut self, unix_seconds: i64) -> Vec<(&Path, Warning)> {
        let mut warnings = Vec::new();
        for file in &mut self.files {
            let stamps = file.source.stamps();
            if file.stamps != stamps {
                let content = file.source.read();
                // A file that could not be read is tried again at the next check.
                if !matches!(content, None | Some(Content::List { next_update: Err(_) })) {
                    file.stamps = stamps;
                }
                if content.is_some() {
                    file.content = content;
                }
            }

            let warning = file.content.as_ref().and_then(|content| content.warning(unix_seconds));
            if warning != file.warned {
                file.warned.clone_from(&warning);
                if let Some(warning) = warning {
                    warnings.push((file.source.path(), warning));
                }
            }
        }
        warnings
    }

    /// Returns the time until each certificate file expires. Uses the dates that the last call of `check` read.
    pub fn time_left(&self, unix_seconds: i64) -> impl Iterator<Item = (&Path, TimeLeft)> {
        self.files.iter().filter_map(move |file| match file.content {
            Some(Content::Certificate { validity, .. }) => {
                Some((file.source.path(), validity.left(unix_seconds)))
            }
            _ => None,
        })
    }
}

impl Source {
    fn path(&self) -> &Path {
        match self {
            Source::Pair(KeyPairFiles { certificate: path, .. })
            | Source::Authorities(path)
            | Source::Revocations(path) => path,
        }
    }

    fn stamps(&self) -> Vec<Option<Stamp>> {
        match self {
            Source::Pair(pair) => stamps(&[pair.certificate.clone(), pair.key.clone()]),
            _ => stamps(&[self.path().to_owned()]),
        }
    }

    fn read(&self) -> Option<Content> {
        let all: Vec<Certificate> = match self {
            Source::Pair(pair) => {
                let chain = certificates::key_pair(pair, &Settings::default().provider()).ok()?.cert;
                chain.iter().filter_map(|der| Certificate::parse(der).ok()).collect()
            }
            Source::Authorities(path) => certificates::authorities(Some(path)).ok()?,
            Source::Revocations(path) => {
                return Some(Content::List {
                    next_update: certificates::revoked(path).map(|list| list.next_update),
                });
            }
        };

        let first = all.into_iter().min_by_key(|certificate| certificate.not_after)?;
        Some(Content::Certificate { validity: Validity::of(&first), common_name: first.subject.common_name })
    }
}

impl Content {
    fn warning(&self, unix_seconds: i64) -> Option<Warning> {
        match self {
            Content::Certificate { common_name, validity } => {
                let within_days =
                    WARNING_DAYS.into_iter().find(|days| validity.left(unix_seconds).days < *days)?;
                let common_name = common_name.clone();
                let not_after = Timestamp(validity.end).to_string();
                Some(match within_days {
                    0 => Warning::Expired { common_name, not_after },
                    _ => Warning::Expiring { within_days, common_name, not_after },
                })
            }
            Content::List { next_update: Ok(date) } => date
                .filter(|date| date.0 < unix_seconds)
                .map(|date| Warning::ListOutOfDate { next_update: date.to_string() }),
            Content::List { next_update: Err(error) } => Some(Warning::ListUnusable { error: error.clone() }),
        }
    }
}
