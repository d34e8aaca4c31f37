//! Name constraints: the alternative names that an authority may certify.
//!
//! Each kind of name is restricted only by constraints of its own kind. The common name is not restricted.

use super::{
    der::{Reader, constructed},
    name::{self, AlternativeNames, DNS, EMAIL, IP, URI, is_domain},
};
use notation::{UrlParts, quote};
use std::{fmt, net::IpAddr};

const INVALID: &str = "x509: invalid NameConstraints extension";

#[derive(Debug)]
pub(super) struct NameConstraints {
    permitted: Vec<Subtree>,
    excluded: Vec<Subtree>,
}

/// One constraint: a set of names that is permitted or excluded (`GeneralSubtree` in RFC 5280).
#[derive(Debug)]
enum Subtree {
    /// An address and a prefix length in bits.
    Network(IpAddr, u32),
    Dns(String),
    UriDomain(String),
    EmailDomain(String),
    Mailbox(Mailbox),
    Unknown,
}

#[derive(Clone, Copy)]
enum Name<'a> {
    Address(IpAddr),
    Dns(&'a str),
    UriDomain(&'a str),
    Mailbox(&'a Mailbox),
}

impl NameConstraints {
    pub(super) fn parse(mut value: Reader) -> Result<NameConstraints, String> {
        let mut fields = value.sequence().ok_or(INVALID)?;
        let mut subtrees = |number| -> Result<Vec<Subtree>, String> {
            let list = fields.optional(constructed(number)).ok_or(INVALID)?;
            let bases = list.list(|list| list.sequence()?.any()).ok_or(INVALID)?;
            bases.into_iter().map(|(tag, bytes)| Subtree::parse(tag, bytes)).collect()
        };
        let constraints = NameConstraints { permitted: subtrees(0)?, excluded: subtrees(1)? };

        if !value.is_empty() || !fields.is_empty() {
            return Err(INVALID.into());
        }
        if constraints.count() == 0 {
            return Err("x509: empty name constraints extension".into());
        }
        Ok(constraints)
    }

    pub(super) fn count(&self) -> usize {
        self.permitted.len() + self.excluded.len()
    }

    pub(super) fn is_understood(&self) -> bool {
        !self.permitted.iter().chain(&self.excluded).any(|subtree| matches!(subtree, Subtree::Unknown))
    }

    /// Compares every name with every constraint. A malformed name is always refused, even if no constraint applies to
    /// names of its kind.
    pub(super) fn check(&self, names: &AlternativeNames) -> Result<(), String> {
        for address in &names.addresses {
            self.check_name(Name::Address(*address), "IP address", &address.to_canonical())?;
        }

        for host in &names.hosts {
            if !is_domain(host) {
                return Err(format!("x509: cannot parse dnsName {}", quote(host)));
            }
            self.check_name(Name::Dns(host), "DNS name", host)?;
        }

        for uri in &names.uris {
            self.check_name(Name::UriDomain(uri_domain(uri)?), "URI", &uri.text)?;
        }

        for email in &names.emails {
            let mailbox =
                Mailbox::parse(email).ok_or_else(|| format!("cannot parse rfc822Name {}", quote(email)))?;
            self.check_name(Name::Mailbox(&mailbox), "email address", &mailbox)?;
        }
        Ok(())
    }

    fn check_name(&self, name: Name, kind: &str, text: &dyn fmt::Display) -> Result<(), String> {
        let refuse = |cause: &str| Err(format!("{kind} {} is {cause}", quote(text.to_string())));

        // If no permitted subtree is of the name's kind, all names of that kind are permitted.
        let mut permits =
            self.permitted.iter().filter_map(|subtree| subtree.matches(name, is_within)).peekable();
        if permits.peek().is_some() && !permits.any(|permitted| permitted) {
            return refuse("not permitted by any constraint");
        }

        match self.excluded.iter().find(|subtree| subtree.matches(name, overlaps) == Some(true)) {
            Some(subtree) => refuse(&format!("excluded by constraint {}", quote(subtree.to_string()))),
            None => Ok(()),
        }
    }
}

impl Subtree {
    fn parse(tag: u8, bytes: &[u8]) -> Result<Subtree, String> {
        let text = name::ascii(bytes);
        let domain = text.clone().filter(|text| text != "." && is_domain(text.trim_prefix('.')));
        let invalid = |kind| format!("x509: failed to parse {kind} constraint {}", quote(bytes));

        let (kind, subtree) = match tag {
            IP => return Subtree::parse_network(bytes),
            DNS => ("dnsName", domain.map(Subtree::Dns)),
            URI if text.as_ref().is_some_and(|text| text.parse::<IpAddr>().is_ok()) => {
                return Err(invalid("URI") + ": cannot be IP address");
            }
            URI => ("URI", domain.map(Subtree::UriDomain)),
            EMAIL if bytes.contains(&b'@') => {
                ("rfc822Name", text.as_deref().and_then(Mailbox::parse).map(Subtree::Mailbox))
            }
            EMAIL => ("rfc822Name", domain.map(Subtree::EmailDomain)),
            _ => return Ok(Subtree::Unknown),
        };
        subtree.ok_or_else(|| invalid(kind))
    }

    fn parse_network(bytes: &[u8]) -> Result<Subtree, String> {
        let (address, mask) = bytes.split_at(bytes.len() / 2);
        let Some((address, bits)) = name::address(address).zip(name::address(mask).map(left_aligned)) else {
            return Err(format!("x509: IP constraint contained value of length {}", bytes.len()));
        };

        // A valid mask has all its ones in front.
        if bits.leading_ones() != bits.count_ones() {
            return Err(format!("x509: IP constraint contained invalid mask {}", hex::encode(mask)));
        }
        Ok(Subtree::Network(address, bits.leading_ones()))
    }

    /// Returns whether `name` is in this subtree, or `None` if the subtree constrains a different kind of name.
    /// `in_domain` compares a host with a domain.
    fn matches(&self, name: Name, in_domain: fn(&str, &str) -> bool) -> Option<bool> {
        Some(match (self, name) {
            (Subtree::Network(network, prefix), Name::Address(address)) => {
                // IPv4, IPv4-mapped and other IPv6 addresses are three separate families.
                let family = |address: IpAddr| (address.is_ipv4(), address.to_canonical().is_ipv4());
                family(*network) == family(address)
                    && (left_aligned(*network) ^ left_aligned(address)).leading_zeros() >= *prefix
            }
            (Subtree::Dns(domain), Name::Dns(host)) | (Subtree::UriDomain(domain), Name::UriDomain(host)) => {
                in_domain(host, domain)
            }
            (Subtree::EmailDomain(domain), Name::Mailbox(mailbox)) => in_domain(&mailbox.domain, domain),
            (Subtree::Mailbox(listed), Name::Mailbox(mailbox)) => listed == mailbox,
            _ => return None,
        })
    }
}

impl fmt::Display for Subtree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subtree::Network(address, prefix) => write!(f, "{address}/{prefix}"),
            Subtree::Dns(domain) | Subtree::UriDomain(domain) | Subtree::EmailDomain(domain) => domain.fmt(f),
            Subtree::Mailbox(mailbox) => mailbox.fmt(f),
            Subtree::Unknown => f.write_str("unknown"),
        }
    }
}

