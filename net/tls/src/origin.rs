//! Whether a certificate comes from where it says: etcd asks that of other members.

use crate::{
    Subject,
    x509::{Certificate, hostname},
};
use rustls::pki_types::CertificateDer;
use std::net::{IpAddr, ToSocketAddrs};

/// What a certificate and an address say about each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    Right,
    /// Why, in Go's words.
    Wrong(Subject, String),
    /// The certificate names hosts: [`Subject::resolves_to`] tells.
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
    /// Whether one of the hosts has the address. It waits for the name service.
    ///
    /// # Errors
    /// In etcd's words: none has.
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
