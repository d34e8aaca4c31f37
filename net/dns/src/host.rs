//! Resolves host names, and tells a name that does not exist from a lookup that has failed.
//!
//! Addresses come only from the system's resolver. Its error code proves nothing, because the last module in
//! `nsswitch.conf` sets it. So after a failure, the name servers are asked directly whether the name exists.
//!
//! Callers drop members and replace data on [`LookupError::NoSuchHost`], so every doubt is [`LookupError::Failed`].
//! A lookup takes seconds while a name server is down, so the time limit of a connection must begin after it.

use crate::query;
use simple_dns::TYPE;
use std::{
    env, fmt, fs, io,
    net::{SocketAddr, ToSocketAddrs},
};

/// The length of the longest name that DNS can hold, in bytes.
const NAME_BYTES_MAX: usize = 253;

/// Returns the addresses of a host with this port, in the order in which to try them.
pub type Resolver = fn(host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LookupError {
    /// The name is known to have no address.
    NoSuchHost,
    /// There is no answer, so the host may exist. The text is the cause.
    Failed(String),
}

impl fmt::Display for LookupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LookupError::NoSuchHost => f.write_str("no such host"),
            LookupError::Failed(cause) => f.write_str(cause),
        }
    }
}

impl std::error::Error for LookupError {}

/// The system's [`Resolver`].
///
/// # Errors
/// The name has no address, or the lookup has got no answer.
pub fn resolve(host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError> {
    (host, port).to_socket_addrs().map(Vec::from_iter).map_err(|_| match confirm_absent(host) {
        Ok(()) => LookupError::NoSuchHost,
        Err(cause) => LookupError::Failed(cause),
    })
}

/// Succeeds if a name that the system could not resolve does not exist.
///
/// A `resolv.conf` without name servers proves nothing, since DHCP may not have written it yet.
fn confirm_absent(host: &str) -> Result<(), String> {
    if uses_only_local_names(&read("/etc/nsswitch.conf")?) {
        return read("/etc/hosts").map(drop);
    }

    let configuration = with_implicit_search(
        &read("/etc/resolv.conf")?,
        &platform::host_name(),
        env::var("LOCALDOMAIN").ok().as_deref(),
    );
    let servers = query::name_servers(&configuration);
    if lacks_upstream(&servers, &read("/run/systemd/resolve/resolv.conf").unwrap_or_default()) {
        return Err("systemd-resolved has no name server".into());
    }
    ask_servers(host, &configuration, servers)
}

/// True if systemd-resolved is asked, and its list of `upstream` servers shows that it has none. It then refuses every short name.
fn lacks_upstream(servers: &[SocketAddr], upstream: &str) -> bool {
    servers.iter().any(|server| server.ip() == query::RESOLVED_STUB)
        && !upstream.is_empty()
        && query::parse(upstream).nameservers.is_empty()
}

/// Reads a file of the resolver. A missing file counts as empty.
fn read(path: &str) -> Result<String, String> {
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(format!("{path}: {}", notation::os_error(&error))),
    }
}

/// True if `nsswitch.conf` lists no source of host names that needs the network.
fn uses_only_local_names(switch: &str) -> bool {
    let line = switch.lines().rev().find_map(|line| line.split('#').next()?.trim().strip_prefix("hosts:"));
    line.is_some_and(|line| line.split_whitespace().all(|source| matches!(source, "files" | "myhostname")))
}

/// Adds the search domains of resolv.conf(5) that are not in the file. The host's own domain is the default, and
/// `LOCALDOMAIN` overrides the file.
fn with_implicit_search(configuration: &str, own_name: &str, local_domain: Option<&str>) -> String {
    let own_domain = own_name.split_once('.').map_or("", |(_, domain)| domain);
    let last_line = local_domain.map(|domains| format!("search {domains}")).unwrap_or_default();
    format!("search {own_domain}\n{configuration}\n{last_line}")
}

