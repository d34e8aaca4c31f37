//! `--discovery-srv`: looks up endpoints in the SRV records of a domain.

use client::srv;
use cobra::complain;

use cobra::exit::{self, Failure};
use cobra::flag::Flags;

/// Returns the discovered endpoints, those with TLS first, or an empty list if no domain is given.
///
/// A client that has TLS settings gets no plaintext endpoint. Otherwise a forged DNS answer would receive its password.
///
/// # Errors
/// The lookup finds no SRV records.
pub fn endpoints(flags: &Flags, has_tls: bool) -> Result<Vec<String>, Failure> {
    let domain = flags.string("discovery-srv");
    let name = flags.string("discovery-srv-name");
    if domain.is_empty() {
        return Ok(Vec::new());
    }

    let found = srv::client_endpoints(domain, name).map_err(exit::with(exit::ERROR))?;
    let mut endpoints: Vec<String> = found.into_iter().map(|(endpoint, _)| endpoint).collect();
    if has_tls || !flags.bool("insecure-discovery") {
        endpoints.retain(|endpoint| {
            let secure = endpoint.starts_with("https://");
            if !secure {
                complain!("ignoring discovered insecure endpoint {endpoint:?}");
            }
            secure
        });
    }
    Ok(endpoints)
}

/// With `--insecure-discovery=false`, returns the domain, against which server certificates are then verified.
pub fn server_name(flags: &Flags) -> Option<String> {
    let domain = flags.string("discovery-srv");
    (!domain.is_empty() && !flags.bool("insecure-discovery")).then(|| domain.to_owned())
}
