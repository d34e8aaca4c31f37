//! The common name and alternative names of a certificate.

use crate::{
    certificates::{load, parse_chain},
    x509::Certificate,
};
use rustls::pki_types::CertificateDer;
use std::{
    net::{IpAddr, ToSocketAddrs},
    path::Path,
};

/// The names that a certificate is issued for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// Empty if the certificate has none.
    pub common_name: String,
    pub addresses: Vec<IpAddr>,
    pub hosts: Vec<String>,
}

impl Subject {
    /// Returns `None` for a malformed certificate.
    pub fn of(certificate: &CertificateDer) -> Option<Subject> {
        Certificate::parse(certificate).ok().as_ref().map(Subject::new)
    }

    /// Returns the subject of the leaf in a certificate file, or `None` if the file cannot be used.
    pub fn of_file(path: &Path) -> Option<Subject> {
        load(path, parse_chain).ok().map(|(leaf, _)| Subject::new(&leaf))
    }

    pub(crate) fn new(certificate: &Certificate) -> Subject {
        let names = &certificate.extensions.names;
        Subject {
            common_name: certificate.subject.common_name.clone(),
            addresses: names.addresses.iter().map(IpAddr::to_canonical).collect(),
            hosts: names.hosts.clone(),
        }
    }

    pub(crate) fn has_host(&self) -> bool {
        !self.hosts.is_empty() || !self.addresses.is_empty()
    }

    /// Checks by reverse and forward lookups that one of the DNS names belongs to `address`. Blocks on DNS.
    ///
    /// # Errors
    /// No name matches. The message is etcd's.
    pub fn resolves_to(&self, address: IpAddr) -> Result<(), String> {
        let address = address.to_canonical();
        let has_address = |host: &String| {
            !host.starts_with("*.")
                && (host.as_str(), 0)
                    .to_socket_addrs()
                    .is_ok_and(|mut all| all.any(|one| one.ip().to_canonical() == address))
        };

        if dns::reverse::names_of(address).iter().any(|name| self.matches_name(name))
            || self.hosts.iter().any(has_address)
        {
            return Ok(());
        }
        Err(format!(
            "tls: \"{address}\" does not match any of DNSNames {}",
            notation::quote_list(&self.hosts)
        ))
    }

    fn matches_name(&self, name: &str) -> bool {
        let name = name.trim_suffix('.');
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
    fn wildcards_match_any_subdomain() {
        let subject = Subject { hosts: vec!["*.a.org".into(), "b.org".into()], ..Subject::default() };
        let cases =
            [("x.a.org.", true), ("x.y.a.org", true), ("a.org", false), ("b.org", true), ("c.b.org", false)];
        for (name, named) in cases {
            assert_eq!(subject.matches_name(name), named, "{name}");
        }
    }
}