/// Succeeds if the servers deny both types of address, for the name itself and in each search domain.
fn ask_servers(host: &str, configuration: &str, mut servers: Vec<SocketAddr>) -> Result<(), String> {
    let names = query::candidates(host, configuration);
    for name in names.iter().filter(|name| name.len() <= NAME_BYTES_MAX) {
        for kind in [TYPE::A, TYPE::AAAA] {
            let answer =
                query::answer(name, kind, &servers).map_err(|cause| format!("no answer for {cause}"))?;
            if !answer.records.is_empty() {
                return Err(format!("the system's resolver has failed, but {} knows {name}", answer.server));
            }

            // The server that has answered goes first, so that one that is down costs only one timeout.
            servers.sort_by_key(|server| *server != answer.server);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use simple_dns::{
        CLASS, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord,
        rdata::{A, RData},
    };
    use std::{net::UdpSocket, thread};

    #[derive(Clone, Copy, Debug)]
    enum Reply {
        NoName,
        Empty,
        Referral,
        Failure,
        Refusal,
        Address,
    }

    /// Starts a server that gives these replies to A and AAAA queries for `name`, and knows no other name.
    fn serve(name: &'static str, replies: [Reply; 2]) -> SocketAddr {
        serve_at("127.0.0.1:0", name, replies)
    }

    fn serve_at(address: &str, name: &'static str, replies: [Reply; 2]) -> SocketAddr {
        let socket = UdpSocket::bind(address).unwrap();
        let server = socket.local_addr().unwrap();
        thread::spawn(move || {
            let mut request = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut request) {
                let mut packet = Packet::parse(&request[..length]).unwrap().into_reply();
                let question = packet.questions[0].clone();
                let reply = replies[usize::from(question.qtype == QTYPE::TYPE(TYPE::AAAA))];
                match if question.qname.to_string() == name { reply } else { Reply::NoName } {
                    Reply::NoName => *packet.rcode_mut() = RCODE::NameError,
                    Reply::Empty => packet.set_flags(PacketFlag::RECURSION_AVAILABLE),
                    Reply::Referral => {}
                    Reply::Failure => *packet.rcode_mut() = RCODE::ServerFailure,
                    Reply::Refusal => *packet.rcode_mut() = RCODE::Refused,
                    Reply::Address => {
                        let data = RData::A(A { address: 7 });
                        packet.answers.push(ResourceRecord::new(question.qname, CLASS::IN, 60, data));
                    }
                }
                socket.send_to(&packet.build_bytes_vec().unwrap(), client).unwrap();
            }
        });
        server
    }

    #[test]
    fn a_host_is_absent_only_if_both_types_are_denied_in_every_search_domain() {
        for (replies, is_absent) in [
            ([Reply::NoName, Reply::NoName], true),
            ([Reply::Empty, Reply::Empty], true),
            ([Reply::Failure, Reply::Failure], false),
            ([Reply::Failure, Reply::Empty], false),
            ([Reply::Empty, Reply::Failure], false),
            ([Reply::Referral, Reply::Referral], false),
            ([Reply::Address, Reply::Empty], false),
        ] {
            for name in ["m.test", "m.test.one", "m.test.two"] {
                let outcome = ask_servers("m.test", "search one two", vec![serve(name, replies)]);
                assert_eq!(outcome.is_ok(), is_absent, "{name}: {replies:?}: {outcome:?}");
            }
        }
    }

    #[test]
    fn only_the_stub_of_systemd_denies_a_name_by_refusing_it_and_only_one_without_a_dot() {
        for (address, name, is_absent) in
            [("127.0.0.53:0", "m", true), ("127.0.0.53:0", "m.one", false), ("127.0.0.1:0", "m", false)]
        {
            let outcome = ask_servers("m", "search one", vec![serve_at(address, name, [Reply::Refusal; 2])]);
            assert_eq!(outcome.is_ok(), is_absent, "{address}, {name}: {outcome:?}");
        }
    }

    #[test]
    fn a_stub_without_an_upstream_server_proves_nothing() {
        let stub = query::name_servers("nameserver 127.0.0.53");
        assert!(lacks_upstream(&stub, "# No DNS servers known.\nsearch .\n"));
        assert!(!lacks_upstream(&stub, "nameserver 192.0.2.1\n"));
        assert!(!lacks_upstream(&stub, ""), "a container has no such file");
        assert!(!lacks_upstream(&query::name_servers("nameserver 192.0.2.1"), "search .\n"));
    }

    #[test]
    fn one_answering_server_is_needed_and_enough() {
        let failing = serve("m.test", [Reply::Failure; 2]);
        let cause = format!("no answer for m.test on {failing}: server misbehaving");
        assert_eq!(ask_servers("m.test", "", vec![failing]), Err(cause));
        assert_eq!(ask_servers("m.test", "", vec![failing, serve("m.test", [Reply::NoName; 2])]), Ok(()));
    }

    #[test]
    fn the_search_list_is_that_of_the_system() {
        let names = |file, variable| query::candidates("m", &with_implicit_search(file, "a.own\n", variable));
        assert_eq!(names("", None), ["m.own", "m"]);
        assert_eq!(names("search file", None), ["m.file", "m"]);
        assert_eq!(names("search file", Some("variable")), ["m.variable", "m"]);
    }

    #[test]
    fn only_a_host_that_is_set_up_without_dns_needs_no_name_server() {
        assert!(uses_only_local_names("passwd: ldap\nhosts: files myhostname # dns\n"));
        for switch in ["", "# hosts: files", "hosts: files dns myhostname", "hosts: files resolve"] {
            assert!(!uses_only_local_names(switch), "{switch}");
        }
    }

    #[test]
    fn an_address_resolves_to_itself() {
        assert_eq!(resolve("127.0.0.1", 7).unwrap(), ["127.0.0.1:7".parse().unwrap()]);
    }
}
