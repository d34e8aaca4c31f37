//! `--quorate-advertise-listed`: a host takes its address and its name from its own entry of `--initial-cluster`.
//!
//! A host that finds no entry does not start. Otherwise a network that comes up late would move its member to another address.

use crate::{
    flags::Flags,
    invalid::{Invalid, refuse},
};
use initial_cluster::InitialMembers;
use notation::Url;
use std::net::{IpAddr, ToSocketAddrs};

pub(super) const FLAG: &str = "quorate-advertise-listed";

/// Returns the host in the own entry, or `None` without the flag. The entry's name is the default name.
pub(super) fn adopt(
    flags: &mut Flags,
    rename: impl FnOnce(&mut Flags, String),
) -> Result<Option<String>, Invalid> {
    if !flags.bool(FLAG) {
        return Ok(None);
    }
    let list =
        flags.is_given("initial-cluster").then(|| InitialMembers::parse(flags.text("initial-cluster")));
    let Some(Ok(list)) = list else { return refuse(format!("--{FLAG} needs a valid --initial-cluster")) };

    let own =
        list.0.iter().filter_map(|(name, urls)| Some((name, urls.iter().find(|url| is_this_machine(url))?)));
    let (name, url) = match own.collect::<Vec<_>>()[..] {
        [entry] => entry,
        [] => {
            return refuse(
                "no host in --initial-cluster is an address of this machine; wait for its network, or list its address on \
                 every host; see docs/auto.md#names-and-addresses",
            );
        }
        [(first, _), (second, _), ..] => {
            return refuse(format!(
                "both {first} and {second} in --initial-cluster are this machine; list it once"
            ));
        }
    };

    if !flags.is_given("name") || flags.text("name").is_empty() {
        rename(flags, name.clone());
    }
    Ok(Some(url.host().to_owned()))
}

/// True if the URL's host is an address of a network interface. Debian resolves a machine's own name to a loopback address.
fn is_this_machine(url: &Url) -> bool {
    let interfaces =
        nix::ifaddrs::getifaddrs().into_iter().flatten().filter_map(|interface| interface.address);
    let own: Vec<IpAddr> = interfaces
        .filter_map(|it| {
            it.as_sockaddr_in().map(|v4| v4.ip().into()).or(it.as_sockaddr_in6().map(|v6| v6.ip().into()))
        })
        .collect();

    let mut resolved = (url.host(), 0).to_socket_addrs().into_iter().flatten();
    resolved.any(|address| address.ip().is_loopback() || own.contains(&address.ip()))
}

#[cfg(test)]
mod tests {
    use crate::testing::{config, outcome};

    const AUTO: &str = "--initial-cluster-state auto --quorate-advertise-listed --listen-peer-urls http://0.0.0.0:1 \
                        --listen-client-urls http://0.0.0.0:2 --initial-cluster a=http://192.0.2.1:1";

    #[test]
    fn a_host_is_its_own_entry() {
        for (name, expected) in [("", "b"), ("chosen", "chosen")] {
            let config = config(&format!("{AUTO},b=http://localhost:1 --name={name}"));
            assert_eq!(config.member.name, expected);
            assert_eq!(config.advertise.peer_urls[0].as_str(), "http://localhost:1");
            assert_eq!(config.advertise.client_urls[0].as_str(), "http://localhost:2");
        }
    }

    #[test]
    fn a_host_that_is_not_listed_once_does_not_start() {
        for (more, expected) in
            [("", "no host in"), (",b=http://127.0.0.1:1,c=http://[::1]:1", "both b and c")]
        {
            let error = outcome(&format!("{AUTO}{more}")).expect_err(expected);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