/// Returns the address as 128 bits. An IPv4 address fills the highest 32 of them.
fn left_aligned(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// True if `host` is a subdomain of `domain`, or equals it. A domain with a leading dot matches only subdomains, and
/// the empty domain matches every host.
fn is_within(host: &str, domain: &str) -> bool {
    let split = host.len().checked_sub(domain.len()).and_then(|at| host.split_at_checked(at));
    split.is_some_and(|(front, back)| {
        let is_at_label_boundary =
            domain.is_empty() || domain.starts_with('.') || front.is_empty() || front.ends_with('.');
        back.eq_ignore_ascii_case(domain) && is_at_label_boundary
    })
}

/// Like [`is_within`], but also true if `host` is a wildcard that covers `domain`, as `*.a.org` covers `b.a.org`.
fn overlaps(host: &str, domain: &str) -> bool {
    let siblings = || {
        let parents = host.split_once('.').zip(domain.split_once('.'));
        parents.is_some_and(|((_, one), (_, other))| one.eq_ignore_ascii_case(other))
    };
    is_within(host, domain) || host.starts_with('*') && siblings()
}

fn uri_domain(uri: &UrlParts) -> Result<&str, String> {
    let host = uri.host.rsplit_once(':').map_or(uri.host.as_str(), |(host, _port)| host);
    let obstacle = if uri.host.is_empty() {
        "empty host"
    } else if host.starts_with('[') || host.parse::<IpAddr>().is_ok() {
        "IP"
    } else if host.contains(':') || !is_domain(host) {
        "invalid host"
    } else {
        return Ok(host);
    };
    Err(format!("URI with {obstacle} ({}) cannot be matched against constraints", quote(&uri.text)))
}

/// An email address (RFC 2821). The local part is stored without quotes and escapes, and the domain in lower case.
#[derive(Debug, PartialEq)]
struct Mailbox {
    local: String,
    domain: String,
}

impl Mailbox {
    fn parse(text: &str) -> Option<Mailbox> {
        let quoted = text.starts_with('"');
        let mut rest = text[usize::from(quoted)..].chars();

        let mut local = String::new();
        let domain = loop {
            match rest.next()? {
                '\\' => local.push(rest.next()?),
                '"' if quoted => break rest.as_str().strip_prefix('@')?,
                '@' if !quoted => break rest.as_str(),
                '\t' => return None,
                next if quoted || next.is_ascii_graphic() && !"\"(),:;<>[]".contains(next) => {
                    local.push(next)
                }
                _ => return None,
            }
        };

        let malformed =
            if quoted { local.contains(['\0', '\r', '\n']) } else { local.split('.').any(str::is_empty) };
        (!malformed && is_domain(domain)).then(|| Mailbox { local, domain: domain.to_ascii_lowercase() })
    }
}

impl fmt::Display for Mailbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.local, self.domain)
    }
}
