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
    let endpoints = || given.split(',').map(str::trim);
    let is_own = endpoints().any(|endpoint| is_of_cluster(endpoint, &member.settings));
    if endpoints().any(|endpoint| needs_credentials(endpoint, &member.settings)) {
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
        Some(advertised)
            if (is_wildcard(own) || urls().any(|url| url == advertised))
                && !settings.certificate_files[1].is_empty() =>
        {
            advertised.to_string()
        }
        _ if is_wildcard(own) => at("127.0.0.1"),
        _ => own.to_string(),
    })
}

fn host_and_port(endpoint: &str) -> Option<(&str, &str)> {
    let address = endpoint.split_once("://").map_or(endpoint, |(_, address)| address);
    notation::split_host_port(address.trim_end_matches('/'))
}

fn is_known(host: &str, settings: &Whereabouts) -> bool {
    let mut urls =
        settings.listen_client_urls.iter().chain(&settings.client_urls).chain(&settings.listed_urls);
    is_loopback(host) || urls.any(|url| url.host() == host)
}

/// Returns, for each client URL that would serve the endpoint, whether it has TLS. Other hosts are taken to be like this one.
fn listeners(endpoint: &str, settings: &Whereabouts) -> Vec<bool> {
    let Some((host, port)) = host_and_port(endpoint).filter(|(host, _)| is_known(host, settings)) else {
        return Vec::new();
    };
    if settings.listen_client_urls.is_empty() {
        return Vec::from_iter((port == DEFAULT_PORT).then_some(!settings.secret_file.is_empty()));
    }
    let serves =
        |url: &&Url| url.port() == port && (is_wildcard(url) || is_loopback(url.host()) == is_loopback(host));
    settings.listen_client_urls.iter().filter(serves).map(|url| url.scheme().is_tls()).collect()
}

fn is_of_cluster(endpoint: &str, settings: &Whereabouts) -> bool {
    !listeners(endpoint, settings).is_empty()
}

/// Credentials turn TLS on for an endpoint without a scheme, so that one gets them only if it cannot work without.
fn needs_credentials(endpoint: &str, settings: &Whereabouts) -> bool {
    match host_and_port(endpoint) {
        Some((host, _)) if endpoint.starts_with("https://") => {
            is_known(host, settings) || settings.listed_urls.is_empty()
        }
        _ => {
            !endpoint.contains("://")
                && listeners(endpoint, settings).into_iter().reduce(|a, b| a && b) == Some(true)
        }
    }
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

    #[test]
    fn only_an_endpoint_with_this_clusters_tls_gets_the_credentials() {
        let settings = settings(
            "--quorate-secret-file s --listen-client-urls https://a:1,http://127.0.0.1:1,http://a:2 --initial-cluster b=https://b:9",
        );
        for endpoint in ["a:1", "b:1", "https://b:3"] {
            assert!(needs_credentials(endpoint, &settings), "{endpoint}");
        }
        for endpoint in ["127.0.0.1:1", "a:2", "a:3", "http://a:1", "c:1", "https://c:1", ""] {
            assert!(!needs_credentials(endpoint, &settings), "{endpoint}");
        }
    }
}
