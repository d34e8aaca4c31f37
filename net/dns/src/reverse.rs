//! Looks up all names of an address; the C library's `getnameinfo` returns only the first.
//!
//! As in Go's resolver, the hosts file takes precedence. PTR records are queried only if it does not list the address.

use crate::query;
use simple_dns::{TYPE, rdata::RData};
use std::{
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

/// Returns all host names of `address`, or an empty list if the lookup fails.
pub fn names_of(address: IpAddr) -> Vec<String> {
    let hosts = fs::read("/etc/hosts").unwrap_or_default();
    let listed = names_in_hosts(&String::from_utf8_lossy(&hosts), address);
    if listed.is_empty() {
        query_names(address, &query::name_servers(&query::configuration()))
    } else {
        listed
    }
}

fn query_names(address: IpAddr, servers: &[SocketAddr]) -> Vec<String> {
    let records = query::records(&pointer_name(address), TYPE::PTR, servers).unwrap_or_default();
    let names = records.iter().filter_map(|data| match data {
        RData::PTR(pointer) => Some(pointer.0.to_string()),
        _ => None,
    });
    names.collect()
}

fn names_in_hosts(hosts: &str, address: IpAddr) -> Vec<String> {
    let lines = hosts.lines().filter_map(|line| {
        let mut fields = line.split('#').next()?.split_whitespace();
        (fields.next()?.parse::<IpAddr>().ok()?.to_canonical() == address).then_some(fields)
    });
    lines.flatten().map(str::to_owned).collect()
}

fn pointer_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => {
            format!("{}.in-addr.arpa", Ipv4Addr::from_bits(address.to_bits().swap_bytes()))
        }
        IpAddr::V6(address) => {
            let digits = format!("{:032x}", address.to_bits());
            digits.chars().rev().flat_map(|digit| [digit, '.']).collect::<String>() + "ip6.arpa"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use simple_dns::{Name, rdata::PTR};

    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 7));
    const NAMES: [&str; 2] = ["node.example", "a.etcd.example"];

    #[test]
    fn the_hosts_file_gives_every_line_and_alias() {
        let hosts = "10.0.0.7 a b # c\n# 10.0.0.7 d\n10.0.0.70 e\n\n::ffff:10.0.0.7\tf\n";
        assert_eq!(names_in_hosts(hosts, ADDRESS), ["a", "b", "f"]);
    }

    #[test]
    fn addresses_are_written_backwards() {
        assert_eq!(pointer_name(ADDRESS), "7.0.0.10.in-addr.arpa");
        assert_eq!(pointer_name("fd00::1a".parse().unwrap()), format!("a.1.{}d.f.ip6.arpa", "0.".repeat(28)));
    }

    #[test]
    fn all_ptr_records_are_returned() {
        let records = NAMES.map(|name| RData::PTR(PTR(Name::new_unchecked(name))));
        assert_eq!(query_names(ADDRESS, &[query::tests::serve(records.into(), |_| {})]), NAMES);
    }
}
