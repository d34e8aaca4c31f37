//! Checks whether two lists of URLs refer to the same addresses. As in etcd, host names are resolved only if the URLs
//! differ as text.

use notation::{GoDuration, Url, quote, quote_list};
use std::{
    cell::Cell,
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
    resolve: impl Fn(&Url) -> Result<Vec<SocketAddr>, String>,
) -> Result<(), String> {
    if ours.len() != theirs.len() {
        let list = |urls: &[Url]| quote_list(&urls.iter().map(Url::as_str).collect::<Vec<_>>());
        return Err(format!("len({}) != len({})", list(ours), list(theirs)));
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
            preferred.ok_or_else(|| "no such host".to_owned())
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
    resolve: impl Fn(&Url) -> Result<SocketAddr, String>,
) -> Result<(), String> {
    let resolved = |urls: &[Url]| -> Result<Vec<Url>, String> {
        let mut urls =
            urls.iter().map(|url| with_address(url, &resolve)).collect::<Result<Vec<Url>, String>>()?;
        urls.sort();
        Ok(urls)
    };
    let (ours, theirs) = (resolved(ours)?, resolved(theirs)?);
    match ours.iter().zip(&theirs).find(|(a, b)| !is_same(a, b)) {
        Some((a, b)) => Err(format!("resolved urls: {} != {}", quote(a.as_str()), quote(b.as_str()))),
        None => Ok(()),
    }
}

/// True if the URLs are equal, or differ only in the notation of their IP address.
fn is_same(a: &Url, b: &Url) -> bool {
    let ip = |url: &Url| url.host().parse::<IpAddr>().ok();
    let same_host = ip(a).is_some() && ip(a) == ip(b) && a.port() == b.port();
    a == b || (same_host && a.scheme() == b.scheme() && a.path() == b.path())
}

fn with_address(url: &Url, resolve: impl Fn(&Url) -> Result<SocketAddr, String>) -> Result<Url, String> {
    if url.scheme().is_unix() || url.host() == "localhost" {
        return Ok(url.clone());
    }
    let address =
        resolve(url).map_err(|error| format!("failed to resolve {} ({error})", quote(url.as_str())))?;
    let host = match address.ip() {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    };
    Ok(url.with_host(&host, &address.port().to_string()))
}

/// Returns a blocking resolver that retries a failed lookup until `RESOLVE_TIMEOUT` has passed since this call.
pub fn resolver() -> impl Fn(&Url) -> Result<Vec<SocketAddr>, String> {
    let until = Instant::now() + RESOLVE_TIMEOUT;
    move |url| resolve(url, until)
}

fn resolve(url: &Url, until: Instant) -> Result<Vec<SocketAddr>, String> {
    let (shown, host) = (url.as_str(), url.authority());
    let interval = GoDuration::from(RESOLVE_INTERVAL);
    let mut last = "context deadline exceeded".to_owned();
    while Instant::now() < until {
        let port = url.port().parse::<u16>().map_err(|_| std::io::Error::other("invalid port value"));
        match port.and_then(|port| (url.host(), port).to_socket_addrs()).map(Vec::from_iter) {
            Ok(addresses) if !addresses.is_empty() => {
                log::info!(url = shown, host, "resolved-addr":% = addresses[0]; "resolved URL Host");
                return Ok(addresses);
            }
            Ok(_) => last = format!("lookup {host}: no such host"),
            Err(error) => last = error.to_string(),
        }
        log::warn!(url = shown, host, "retry-interval":% = interval, error:% = last; "failed to resolve URL Host");
        thread::sleep(RESOLVE_INTERVAL.min(until.saturating_duration_since(Instant::now())));
    }
    let text = "failed to resolve URL Host; returning";
    log::warn!(url = shown, host, "retry-interval":% = interval, error:% = last; "{text}");
    Err(last)
}
