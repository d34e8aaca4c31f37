//! The settings of `--quorate-secret-file`, and the defaults that it changes.
//!
//! A port with certificate flags keeps those. A port with automatic TLS shows the secret's certificates and verifies
//! nobody, which lets a running cluster move to a secret.

use crate::{
    flags::{Flags, Value},
    invalid::{Invalid, refuse},
};
use notation::Url;
use std::path::PathBuf;

pub(super) const FILE: &str = "quorate-secret-file";
pub(super) const PASSWORD_FILE: &str = "quorate-root-password-file";
/// Ignoring one of these flags in silence would leave the member open.
pub(super) const PROTECTING_FLAGS: [&str; 2] = [FILE, PASSWORD_FILE];
const HOSTS: &str = "quorate-secret-hosts";

/// The names of the flags that configure one port.
struct PortFlags {
    /// The prefix of the port's TLS flags.
    prefix: &'static str,
    listen: &'static str,
    advertise: &'static str,
}

const CLIENT: PortFlags =
    PortFlags { prefix: "", listen: "listen-client-urls", advertise: "advertise-client-urls" };
const PEER: PortFlags =
    PortFlags { prefix: "peer-", listen: "listen-peer-urls", advertise: "initial-advertise-peer-urls" };

#[derive(Clone, Debug)]
pub struct Secret {
    pub file: PathBuf,
    /// The hosts that a certificate lists besides those of the member's own URLs.
    pub hosts: Vec<String>,
}

/// An `http` URL among the peers of a member whose peer port the secret guards.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "--quorate-secret-file cannot protect the peer URL {0}; use https:// for every member, or see docs/secret.md to convert \
     a running cluster"
)]
pub struct PlainPeer(String);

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

fn peers_url(flags: &Flags) -> Option<Url> {
    Url::parse(flags.text("quorate-peers-dns")).ok()
}

/// True if the secret decides who may connect to the port whose flags have this prefix.
fn guards(flags: &Flags, prefix: &str) -> bool {
    let lacks = |name: &str| flags.text(&format!("{prefix}{name}")).is_empty();
    !flags.text(FILE).is_empty()
        && lacks("cert-file")
        && lacks("key-file")
        && !flags.bool(&format!("{prefix}auto-tls"))
}

/// Turns the default URLs of a guarded port into `https` URLs.
pub(super) fn apply_defaults(flags: &mut Flags) {
    let secured = |text: &str| text.replace("http://", "https://");
    for PortFlags { prefix, listen, advertise } in [CLIENT, PEER] {
        let stays_plain =
            flags.is_given(listen) && !flags.urls(listen).iter().any(|url| url.scheme().is_tls());
        if !guards(flags, prefix) || stays_plain {
            continue;
        }

        for name in [listen, advertise] {
            let urls = flags.urls(name).iter().flat_map(|url| Url::parse(&secured(url.as_str()))).collect();
            flags.set_default(name, Value::Urls(urls));
        }
        if prefix == PEER.prefix {
            flags.set_default("initial-cluster", Value::Text(secured(flags.text("initial-cluster"))));
        }
    }
}

pub(super) fn check(flags: &Flags) -> Result<(), Invalid> {
    if let Some(name) =
        PROTECTING_FLAGS.iter().find(|name| flags.is_given(name) && flags.text(name).is_empty())
    {
        return refuse(format!(
            "--{name} or its key in the configuration file is empty; give a path, or leave it out"
        ));
    }

    if flags.text(FILE).is_empty() && given_hosts(flags).next().is_some() {
        return refuse(format!("--{HOSTS} needs --{FILE}"));
    }
    given_hosts(flags)
        .try_for_each(tls::secret::check_host)
        .or_else(|error| refuse(format!("--{HOSTS}: {error}")))?;

    for prefix in [CLIENT.prefix, PEER.prefix] {
        if guards(flags, prefix) && !flags.text(&format!("{prefix}trusted-ca-file")).is_empty() {
            return refuse(format!(
                "--{FILE} brings its own CA; remove --{prefix}trusted-ca-file, or add --{prefix}cert-file and \
                 --{prefix}key-file to keep your CA on that port"
            ));
        }
    }

    if !guards(flags, PEER.prefix) {
        return Ok(());
    }
    if !flags.texts("peer-cert-allowed-cn").is_empty() {
        return refuse(format!(
            "the members' certificates from --{FILE} have no common name; remove --peer-cert-allowed-cn"
        ));
    }

    let urls =
        flags.urls(PEER.listen).iter().chain(flags.urls(PEER.advertise)).cloned().chain(peers_url(flags));
    PlainPeer::find(urls.map(|url| url.to_string())).map_or(Ok(()), |plain| refuse(plain.to_string()))
}
