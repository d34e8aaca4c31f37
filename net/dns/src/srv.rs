//! Looks up SRV records: the hosts and ports that offer a service in a domain. `getaddrinfo` returns only addresses.

use crate::query;
use simple_dns::{TYPE, rdata::RData};
use std::net::SocketAddr;

/// The data of one SRV record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// Targets with a lower value are tried first.
    pub priority: u16,
    pub weight: u16,
    /// The fully qualified name, with its trailing dot.
    pub host: String,
    pub port: u16,
}

/// Returns the etcd client URLs that `domain` publishes, each with its record, `https` first. `name` selects one of
/// several clusters in the domain.
///
/// # Errors
/// Both the `https` and the `http` lookup failed. The text is etcd's.
pub fn client_endpoints(domain: &str, name: &str) -> Result<Vec<(String, Target)>, String> {
    let suffix = if name.is_empty() { String::new() } else { format!("-{name}") };

    let mut endpoints = Vec::new();
    let mut errors = Vec::new();
    for (scheme, service) in [("https", "etcd-client-ssl"), ("http", "etcd-client")] {
        let url =
            |target: &Target| format!("{scheme}://{}:{}", target.host.trim_end_matches('.'), target.port);
        match look_up(&format!("{service}{suffix}"), domain) {
            Ok(targets) => endpoints.extend(targets.into_iter().map(|target| (url(&target), target))),
            Err(error) => errors.push(error),
        }
    }

    if endpoints.is_empty() {
        return Err(format!("dns lookup errors: {}", errors.join(" and ")));
    }
    Ok(endpoints)
}

/// Returns the targets of `_service._tcp.domain`, sorted by priority. The list is never empty.
///
/// # Errors
/// The name does not exist, or no name server responds. The text is that of Go's resolver.
pub fn look_up(service: &str, domain: &str) -> Result<Vec<Target>, String> {
    let configuration = query::configuration();
    let name = format!("_{service}._tcp.{domain}");
    let servers = query::name_servers(&configuration);

    let mut failure = String::new();
    for candidate in query::candidates(&name, &configuration) {
        match query_targets(&candidate, &servers) {
            Ok(targets) => return Ok(targets),
            // Report the error for the name that the user gave, not for a name with a search domain.
            Err(error) if candidate == name.trim_end_matches('.') => failure = error,
            Err(_) => {}
        }
    }
    Err(failure)
}

fn query_targets(name: &str, servers: &[SocketAddr]) -> Result<Vec<Target>, String> {
    let mut targets: Vec<Target> = query::records(name, TYPE::SRV, servers)?
        .iter()
        .filter_map(|data| match data {
            RData::SRV(srv) => Some(Target {
                priority: srv.priority,
                weight: srv.weight,
                host: format!("{}.", srv.target),
                port: srv.port,
            }),
            _ => None,
        })
        .collect();

    targets.sort();
    Ok(targets)
}

#[cfg(test)]
mod tests {
    use super::*;
    use simple_dns::{Name, rdata::SRV};

    fn serve(records: u16) -> SocketAddr {
        let target = Name::new_unchecked("member.example");
        let record = |port| RData::SRV(SRV { priority: port, weight: 0, port, target: target.clone() });
        query::tests::serve((1..=records).rev().map(record).collect(), |_| {})
    }

    #[test]
    fn short_long_and_missing_responses() {
        for records in [1, 3, 100] {
            let targets = query_targets("_etcd-server._tcp.example", &[serve(records)]).unwrap();
            let ports: Vec<u16> = targets.iter().map(|target| target.port).collect();
            assert_eq!(ports, Vec::from_iter(1..=records));
            assert_eq!(targets[0].host, "member.example.");
        }
        let server = serve(0);
        let missing = query_targets("_x._tcp.example", &[server]).unwrap_err();
        assert_eq!(missing, format!("lookup _x._tcp.example on {server}: no such host"));
    }

    #[test]
    fn search_domains_complete_a_name() {
        assert_eq!(query::candidates("a.b", "domain old\nsearch x y. .\n"), ["a.b", "a.b.x", "a.b.y"]);
        assert_eq!(query::candidates("a.b", "search x\noptions rotate ndots:5\n"), ["a.b.x", "a.b"]);
        assert_eq!(query::candidates("a.b.", "search x\n"), ["a.b"]);
    }
}
