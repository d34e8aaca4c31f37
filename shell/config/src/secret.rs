//! The settings of `--quorate-secret-file`, and the defaults that it changes.
//!
//! A port presents its certificate files if it has any. The secret still decides who may connect, unless the port has a CA
//! file. A port with automatic TLS verifies nobody, which lets a running cluster move to a secret.

use crate::{
    flags::{Flags, Value},
    invalid::{Invalid, refuse},
    port::{CLIENT, Certificate, PEER, Port},
};
use notation::Url;
use std::path::PathBuf;

pub(super) const FILE: &str = crate::port::SECRET;
pub(super) const PASSWORD_FILE: &str = "quorate-root-password-file";
const HOSTS: &str = "quorate-secret-hosts";

#[derive(Clone, Debug)]
pub struct Secret {
    pub file: PathBuf,
    /// The hosts that a certificate lists besides those of the member's own URLs.
    pub hosts: Vec<String>,
}

/// An `http` URL among the peers of a member whose peer port the secret guards.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "--quorate-secret-file cannot protect the peer URL {0}; either use https:// for every member \
     (docs/secret.md#convert-a-running-cluster \
     converts a running cluster), or remove --quorate-secret-file"
)]
pub struct PlainPeer(pub(super) String);

impl PlainPeer {
    /// The URLs must be normalized.
    pub fn find(urls: impl IntoIterator<Item = String>) -> Option<PlainPeer> {
        urls.into_iter().find(|url| url.starts_with("http:")).map(PlainPeer)
    }
}

impl Secret {
    pub(super) fn new(flags: &Flags) -> Option<Secret> {
        let mut hosts: Vec<String> = given_hosts(flags).map(str::to_owned).collect();
        hosts.extend(peers_url(flags).map(|url| url.host().to_owned()));

        // Clients that find their endpoints through SRV records verify the domain.
        let domain = flags.text("discovery-srv");
        if !domain.is_empty() {
            hosts.push(domain.to_owned());
        }

        (!flags.text(FILE).is_empty()).then(|| Secret { file: flags.text(FILE).into(), hosts })
    }
}

fn given_hosts(flags: &Flags) -> impl Iterator<Item = &str> {
    flags.texts(HOSTS).iter().map(|host| host.trim()).filter(|host| !host.is_empty())
}

pub(super) fn peers_url(flags: &Flags) -> Option<Url> {
    Url::parse(flags.text("quorate-peers-dns")).ok()
}

/// Turns the default URLs of a guarded port into `https` URLs.
pub(super) fn apply_defaults(flags: &mut Flags) {
    let secured = |text: &str| text.replace("http://", "https://");
    for port @ &Port { listen, advertise, .. } in [&CLIENT, &PEER] {
        let stays_plain =
            flags.is_given(listen) && !flags.urls(listen).iter().any(|url| url.scheme().is_tls());
        if port.certificate(flags) != Certificate::Secret || stays_plain {
            continue;
        }

        for name in [listen, advertise] {
            let urls = flags.urls(name).iter().flat_map(|url| Url::parse(&secured(url.as_str()))).collect();
            flags.set_default(name, Value::Urls(urls));
        }
        if listen == PEER.listen {
            flags.set_default("initial-cluster", Value::Text(secured(flags.text("initial-cluster"))));
        }
    }
}

pub(super) fn check_hosts(flags: &Flags) -> Result<(), Invalid> {
    if flags.text(FILE).is_empty() && given_hosts(flags).next().is_some() {
        return refuse(format!("--{HOSTS} needs --{FILE}"));
    }
    given_hosts(flags)
        .try_for_each(tls::secret::check_host)
        .or_else(|error| refuse(format!("--{HOSTS}: {error}")))
}
