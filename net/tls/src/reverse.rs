//! Looks up all names of an address; the C library's `getnameinfo` returns only the first.
//!
//! As in Go's resolver, the hosts file answers if it lists the address, and otherwise the PTR records of the configured
//! name servers do. The lookup blocks, and caches nothing.

use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE, rdata::RData};
use std::{
    fs,
    io::{Read, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket},
    time::Duration,
};

const PORT: u16 = 53;
// The defaults of resolv.conf(5): name servers that are used, the wait for each, and the rounds over all of them.
const SERVERS_MAX: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(5);
const ATTEMPTS: usize = 2;
/// The receive buffer in bytes. Servers should truncate at 512, but some send more.
const DATAGRAM_BYTES_MAX: usize = 4096;

/// Returns no names if the lookup fails.
pub(crate) fn names_of(address: IpAddr) -> Vec<String> {
    let read = |path| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
    let listed = names_in_hosts(&read("/etc/hosts"), address);
    if !listed.is_empty() {
        return listed;
    }
    let servers = name_servers(&read("/etc/resolv.conf"));
    (0..ATTEMPTS).flat_map(|_| &servers).find_map(|server| query(*server, address)).unwrap_or_default()
}

fn names_in_hosts(hosts: &str, address: IpAddr) -> Vec<String> {
    let lines = hosts.lines().filter_map(|line| {
        let mut fields = line.split('#').next()?.split_whitespace();
        (fields.next()?.parse::<IpAddr>().ok()?.to_canonical() == address).then_some(fields)
    });
    lines.flatten().map(str::to_owned).collect()
}

fn name_servers(configuration: &str) -> Vec<SocketAddr> {
    let listed = configuration.lines().filter_map(|line| {
        let address = line.trim_start().strip_prefix("nameserver")?.split_whitespace().next()?;
        Some(SocketAddr::new(address.parse().ok()?, PORT))
    });
    let servers: Vec<_> = listed.take(SERVERS_MAX).collect();
    if servers.is_empty() { vec![(Ipv4Addr::LOCALHOST, PORT).into()] } else { servers }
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

/// Returns `None` if the server gives no usable answer.
fn query(server: SocketAddr, address: IpAddr) -> Option<Vec<String>> {
    let mut id = [0; 2];
    aws_lc_rs::rand::fill(&mut id).ok()?;
    let name = pointer_name(address);
    let mut request = Packet::new_query(u16::from_be_bytes(id));
    request.set_flags(PacketFlag::RECURSION_DESIRED);
    request.questions.push(Question::new(Name::new(&name).ok()?, TYPE::PTR.into(), CLASS::IN.into(), false));
    let encoded = request.build_bytes_vec().ok()?;
    let mut response = exchange_udp(server, &encoded)?;
    if !Packet::parse(&response).is_ok_and(|packet| !packet.has_flags(PacketFlag::TRUNCATION)) {
        response = exchange_tcp(server, &encoded)?;
    }
    let response = Packet::parse(&response).ok()?;
    let is_answer = response.id() == request.id()
        && response.has_flags(PacketFlag::RESPONSE)
        && response.questions.first()?.qname.to_string().eq_ignore_ascii_case(&name)
        && matches!(response.rcode(), RCODE::NoError | RCODE::NameError);
    let names = response.answers.iter().filter_map(|record| match &record.rdata {
        RData::PTR(pointer) => Some(pointer.0.to_string()),
        _ => None,
    });
    is_answer.then(|| names.collect())
}

fn exchange_udp(server: SocketAddr, request: &[u8]) -> Option<Vec<u8>> {
    let local: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((local, 0)).ok()?;
    socket.connect(server).ok()?;
    socket.set_read_timeout(Some(TIMEOUT)).ok()?;
    socket.send(request).ok()?;
    let mut response = [0; DATAGRAM_BYTES_MAX];
    let length = socket.recv(&mut response).ok()?;
    Some(response[..length].to_vec())
}

fn exchange_tcp(server: SocketAddr, request: &[u8]) -> Option<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, TIMEOUT).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    write_message(&mut stream, request)?;
    read_message(&mut stream)
}

fn write_message(stream: &mut TcpStream, message: &[u8]) -> Option<()> {
    stream.write_all(&[&u16::try_from(message.len()).ok()?.to_be_bytes(), message].concat()).ok()
}

fn read_message(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut length = [0; 2];
    stream.read_exact(&mut length).ok()?;
    let mut message = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut message).ok()?;
    Some(message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use simple_dns::{ResourceRecord, rdata::PTR};
    use std::{net::TcpListener, thread};

    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 7));
    const NAMES: [&str; 2] = ["node.example", "a.etcd.example"];

    #[test]
    fn the_hosts_file_gives_every_line_and_alias() {
        let hosts = "10.0.0.7 a b # c\n# 10.0.0.7 d\n10.0.0.70 e\n\n::ffff:10.0.0.7\tf\n";
        assert_eq!(names_in_hosts(hosts, ADDRESS), ["a", "b", "f"]);
    }

    #[test]
    fn questions_go_to_the_configured_servers() {
        assert_eq!(name_servers("# nameserver ::2\nnameserver ::1\n"), ["[::1]:53".parse().unwrap()]);
        assert_eq!(pointer_name(ADDRESS), "7.0.0.10.in-addr.arpa");
        assert_eq!(pointer_name("fd00::1a".parse().unwrap()), format!("a.1.{}d.f.ip6.arpa", "0.".repeat(28)));
    }

    fn response(request: &[u8]) -> Vec<u8> {
        let mut packet = Packet::parse(request).unwrap().into_reply();
        for name in NAMES {
            let data = RData::PTR(PTR(Name::new_unchecked(name)));
            packet.answers.push(ResourceRecord::new(packet.questions[0].qname.clone(), CLASS::IN, 60, data));
        }
        packet.build_bytes_vec().unwrap()
    }

    /// Queries a server that applies `change` to its datagram, and answers correctly by TCP.
    fn query_mock(change: fn(&mut Vec<u8>)) -> Option<Vec<String>> {
        let (socket, listener) = loop {
            let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
            if let Ok(listener) = TcpListener::bind(socket.local_addr().unwrap()) {
                break (socket, listener);
            }
        };
        let server = socket.local_addr().unwrap();
        thread::spawn(move || {
            let mut request = [0; 512];
            let (length, client) = socket.recv_from(&mut request).unwrap();
            let mut datagram = response(&request[..length]);
            change(&mut datagram);
            socket.send_to(&datagram, client).unwrap();
            if datagram[2] & 2 != 0 {
                let (mut stream, _) = listener.accept().unwrap();
                let request = read_message(&mut stream).unwrap();
                write_message(&mut stream, &response(&request)).unwrap();
            }
        });
        query(server, ADDRESS)
    }

    #[test]
    fn every_record_of_a_matching_response_counts() {
        assert_eq!(query_mock(|_| {}).unwrap(), NAMES);
        let truncate = |datagram: &mut Vec<u8>| {
            // The flag TC, and one answer instead of two.
            datagram[2] |= 2;
            datagram[7] = 1;
        };
        assert_eq!(query_mock(truncate).unwrap(), NAMES);
        assert_eq!(query_mock(|datagram| datagram[0] ^= 1), None, "another ID");
        assert_eq!(query_mock(|datagram| datagram[13] = b'8'), None, "another question");
    }
}
