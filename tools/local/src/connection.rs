//! Fills the connection flags from the member's settings.

use crate::Member;
use cobra::{exit::Failure, flag::Flags, resolve::Invocation};
use config::{Whereabouts, bracketed, is_wildcard};
use notation::{Url, is_loopback};
use session::Session;
use std::{env, fs::File};

const CERTIFICATE_FLAGS: [&str; 3] = ["cacert", "cert", "key"];
const DEFAULT_PORT: &str = "2379";

/// The members that a command should ask if the caller names none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// Only this host's.
    Member,
    /// All that the settings reveal, so that the command works while this host's is down.
    Cluster,
}

/// Opens the session of a tool.
///
/// # Errors
/// As [`Session::open`].
pub fn open<A>(run: &mut Invocation<A>, reach: Reach) -> Result<Session, Failure> {
    connect(&mut run.flags, reach);
    Session::open(run)
}

/// Fills the endpoints and the credentials. Returns this host's member if the command is about its cluster.
pub fn connect(flags: &mut Flags, reach: Reach) -> Option<Member> {
    let member = Member::of_host().filter(|_| !is_given(flags, "discovery-srv"))?;
    if !is_given(flags, "endpoints") {
        if let Some(endpoints) = endpoints(&member.settings, reach) {
            member.announce();
            set(flags, "endpoints", &endpoints);
            fill_credentials(&member, flags);
        }
        return Some(member);
    }

    let given =
        env::var(session::variable("endpoints")).unwrap_or_else(|_| flags.strings("endpoints").join(","));
    let is_own = given.split(',').any(|endpoint| is_of_cluster(endpoint.trim(), &member.settings));
    // The settings need not list the other members. But TLS must not be forced on another cluster's plain endpoint.
    let is_plain = endpoints(&member.settings, Reach::Member).is_none_or(|own| own.starts_with("http:"));
    if is_own && !is_plain || given.contains("https://") {
        fill_credentials(&member, flags);
    }
    is_own.then_some(member)
}

/// Sets `--secret-file` or the certificate files, if the caller has no TLS settings and can read the member's.
pub fn fill_credentials(member: &Member, flags: &mut Flags) {
    let others = ["secret-file", "insecure-transport", "insecure-skip-tls-verify"];
    if others.iter().chain(&CERTIFICATE_FLAGS).any(|name| is_given(flags, name)) {
        return;
    }

    let Whereabouts { secret_file, certificate_files, .. } = &member.settings;
    let files = match certificate_files {
        [authorities, ..] if authorities.is_empty() => vec![("secret-file", secret_file)],
        _ => CERTIFICATE_FLAGS.into_iter().zip(certificate_files).collect(),
    };
    if files.iter().all(|(_, path)| File::open(path).is_ok()) {
        member.announce();
        files.into_iter().for_each(|(name, path)| set(flags, name, path));
    }
}

fn is_given(flags: &Flags, name: &str) -> bool {
    flags.changed(name) || env::var_os(session::variable(name)).is_some_and(|value| !value.is_empty())
}

pub(crate) fn set(flags: &mut Flags, name: &str, value: &str) {
    let flag = flags.lookup(name).expect("the command has this flag");
    // A value that the flag cannot take is skipped, like a file that cannot be read.
    let _unusable = flags.set(flag, value);
}

fn is_local(url: &Url) -> bool {
    is_wildcard(url) || is_loopback(url.host())
}

/// Returns `None` if the default endpoint reaches the member without TLS.
fn endpoints(settings: &Whereabouts, reach: Reach) -> Option<String> {
    let has_secret = !settings.secret_file.is_empty();
    let is_default = |url: &Url| is_local(url) && url.port() == DEFAULT_PORT && !url.scheme().is_tls();
    let urls = || settings.listen_client_urls.iter().filter(|url| !url.scheme().is_unix());
    if !has_secret && urls().any(is_default) {
        return None;
    }

    // A URL at which the member listens cannot lead to another member, as an advertised one could.
    let Some(own) = urls().min_by_key(|url| (!url.scheme().is_tls(), !is_local(url))) else {
        return has_secret.then(|| format!("https://127.0.0.1:{DEFAULT_PORT}"));
    };
    let at = |host: &str| own.with_host(&bracketed(host), own.port()).to_string();
    Some(match settings.client_urls.iter().find(|url| url.scheme() == own.scheme()) {
        _ if reach == Reach::Cluster && settings.is_uniform => {
            Vec::from_iter(settings.listed_urls.iter().map(|url| at(url.host()))).join(",")
        }
        // An own certificate need not list a loopback address.
        Some(advertised) if is_wildcard(own) && !settings.certificate_files[1].is_empty() => {
            advertised.to_string()
        }
        _ if is_wildcard(own) => at("127.0.0.1"),
        _ => own.to_string(),
    })
}

/// True if the endpoint has this member's port, and the host of this member or of a listed one.
fn is_of_cluster(endpoint: &str, settings: &Whereabouts) -> bool {
    let address = endpoint.split_once("://").map_or(endpoint, |(_, address)| address);
    let Some((host, port)) = notation::split_host_port(address.trim_end_matches('/')) else { return false };

    let own = || settings.listen_client_urls.iter().chain(&settings.client_urls);
    let has_port = own().any(|url| url.port() == port) || own().next().is_none() && port == DEFAULT_PORT;
    has_port && (is_loopback(host) || own().chain(&settings.listed_urls).any(|url| url.host() == host))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(line: &str) -> Whereabouts {
        config::whereabouts(&Vec::from_iter(line.split_whitespace().map(String::from)), &[]).unwrap()
    }

    #[test]
    fn the_default_endpoint_is_one_at_which_the_member_listens() {
        for (line, expected) in [
            ("", None),
            ("--listen-client-urls https://10.0.0.1:2379,http://127.0.0.1:2379", None),
            ("--quorate-secret-file s", Some("https://127.0.0.1:2379")),
            (
                "--listen-client-urls http://10.0.0.1:2379 --advertise-client-urls http://lb:1",
                Some("http://10.0.0.1:2379"),
            ),
            (
                "--listen-client-urls http://127.0.0.1:2379,https://[::]:1 --quorate-secret-file s",
                Some("https://127.0.0.1:1"),
            ),
            (
                "--listen-client-urls https://0.0.0.0:1 --advertise-client-urls https://a:1 --cert-file c",
                Some("https://a:1"),
            ),
        ] {
            assert_eq!(endpoints(&settings(line), Reach::Cluster).as_deref(), expected, "{line}");
        }
    }

    #[test]
    fn hosts_with_the_same_settings_are_all_reached() {
        let settings = settings(
            "--initial-cluster-state auto --quorate-advertise-listed --listen-client-urls https://0.0.0.0:1 \
             --initial-cluster a=https://127.0.0.1:2,b=https://[2001:db8::1]:2",
        );
        assert_eq!(endpoints(&settings, Reach::Member).unwrap(), "https://127.0.0.1:1");
        assert_eq!(
            endpoints(&settings, Reach::Cluster).unwrap(),
            "https://127.0.0.1:1,https://[2001:db8::1]:1"
        );
        for (endpoint, is_own) in
            [("https://[2001:db8::1]:1", true), ("localhost:1", true), ("127.0.0.1:3", false), ("c:1", false)]
        {
            assert_eq!(is_of_cluster(endpoint, &settings), is_own, "{endpoint}");
        }
    }
}
