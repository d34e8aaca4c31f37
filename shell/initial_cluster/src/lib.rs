//! Parses `--initial-cluster` and checks it against the local member's name and peer URLs.
//!
//! A bootstrapping server and `etcdutl snapshot restore` share these checks, which return etcd's startup errors. The
//! other members are not contacted.

mod addresses;
mod error;
mod members;

pub use addresses::{resolver, same_addresses};
pub use error::{Error, Mismatch};
pub use members::InitialMembers;

use notation::Url;
use std::{collections::BTreeSet, io, net::SocketAddr};

/// Checks that `members` lists the member `name` with the `advertised` peer URLs, and that no URL appears twice.
/// `advertised` must be sorted.
pub fn check(
    members: &InitialMembers,
    name: &str,
    advertised: &[Url],
    resolve: impl Fn(&Url) -> io::Result<Vec<SocketAddr>>,
) -> Result<(), Error> {
    compare(name, advertised, members.urls_of(name)?, resolve)?;
    members.check_duplicates()
}

/// Compares two sorted lists with [`same_addresses`]. The error says which flag lacks which URLs.
fn compare(
    name: &str,
    advertised: &[Url],
    initial: &[Url],
    resolve: impl Fn(&Url) -> io::Result<Vec<SocketAddr>>,
) -> Result<(), Error> {
    let Err(mismatch) = same_addresses(advertised, initial, resolve).map_err(Box::new) else { return Ok(()) };

    let missing_in = |from: &[Url], to: &[Url]| {
        Vec::from_iter(from.iter().filter(|url| !to.contains(url)).cloned().collect::<BTreeSet<Url>>())
    };
    let name = name.to_owned();
    let advertised = advertised.to_vec();

    let missing = missing_in(initial, &advertised);
    if !missing.is_empty() {
        return Err(Error::NotAdvertised { name, missing, advertised, mismatch });
    }

    let missing = missing_in(&advertised, initial);
    if !missing.is_empty() {
        return Err(Error::OnlyAdvertised { name, missing, advertised });
    }

    Err(Error::Unresolved { name, advertised, mismatch })
}

#[cfg(test)]
mod tests {
    use super::*;
    use notation::parse_urls;
    use std::net::IpAddr;

    /// Resolves `here` to ::1 and 10.0.0.1, and fails for other host names.
    fn fake_resolve(url: &Url) -> io::Result<Vec<SocketAddr>> {
        let host = if url.host() == "here" { "10.0.0.1" } else { url.host() };
        let ip: IpAddr = host.parse().map_err(|_| io::Error::other("no such host"))?;
        let ipv6 = (url.host() == "here").then_some(std::net::Ipv6Addr::LOCALHOST.into());
        Ok(ipv6
            .into_iter()
            .chain([ip])
            .map(|ip| SocketAddr::new(ip, url.port().parse().expect("a port")))
            .collect())
    }

    fn outcome(advertised: &str, initial: &str) -> Result<(), String> {
        let advertised = parse_urls(advertised).expect("valid");
        check(&InitialMembers::parse(initial).expect("valid"), "m", &advertised, fake_resolve)
            .map_err(|error| error.to_string())
    }

    /// The expected errors are those that etcd 3.7.1 prints for these flags.
    #[test]
    fn mismatched_names_and_urls_are_refused() {
        let one = "http://127.0.0.1:1";
        for (advertised, initial, error) in [
            (
                one,
                "x=http://127.0.0.1:1",
                "couldn't find local name \"m\" in the initial cluster configuration",
            ),
            (one, "", "couldn't find local name \"m\" in the initial cluster configuration"),
            (
                one,
                "m=http://127.0.0.1:2",
                "--initial-cluster has m=http://127.0.0.1:2 but missing from \
                 --initial-advertise-peer-urls=http://127.0.0.1:1 (resolved urls: \"http://127.0.0.1:1\" != \
                 \"http://127.0.0.1:2\")",
            ),
            (
                one,
                "m=http://localhost:1",
                "--initial-cluster has m=http://localhost:1 but missing from \
                 --initial-advertise-peer-urls=http://127.0.0.1:1 (resolved urls: \"http://127.0.0.1:1\" != \
                 \"http://localhost:1\")",
            ),
            (
                one,
                "m=http://127.0.0.1:1,m=http://127.0.0.1:2",
                "--initial-cluster has m=http://127.0.0.1:2 but missing from \
                 --initial-advertise-peer-urls=http://127.0.0.1:1 (len([\"http://127.0.0.1:1\"]) != \
                 len([\"http://127.0.0.1:1\" \"http://127.0.0.1:2\"]))",
            ),
            (
                "http://127.0.0.1:1,http://127.0.0.1:9",
                "m=http://127.0.0.1:1",
                "--initial-advertise-peer-urls has http://127.0.0.1:9 but missing from \
                 --initial-cluster=m=http://127.0.0.1:1,m=http://127.0.0.1:9",
            ),
            (
                one,
                "m=http://127.0.0.1:1,n=http://127.0.0.1:1",
                "initial cluster m=http://127.0.0.1:1,n=http://127.0.0.1:1 has duplicate url",
            ),
        ] {
            assert_eq!(outcome(advertised, initial), Err(error.to_string()), "{advertised} {initial}");
        }
        let unknown = outcome("http://there:1", "m=http://here:1").expect_err("unknown");
        assert!(unknown.ends_with("(failed to resolve \"http://there:1\" (no such host))"), "{unknown}");
    }

    #[test]
    fn the_same_addresses_may_be_written_in_two_ways() {
        for (advertised, initial) in [
            ("http://127.0.0.1:1", "m=http://127.0.0.1:1,n=http://127.0.0.1:2"),
            ("http://here:1", "m=http://10.0.0.1:1"),
            ("http://here:1", "m=http://[::1]:1"),
            ("http://[::1]:1", "m=http://[0:0:0:0:0:0:0:1]:1"),
            ("http://b:1,http://a:1", "m=http://a:1,m=http://b:1"),
        ] {
            assert_eq!(outcome(advertised, initial), Ok(()), "{advertised} {initial}");
        }
    }
}
