//! Discovers the initial cluster from the SRV records `_etcd-server-ssl._tcp` and `_etcd-server._tcp`.
//!
//! A bootstrap waits until all targets resolve. Hosts that each left out other targets would found several clusters.

use super::Error;
use client::srv;
use config::{ClusterState, Config};
use notation::{Url, split_host_port};
use std::{
    collections::BTreeMap,
    net::{SocketAddr, ToSocketAddrs},
    thread,
    time::Duration,
};

/// The URL scheme and the name of each SRV service that lists peers.
pub const SERVICES: [(&str, &str); 2] = [("https", "etcd-server-ssl"), ("http", "etcd-server")];

/// The pause before the records are read again, while a target does not resolve.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Why an SRV service names no member.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SrvError {
    /// With the message of `net/dns`.
    #[error("{0}")]
    Query(String),
    /// etcd has no words for this.
    #[error("")]
    NoTarget,
    #[error("lookup {0}: no such host")]
    NoHost(String),
    #[error("bootstrap at {found} from DNS for {service} has scheme mismatch with expected peer {expected}")]
    Scheme { found: String, service: String, expected: String },
}

/// One line for each service that has failed.
pub(super) fn describe(errors: &[(String, SrvError)]) -> String {
    let lines = errors
        .iter()
        .map(|(service, error)| format!("error querying DNS SRV records for _{service} {error}"));
    lines.collect::<Vec<_>>().join("\n")
}

/// Returns the initial cluster as `name=URL,…`. The other members are named `0`, `1` and so on. Fails if no record
/// matches this member.
pub(super) fn initial_members(config: &Config, domain: &str, suffix: &str) -> Result<String, Error> {
    loop {
        let mut unresolved = Vec::new();
        let found = read_records(config, domain, suffix, &mut unresolved)?;
        // A join compares the list with the running cluster.
        if unresolved.is_empty() || matches!(config.cluster.state, ClusterState::Existing) {
            return Ok(found);
        }

        log::warn!(
            targets:serde = unresolved, action = "give each target an address, or remove its SRV record",
            see = "docs/auto.md#sources-of-addresses";
            "waiting to bootstrap, because a target of the SRV records does not resolve"
        );
        thread::sleep(RETRY_INTERVAL);
    }
}

/// Leaves out the targets that do not resolve, and adds them to `unresolved`.
fn read_records(
    config: &Config,
    domain: &str,
    suffix: &str,
    unresolved: &mut Vec<String>,
) -> Result<String, Error> {
    let suffix = if suffix.is_empty() { String::new() } else { format!("-{suffix}") };
    let name = &config.member.name;
    let urls = &config.advertise.peer_urls;

    let mut resolve = |address: &str| resolve(address).inspect_err(|_| unresolved.push(address.to_owned()));
    let mut found = Vec::new();
    let mut errors = Vec::new();
    for (scheme, service) in SERVICES {
        let service = format!("{service}{suffix}");
        let result = srv::look_up(&service, domain)
            .map_err(SrvError::Query)
            .and_then(|targets| entries(&targets, scheme, &service, name, urls, &mut resolve));
        log::info!(
            "service-scheme" = scheme, "service-name" = service, "server-name" = name, "discovery-srv" = domain,
            "found-cluster":serde = result.as_deref().unwrap_or_default();
            "get cluster for {} SRV", service.trim_end_matches(&suffix)
        );

        match result {
            Ok(entries) => found.extend(entries),
            Err(error) => errors.push((service, error)),
        }
    }

    if !errors.is_empty() {
        log::warn!(error = describe(&errors); "failed to resolve during SRV discovery");
    }
    if found.is_empty() {
        return Err(Error::NoRecords(errors));
    }
    if !found.iter().any(|entry| entry.split_once('=').is_some_and(|(found, _)| found == name)) {
        return Err(Error::NotInRecords(name.clone()));
    }
    Ok(found.join(","))
}

/// Resolves `host:port`. An IPv4 address is preferred, as in Go's `ResolveTCPAddr`.
fn resolve(address: &str) -> Result<SocketAddr, SrvError> {
    let found = split_host_port(address)
        .and_then(|(host, port)| (host, port.parse::<u16>().ok()?).to_socket_addrs().ok());
    let chosen = found.and_then(|found| found.min_by_key(SocketAddr::is_ipv6));
    chosen.ok_or_else(|| SrvError::NoHost(address.to_owned()))
}

/// Converts the targets of one SRV service to `name=URL` entries. A target that resolves to the address of one of this
/// member's peer URLs (`own`) gets `name`; the other targets are numbered.
fn entries(
    targets: &[srv::Target],
    scheme: &str,
    service: &str,
    name: &str,
    own: &[Url],
    mut resolve: impl FnMut(&str) -> Result<SocketAddr, SrvError>,
) -> Result<Vec<String>, SrvError> {
    let mut addresses = BTreeMap::new();
    for url in own {
        addresses.insert(resolve(url.authority())?, url);
    }

    let mut entries = Vec::new();
    let mut last = SrvError::NoTarget;
    let mut number = 0;
    for target in targets {
        let host = format!("{}:{}", target.host.trim_end_matches('.'), target.port);
        let address = match resolve(&host) {
            Ok(address) => address,
            Err(error) => {
                last = error;
                continue;
            }
        };

        let own = addresses.get(&address);
        if let Some(url) = own.filter(|url| !url.as_str().starts_with(&format!("{scheme}:"))) {
            let found = format!("{scheme}://{host}");
            last = SrvError::Scheme { found, service: service.to_owned(), expected: url.to_string() };
            continue;
        }

        if own.is_some() {
            entries.push(format!("{name}={scheme}://{host}"));
        } else {
            entries.push(format!("{number}={scheme}://{host}"));
            number += 1;
        }
    }

    if entries.is_empty() { Err(last) } else { Ok(entries) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use notation::parse_urls;

    #[test]
    fn records_become_initial_members() {
        let target = |host: &str, port| srv::Target { priority: 0, weight: 0, host: host.into(), port };
        let targets = [target("a.x.", 1), target("b.x.", 1), target("gone.x.", 1), target("c.x.", 2)];
        let resolve = |host: &str| {
            let (name, port) = host.rsplit_once(':').expect("a port");
            let last = match name {
                "a.x" => 1,
                "b.x" | "10.0.0.2" => 2,
                "c.x" => 3,
                _ => return Err(SrvError::NoHost(name.into())),
            };
            Ok(SocketAddr::from(([10, 0, 0, last], port.parse().expect("a number"))))
        };
        let entries = |scheme: &str, own: &str| {
            entries(&targets, scheme, "etcd-server", "me", &parse_urls(own).expect("valid"), resolve)
        };
        assert_eq!(
            entries("http", "http://10.0.0.2:1").expect("found"),
            ["0=http://a.x:1", "me=http://b.x:1", "1=http://c.x:2"]
        );
        // This member's record is skipped, because its peer URL is not `https`. The other two records still count.
        assert_eq!(entries("https", "http://10.0.0.2:1").expect("found").len(), 2);
        assert_eq!(entries("http", "http://nobody:1"), Err(SrvError::NoHost("nobody".into())));
    }
}
