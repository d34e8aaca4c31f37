//! Checks whether two lists of URLs refer to the same addresses. As in etcd, host names are resolved only if the URLs
//! differ as text.

use crate::Mismatch;
use notation::{GoDuration, Url};
use std::{
    cell::Cell,
    io,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    thread,
    time::{Duration, Instant},
};

/// Timeout for all lookups of one [`resolver`] together.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before a failed lookup is retried.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(1);

/// Checks that two sorted lists of URLs refer to the same addresses. The error says how they differ.
pub fn same_addresses(
    ours: &[Url],
    theirs: &[Url],
    resolve: impl Fn(&Url) -> io::Result<Vec<SocketAddr>>,
) -> Result<(), Mismatch> {
    if ours.len() != theirs.len() {
        return Err(Mismatch::Count { ours: ours.to_vec(), theirs: theirs.to_vec() });
    }
    if ours.iter().zip(theirs).all(|(a, b)| is_same(a, b)) {
        return Ok(());
    }

    // A host may have both IPv4 and IPv6 addresses. First compare using each host's IPv4 address, if it has one. If the
    // lists differ, compare again, preferring IPv6.
    let has_choice = Cell::new(false);
    let of_family = |ipv6: bool| {
        same_when_resolved(ours, theirs, |url| {
            let addresses = resolve(url)?;
            has_choice.set(has_choice.get() || addresses.len() > 1);
            let preferred = addresses.into_iter().min_by_key(|address| address.is_ipv6() != ipv6);
            preferred.ok_or_else(|| io::Error::other("no such host"))
        })
    };

    match of_family(false) {
        Err(_) if has_choice.get() && of_family(true).is_ok() => Ok(()),
        verdict => verdict,
    }
}

fn same_when_resolved(
    ours: &[Url],
    theirs: &[Url],
    resolve: impl Fn(&Url) -> io::Result<SocketAddr>,
) -> Result<(), Mismatch> {
    let resolved = |urls: &[Url]| -> Result<Vec<Url>, Mismatch> {
        let mut urls = urls.iter().map(|url| with_address(url, &resolve)).collect::<Result<Vec<_>, _>>()?;
        urls.sort();
        Ok(urls)
    };
    let ours = resolved(ours)?;
    let theirs = resolved(theirs)?;

    match ours.iter().zip(&theirs).find(|(a, b)| !is_same(a, b)) {
        Some((a, b)) => Err(Mismatch::Address { ours: a.to_string(), theirs: b.to_string() }),
        None => Ok(()),
    }
}

/// True if the URLs are equal, or differ only in the notation of their IP address.
fn is_same(a: &Url, b: &Url) -> bool {
    let ip = |url: &Url| url.host().parse::<IpAddr>().ok();
    let same_host = ip(a).is_some() && ip(a) == ip(b) && a.port() == b.port();
    a == b || (same_host && a.scheme() == b.scheme() && a.path() == b.path())
}

fn with_address(url: &Url, resolve: impl Fn(&Url) -> io::Result<SocketAddr>) -> Result<Url, Mismatch> {
    if url.scheme().is_unix() || url.host() == "localhost" {
        return Ok(url.clone());
    }

    let address = resolve(url).map_err(|error| Mismatch::Lookup { url: url.to_string(), error })?;
    let host = match address.ip() {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    };
    Ok(url.with_host(&host, &address.port().to_string()))
}

/// Returns a blocking resolver that retries a failed lookup until `RESOLVE_TIMEOUT` has passed since this call.
pub fn resolver() -> impl Fn(&Url) -> io::Result<Vec<SocketAddr>> {
    let until = Instant::now() + RESOLVE_TIMEOUT;
    move |url| resolve(url, until)
}

fn resolve(url: &Url, until: Instant) -> io::Result<Vec<SocketAddr>> {
    let shown = url.as_str();
    let host = url.authority();
    let interval = GoDuration::from(RESOLVE_INTERVAL);

    let mut last = io::Error::other("context deadline exceeded");
    while Instant::now() < until {
        let port = url.port().parse::<u16>().map_err(|_| io::Error::other("invalid port value"));
        match port.and_then(|port| (url.host(), port).to_socket_addrs()).map(Vec::from_iter) {
            Ok(addresses) if !addresses.is_empty() => {
                log::info!(url = shown, host, "resolved-addr":% = addresses[0]; "resolved URL Host");
                return Ok(addresses);
            }
            Ok(_) => last = io::Error::other(format!("lookup {host}: no such host")),
            Err(error) => last = error,
        }

        log::warn!(url = shown, host, "retry-interval":% = interval, error:% = last; "failed to resolve URL Host");
        thread::sleep(RESOLVE_INTERVAL.min(until.saturating_duration_since(Instant::now())));
    }

    let text = "failed to resolve URL Host; returning";
    log::warn!(url = shown, host, "retry-interval":% = interval, error:% = last; "{text}");
    Err(last)
}
