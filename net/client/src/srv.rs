//! SRV records: which hosts and ports offer a service of a domain. The system's own resolver gives addresses only.
//!
//! It asks the servers of `/etc/resolv.conf` by UDP, and by TCP what does not fit, and blocks for some seconds at most. It
//! never caches.

use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, Question, RCODE, TYPE, rdata::RData};
use std::{
    fs,
    hash::{BuildHasher, Hasher, RandomState},
    io::{self, Read, Write},
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket},
    time::Duration,
};

const CONFIGURATION: &str = "/etc/resolv.conf";
const PORT: u16 = 53;
/// The system's own bounds: servers that are used, how long each is waited for, and how often all are asked.
const SERVERS_MAX: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(5);
const ATTEMPTS: usize = 2;
/// Without extensions an answer by UDP has no more bytes.
const DATAGRAM_BYTES_MAX: usize = 512;

/// Where a service is offered.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// The lowest is to be tried first.
    pub priority: u16,
    pub weight: u16,
    /// As in the record, with a dot at its end.
    pub host: String,
    pub port: u16,
}

/// Members' client endpoints as a domain offers them, each with its record; secure ones come first. `name` tells clusters
/// of one domain apart.
///
/// # Errors
/// In Go's words: there are none.
pub fn client_endpoints(domain: &str, name: &str) -> Result<Vec<(String, Target)>, String> {
    let suffix = if name.is_empty() { String::new() } else { format!("-{name}") };
    let (mut endpoints, mut errors) = (Vec::new(), Vec::new());
    for (scheme, service) in [("https", "etcd-client-ssl"), ("http", "etcd-client")] {
        let url =
            |target: &Target| format!("{scheme}://{}:{}", target.host.trim_end_matches('.'), target.port);
        match look_up(&format!("{service}{suffix}"), domain) {
            Ok(targets) => endpoints.extend(targets.into_iter().map(|target| (url(&target), target))),
            Err(error) => errors.push(error),
        }
    }
    match endpoints.is_empty() {
        true => Err(format!("dns lookup errors: {}", errors.join(" and "))),
        false => Ok(endpoints),
    }
}

/// The targets of `_service._tcp.domain`, by priority; at least one.
///
/// # Errors
/// In Go's words: there is no such name, or nobody answers.
pub fn look_up(service: &str, domain: &str) -> Result<Vec<Target>, String> {
    let configuration = fs::read_to_string(CONFIGURATION).unwrap_or_default();
    let (name, servers) = (format!("_{service}._tcp.{domain}"), servers(&configuration));
    let mut failure = String::new();
    for candidate in candidates(&name, &configuration) {
        match ask(&candidate, &servers, TIMEOUT) {
            Ok(targets) => return Ok(targets),
            Err(error) if candidate == name.trim_end_matches('.') => failure = error,
            Err(_) => {}
        }
    }
    Err(failure)
}

/// The names to ask for, in the order of resolv.conf(5). A name that ends in a dot is complete. Any other is also tried in each
/// search domain, and there first if it has fewer than `ndots` dots.
fn candidates(name: &str, configuration: &str) -> Vec<String> {
    if let Some(complete) = name.strip_suffix('.') {
        return vec![complete.to_owned()];
    }
    let (mut names, mut ndots) = (Vec::new(), 1);
    for mut words in configuration.lines().map(str::split_whitespace) {
        match words.next() {
            Some("search" | "domain") => {
                let domains =
                    words.map(|domain| domain.trim_end_matches('.')).filter(|domain| !domain.is_empty());
                names = domains.map(|domain| format!("{name}.{domain}")).collect();
            }
            Some("options") => {
                ndots = words.find_map(|word| word.strip_prefix("ndots:")?.parse().ok()).unwrap_or(ndots)
            }
            _ => {}
        }
    }
    let at = if name.matches('.').count() >= ndots { 0 } else { names.len() };
    names.insert(at, name.to_owned());
    names
}

fn ask(name: &str, servers: &[SocketAddr], timeout: Duration) -> Result<Vec<Target>, String> {
    let mut last = "no servers".to_owned();
    for server in (0..ATTEMPTS).flat_map(|_| servers) {
        let failed = |reason: &str| format!("lookup {name} on {server}: {reason}");
        match exchange(name, *server, timeout) {
            Ok(Some(targets)) if !targets.is_empty() => return Ok(targets),
            Ok(Some(_)) => return Err(failed("no such host")),
            Ok(None) => last = failed("server misbehaving"),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                last = failed("i/o timeout");
            }
            Err(error) => last = failed(&notation::os_error(&error)),
        }
    }
    Err(last)
}

/// The servers that the system's configuration names.
fn servers(configuration: &str) -> Vec<SocketAddr> {
    let addresses = configuration.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        (words.next() == Some("nameserver")).then(|| words.next()?.parse::<IpAddr>().ok()).flatten()
    });
    let mut servers: Vec<SocketAddr> =
        addresses.take(SERVERS_MAX).map(|address| (address, PORT).into()).collect();
    if servers.is_empty() {
        servers.push((Ipv4Addr::LOCALHOST, PORT).into());
    }
    servers
}

