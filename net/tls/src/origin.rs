//! Checks a client certificate's alternative names against the remote address, as etcd does for peer connections.

use crate::{
    Subject,
    x509::{Certificate, hostname},
};
use rustls::pki_types::CertificateDer;
use std::net::{IpAddr, ToSocketAddrs};

/// The result of matching a certificate against a remote address without using DNS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    Right,
    /// The certificate is malformed or lists only other addresses. The string is Go's error message.
    Wrong(Subject, String),
    /// No address matches, but the certificate lists DNS names; check those with [`Subject::resolves_to`].
    Unknown(Subject),
}

impl Origin {
    pub fn of(certificate: &CertificateDer, address: IpAddr) -> Origin {
        let certificate = match Certificate::parse(certificate) {
            Ok(certificate) => certificate,
            Err(error) => return Origin::Wrong(Subject::default(), error),
        };
        let subject = Subject::new(&certificate);
        match hostname::verify(&certificate, &address.to_canonical().to_string()) {
            Ok(()) => Origin::Right,
            Err(_) if !subject.hosts.is_empty() => Origin::Unknown(subject),
            Err(error) if !subject.addresses.is_empty() => Origin::Wrong(subject, error),
            // A certificate without hosts and addresses may come from anywhere.
            Err(_) => Origin::Right,
        }
    }
}

impl Subject {
    /// Checks by reverse and forward lookups that one of the DNS names belongs to `address`. Blocks on DNS.
    ///
    /// # Errors
    /// No name matches. The message is etcd's.
    pub fn resolves_to(&self, address: IpAddr) -> Result<(), String> {
        let address = address.to_canonical();
        let has = |host: &String| {
            !host.starts_with("*.")
                && (host.as_str(), 0)
                    .to_socket_addrs()
                    .is_ok_and(|mut all| all.any(|one| one.ip().to_canonical() == address))
        };
        if dns::reverse::names_of(address).iter().any(|name| self.names(name)) || self.hosts.iter().any(has) {
            return Ok(());
        }
        Err(format!(
            "tls: \"{address}\" does not match any of DNSNames {}",
            notation::quote_list(&self.hosts)
        ))
    }

    fn names(&self, name: &str) -> bool {
        let name = name.strip_suffix('.').unwrap_or(name);
        self.hosts.iter().any(|host| match host.strip_prefix('*') {
            Some(domain) if domain.starts_with('.') => name.ends_with(domain),
            _ => host == name,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_stand_for_any_subdomain() {
        let subject = Subject { hosts: vec!["*.a.org".into(), "b.org".into()], ..Subject::default() };
        let cases =
            [("x.a.org.", true), ("x.y.a.org", true), ("a.org", false), ("b.org", true), ("c.b.org", false)];
        for (name, named) in cases {
            assert_eq!(subject.names(name), named, "{name}");
        }
    }
}
