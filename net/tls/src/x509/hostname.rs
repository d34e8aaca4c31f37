//! Checks that a certificate is valid for a host name or an address.
//!
//! A wildcard `*` must be the whole first label, and matches exactly one label. A wildcard directly under a top-level
//! domain, such as `*.internal`, is allowed.

use super::certificate::Certificate;
use std::net::IpAddr;

/// If a certificate has at least this many names, a mismatch error gives their number instead of a list, as in Go.
const NAMES_COUNTED_MIN: usize = 100;

pub(crate) fn verify(certificate: &Certificate, host: &str) -> Result<(), String> {
    let names = &certificate.extensions.names;
    let bare = host.strip_circumfix('[', ']').unwrap_or(host);
    let address = bare.parse::<IpAddr>().ok();
    let addresses = || names.addresses.iter().map(IpAddr::to_canonical);

    let valid = match address {
        Some(address) => addresses().any(|listed| listed == address.to_canonical()),
        None => names.hosts.iter().any(|pattern| matches(pattern, host)),
    };
    if valid {
        return Ok(());
    }

    // The common name never makes a certificate valid. It only selects a more helpful error.
    if names.der.is_empty() && matches(&certificate.subject.common_name, host) {
        return Err("x509: certificate relies on legacy Common Name field, use SANs instead".into());
    }
    Err(match address {
        Some(_) if names.addresses.is_empty() => {
            format!("x509: cannot validate certificate for {bare} because it doesn't contain any IP SANs")
        }
        Some(_) => {
            mismatch(&addresses().map(|listed| listed.to_string()).collect::<Vec<_>>(), "IP SANs", bare)
        }
        None => mismatch(&names.hosts, "names", host),
    })
}

fn mismatch(names: &[String], kind: &str, host: &str) -> String {
    if names.len() >= NAMES_COUNTED_MIN {
        return format!("x509: certificate is valid for {} {kind}, but none matched {host}", names.len());
    }
    match names.join(", ").as_str() {
        "" => format!("x509: certificate is not valid for any names, but wanted to match {host}"),
        list => format!("x509: certificate is valid for {list}, not {host}"),
    }
}

fn matches(pattern: &str, host: &str) -> bool {
    // Equal strings match even if they are not valid host names.
    if pattern.eq_ignore_ascii_case(host) {
        return !matches!(host, "" | ".");
    }

    let host = host.trim_suffix('.');
    if !host.split('.').all(is_label) {
        return false;
    }
    match pattern.strip_prefix("*.") {
        Some(domain) => host.split_once('.').is_some_and(|(_, parent)| parent.eq_ignore_ascii_case(domain)),
        None => pattern.eq_ignore_ascii_case(host),
    }
}

fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    !text.is_empty() && !text.starts_with('-') && text.bytes().all(is_allowed)
}