/// One question to one server. `None`: it cannot say.
fn exchange(name: &str, server: SocketAddr, timeout: Duration) -> io::Result<Option<Vec<Target>>> {
    // Whoever cannot see the question cannot guess its number.
    let id = RandomState::new().build_hasher().finish() as u16;
    let mut query = Packet::new_query(id);
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    let owner = Name::new(name).map_err(io::Error::other)?;
    query.questions.push(Question::new(owner, QTYPE::TYPE(TYPE::SRV), CLASS::IN.into(), false));
    let query = query.build_bytes_vec().map_err(io::Error::other)?;
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { std::net::Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.send(&query)?;
    let mut answer = vec![0; DATAGRAM_BYTES_MAX];
    let length = socket.recv(&mut answer)?;
    answer.truncate(length);
    if Packet::parse(&answer).is_ok_and(|packet| packet.has_flags(PacketFlag::TRUNCATION)) {
        answer = exchange_long(&query, server, timeout)?;
    }
    Ok(read(&answer, id))
}

fn exchange_long(query: &[u8], server: SocketAddr, timeout: Duration) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    let length = u16::try_from(query.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), query].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut answer = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut answer)?;
    Ok(answer)
}

fn read(answer: &[u8], id: u16) -> Option<Vec<Target>> {
    let packet = Packet::parse(answer).ok().filter(|packet| packet.id() == id)?;
    match packet.rcode() {
        RCODE::NoError => {}
        RCODE::NameError => return Some(Vec::new()),
        _ => return None,
    }
    let mut targets: Vec<Target> = packet
        .answers
        .iter()
        .filter_map(|record| match &record.rdata {
            RData::SRV(srv) => Some(Target {
                priority: srv.priority,
                weight: srv.weight,
                host: format!("{}.", srv.target),
                port: srv.port,
            }),
            _ => None,
        })
        .collect();
    targets.sort();
    Some(targets)
}

#[cfg(test)]
mod tests {
    use super::*;
    use simple_dns::{ResourceRecord, rdata::SRV};
    use std::{net::TcpListener, thread};

    #[test]
    fn servers_come_from_the_configuration() {
        let text = "# nameserver 1.1.1.1\nsearch x\nnameserver 10.0.0.1\nnameserver ::1\nnameserver x\n";
        assert_eq!(servers(text), ["10.0.0.1:53".parse().unwrap(), "[::1]:53".parse().unwrap()]);
        assert_eq!(servers(""), ["127.0.0.1:53".parse().unwrap()]);
    }

    fn answer(query: &[u8], records: u16) -> Vec<u8> {
        let query = Packet::parse(query).unwrap();
        let mut packet = Packet::new_reply(query.id());
        *packet.rcode_mut() = if records == 0 { RCODE::NameError } else { RCODE::NoError };
        for port in (1..=records).rev() {
            let target = Name::new_unchecked("member.example");
            let data = RData::SRV(SRV { priority: port, weight: 0, port, target });
            let owner = query.questions[0].qname.clone();
            packet.answers.push(ResourceRecord::new(owner, CLASS::IN, 60, data));
        }
        packet.build_bytes_vec().unwrap()
    }

    /// A server that is asked once by UDP; if that does not do, once by TCP.
    fn serve(records: u16) -> SocketAddr {
        let (socket, listener) = loop {
            let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
            if let Ok(listener) = TcpListener::bind(socket.local_addr().unwrap()) {
                break (socket, listener);
            }
        };
        let address = socket.local_addr().unwrap();
        thread::spawn(move || {
            let mut query = [0; 512];
            let (length, from) = socket.recv_from(&mut query).unwrap();
            let whole = answer(&query[..length], records);
            if whole.len() <= DATAGRAM_BYTES_MAX {
                socket.send_to(&whole, from).unwrap();
                return;
            }
            let mut cut = answer(&query[..length], 1);
            cut[2] |= 2;
            socket.send_to(&cut, from).unwrap();
            let (mut stream, _) = listener.accept().unwrap();
            let mut length = [0; 2];
            stream.read_exact(&mut length).unwrap();
            let mut query = vec![0; usize::from(u16::from_be_bytes(length))];
            stream.read_exact(&mut query).unwrap();
            let whole = answer(&query, records);
            stream.write_all(&(whole.len() as u16).to_be_bytes()).unwrap();
            stream.write_all(&whole).unwrap();
        });
        address
    }

    #[test]
    fn short_long_and_missing_answers() {
        for records in [1, 3, 100] {
            let targets = ask("_etcd-server._tcp.example", &[serve(records)], TIMEOUT).unwrap();
            let ports: Vec<u16> = targets.iter().map(|target| target.port).collect();
            assert_eq!(ports, Vec::from_iter(1..=records));
            assert_eq!(targets[0].host, "member.example.");
        }
        let server = serve(0);
        let missing = ask("_x._tcp.example", &[server], TIMEOUT).unwrap_err();
        assert_eq!(missing, format!("lookup _x._tcp.example on {server}: no such host"));
    }

    #[test]
    fn search_domains_complete_a_name() {
        assert_eq!(candidates("a.b", "domain old\nsearch x y. .\n"), ["a.b", "a.b.x", "a.b.y"]);
        assert_eq!(candidates("a.b", "search x\noptions rotate ndots:5\n"), ["a.b.x", "a.b"]);
        assert_eq!(candidates("a.b.", "search x\n"), ["a.b"]);
    }
}
