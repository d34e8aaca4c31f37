//! `etcd gateway`: a TCP proxy that forwards connections to members without inspecting them.

mod forward;
mod remotes;

use crate::{discovery::Discovery, failure::Failure};
use client::srv::Target;
use notation::{GoDuration, UrlParts, quote, split_host_port};
use remotes::{Remote, Remotes};
use std::{collections::HashSet, net::IpAddr, net::ToSocketAddrs, sync::Arc};

/// The interval at which unreachable members are retried if `--retry-delay` is 0.
const RETRY_DELAY: GoDuration = GoDuration(5 * 60 * 1_000_000_000);

#[derive(Debug)]
pub struct Settings {
    pub listen: String,
    /// Discovered endpoints, if there are any, replace `endpoints`.
    pub discovery: Discovery,
    pub endpoints: Vec<String>,
    pub retry_delay: GoDuration,
}

/// Serves until the process ends.
///
/// # Errors
/// The gateway cannot start.
pub async fn run(settings: Settings, ready: fn()) -> Result<(), Failure> {
    let discovered = settings.discovery.endpoints().await?;
    let targets: Vec<Target> = match discovered.is_empty() {
        true => settings.endpoints.iter().map(|endpoint| target(endpoint)).collect::<Result<Vec<_>, _>>()?,
        false => discovered.into_iter().map(|(_, target)| target).collect(),
    };
    check_for_loop(&settings.listen, &targets)?;
    if targets.is_empty() {
        return Err(Failure::line("no endpoints found"));
    }

    let listener = crate::serve::listen(&settings.listen)?;
    ready();

    let retry_delay = if settings.retry_delay.0 == 0 { RETRY_DELAY } else { settings.retry_delay };
    let remotes = Arc::new(Remotes::new(targets.into_iter().map(Remote::new).collect(), retry_delay));
    log::info!(endpoints:serde = remotes.addresses(); "ready to proxy client requests");
    crate::task::spawn(Arc::clone(&remotes).retry_inactive());
    forward::serve(listener, remotes).await;
    Ok(())
}

/// Parses a value of `--endpoints`: `host:port` with an optional scheme.
fn target(endpoint: &str) -> Result<Target, Failure> {
    let parts = UrlParts::parse(endpoint).ok().filter(|parts| !parts.host.is_empty());
    let endpoint = parts.map_or_else(|| endpoint.to_owned(), |parts| parts.host);
    let Some((host, port)) = split_host_port(&endpoint) else {
        return Err(Failure::Out(format!("error parsing endpoint {}", quote(&endpoint))));
    };

    // As with Go's `Sscanf`, an invalid port becomes 0.
    let port = port.parse().unwrap_or(0);
    Ok(Target { priority: 0, weight: 0, host: host.to_owned(), port })
}

/// Rejects an endpoint that resolves to the listen address, since the gateway would connect to itself endlessly.
fn check_for_loop(listen: &str, targets: &[Target]) -> Result<(), Failure> {
    let refused = |text: &str, name: &str| Failure::line(format!("{text}: {name}"));
    let (host, port) =
        split_host_port(listen).ok_or_else(|| refused("failed to validate listen address", listen))?;
    let own = addresses(host).ok_or_else(|| refused("failed to resolve listen host", host))?;

    for target in targets {
        let theirs = addresses(&target.host)
            .ok_or_else(|| refused("failed to resolve endpoint host", &target.host))?;
        if target.port.to_string() == port
            && let Some(same) = theirs.iter().find(|address| own.contains(address))
        {
            let Target { host, port, .. } = target;
            return Err(Failure::line(format!(
                "SRV or endpoint ({host}:{port}->{same}:{port}) should not resolve to the gateway listen addr ({listen})"
            )));
        }
    }
    Ok(())
}

fn addresses(host: &str) -> Option<HashSet<IpAddr>> {
    let found = (host, 0).to_socket_addrs().ok()?;
    if host.is_empty() {
        return None;
    }
    Some(found.map(|address| address.ip()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_with_and_without_a_scheme() {
        for (text, host, port) in [
            ("127.0.0.1:2379", "127.0.0.1", 2379),
            ("https://a.example:1", "a.example", 1),
            ("http://[::1]:2379", "::1", 2379),
            ("a:x", "a", 0),
        ] {
            let target = target(text).unwrap();
            assert_eq!((target.host.as_str(), target.port), (host, port), "{text}");
        }
        assert_eq!(target("foo").unwrap_err(), Failure::Out("error parsing endpoint \"foo\"".into()));
    }

    #[test]
    fn no_gateway_is_its_own_endpoint() {
        let check = |listen: &str, endpoint: &str| match check_for_loop(listen, &[target(endpoint).unwrap()])
        {
            Err(Failure::Out(text)) => text,
            other => format!("{other:?}"),
        };
        assert_eq!(check("127.0.0.1:1", "127.0.0.1:2"), "Ok(())");
        assert_eq!(
            check("127.0.0.1:1", "localhost:1"),
            "SRV or endpoint (localhost:1->127.0.0.1:1) should not resolve to the gateway listen addr (127.0.0.1:1)\n"
        );
        assert_eq!(check("x", "127.0.0.1:2"), "failed to validate listen address: x\n");
        assert_eq!(check(":1", "127.0.0.1:2"), "failed to resolve listen host: \n");
    }
}
