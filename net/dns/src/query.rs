//! Sends one query to the name servers of `/etc/resolv.conf`: over UDP, then over TCP if the response is truncated.

use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE, rdata::RData};
use std::{
    fs,
    io::{self, Read, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs as _, UdpSocket},
    time::Duration,
};

const PORT: u16 = 53;
/// The address of systemd-resolved's stub.
pub(crate) const RESOLVED_STUB: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 53);
/// Limit on the name servers that are used, as in resolv.conf(5).
const SERVERS_MAX: usize = 3;
/// How long to wait for one name server: the default of resolv.conf(5).
const TIMEOUT: Duration = Duration::from_secs(5);
/// How often each name server is tried: the default of resolv.conf(5).
const ATTEMPTS: usize = 2;
/// The receive buffer in bytes. Servers should truncate at 512, but some send more.
const DATAGRAM_BYTES_MAX: usize = 4096;

/// The text of `/etc/resolv.conf`; empty if it cannot be read.
pub(crate) fn configuration() -> String {
    String::from_utf8_lossy(&fs::read("/etc/resolv.conf").unwrap_or_default()).into_owned()
}

/// Skips what it does not understand, as the system's resolver does.
pub(crate) fn parse(configuration: &str) -> resolv_conf::Config {
    resolv_conf::Config::parse_with_errors(configuration.as_bytes()).0
}

pub(crate) fn name_servers(configuration: &str) -> Vec<SocketAddr> {
    // The C library finds the interface of a link-local address such as `fe80::1%eth0`, and looks up no name for it.
    let addresses = parse(configuration).nameservers.into_iter().map(|address| address.to_string());
    let listed = addresses.filter_map(|address| (address, PORT).to_socket_addrs().ok()?.next());
    let servers: Vec<_> = listed.take(SERVERS_MAX).collect();
    if servers.is_empty() { vec![(Ipv4Addr::LOCALHOST, PORT).into()] } else { servers }
}

/// Returns the names to query, in the order of resolv.conf(5). A name with a trailing dot is queried only as it is. Any
/// other name is also tried with each search domain appended. The name itself comes first if it has at least `ndots`
/// dots, and last otherwise.
pub(crate) fn candidates(name: &str, configuration: &str) -> Vec<String> {
    if let Some(absolute) = name.strip_suffix('.') {
        return vec![absolute.to_owned()];
    }

    let configuration = parse(configuration);
    let domains = configuration.get_last_search_or_domain().map(|domain| domain.trim_end_matches('.'));
    let mut names: Vec<String> =
        domains.filter(|domain| !domain.is_empty()).map(|domain| format!("{name}.{domain}")).collect();

    let at = if name.matches('.').count() >= configuration.ndots as usize { 0 } else { names.len() };
    names.insert(at, name.to_owned());
    names
}

/// Returns at least one record of type `kind`, or an error worded like that of Go's resolver.
pub(crate) fn records(name: &str, kind: TYPE, servers: &[SocketAddr]) -> Result<Vec<RData<'static>>, String> {
    match answer(name, kind, servers) {
        Ok(Answer { records, .. }) if !records.is_empty() => Ok(records),
        Ok(Answer { server, .. }) => Err(format!("lookup {name} on {server}: no such host")),
        Err(cause) => Err(format!("lookup {cause}")),
    }
}

/// A name server's final answer.
pub(crate) struct Answer {
    pub server: SocketAddr,
    /// Empty if the name does not exist, or has no record of the type.
    pub records: Vec<RData<'static>>,
}

/// Asks the servers in turn until one answers. The error has the form `NAME on SERVER: REASON`.
pub(crate) fn answer(name: &str, kind: TYPE, servers: &[SocketAddr]) -> Result<Answer, String> {
    let mut last_error = format!("{name}: no servers");
    for &server in (0..ATTEMPTS).flat_map(|_| servers) {
        let reason = match exchange(name, kind, server) {
            Ok(Some(records)) => return Ok(Answer { server, records }),
            Ok(None) => "server misbehaving".to_owned(),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                "i/o timeout".to_owned()
            }
            Err(error) => notation::os_error(&error),
        };
        last_error = format!("{name} on {server}: {reason}");
    }
    Err(last_error)
}

/// Returns `None` if the response is malformed, does not match the query, reports a server failure, or is a referral.
fn exchange(name: &str, kind: TYPE, server: SocketAddr) -> io::Result<Option<Vec<RData<'static>>>> {
    // A random ID makes a response hard to forge.
    let mut id = [0; 2];
    aws_lc_rs::rand::fill(&mut id).map_err(|_| io::Error::other("the system has no random numbers"))?;
    let mut request = Packet::new_query(u16::from_le_bytes(id));
    request.set_flags(PacketFlag::RECURSION_DESIRED);
    let owner = Name::new(name).map_err(io::Error::other)?;
    request.questions.push(Question::new(owner, kind.into(), CLASS::IN.into(), false));
    let encoded = request.build_bytes_vec().map_err(io::Error::other)?;

    let mut response = exchange_udp(server, &encoded)?;
    let is_complete = Packet::parse(&response).is_ok_and(|packet| !packet.has_flags(PacketFlag::TRUNCATION));
    if !is_complete {
        response = exchange_tcp(server, &encoded)?;
    }

    let Ok(response) = Packet::parse(&response) else { return Ok(None) };
    let question = response.questions.first();
    let answers_request = response.id() == request.id()
        && response.has_flags(PacketFlag::RESPONSE)
        && question.is_some_and(|question| question.qname.to_string().eq_ignore_ascii_case(name));
    // systemd-resolved refuses each name without a dot that it does not know.
    let is_unknown_label =
        response.rcode() == RCODE::Refused && !name.contains('.') && server.ip() == RESOLVED_STUB;
    let is_answer = is_unknown_label || matches!(response.rcode(), RCODE::NoError | RCODE::NameError);
    if !answers_request || !is_answer {
        return Ok(None);
    }

    // A server that neither owns the name nor recurses says nothing about it with an empty response.
    let is_informed = response.has_flags(PacketFlag::AUTHORITATIVE_ANSWER)
        || response.has_flags(PacketFlag::RECURSION_AVAILABLE);
    if response.rcode() == RCODE::NoError && response.answers.is_empty() && !is_informed {
        return Ok(None);
    }

    let records = response.answers.into_iter().map(|record| record.rdata.into_owned());
    Ok(Some(records.filter(|data| data.type_code() == kind).collect()))
}

fn exchange_udp(server: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let local: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((local, 0))?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(TIMEOUT))?;

    socket.send(request)?;
    let mut response = [0; DATAGRAM_BYTES_MAX];
    let length = socket.recv(&mut response)?;
    Ok(response[..length].to_vec())
}

fn exchange_tcp(server: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    write_message(&mut stream, request)?;
    read_message(&mut stream)
}

fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), message].concat())
}

fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut message = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut message)?;
    Ok(message)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use simple_dns::{ResourceRecord, rdata::A};
    use std::{net::TcpListener, thread};

    fn response(request: &[u8], records: &[RData<'static>]) -> Vec<u8> {
        let mut packet = Packet::parse(request).unwrap().into_reply();
        *packet.rcode_mut() = if records.is_empty() { RCODE::NameError } else { RCODE::NoError };
        for data in records {
            packet.answers.push(ResourceRecord::new(
                packet.questions[0].qname.clone(),
                CLASS::IN,
                60,
                data.clone(),
            ));
        }
        packet.build_bytes_vec().unwrap()
    }

    /// Starts a server for one query. It applies `change` to its UDP response, and sends a long response over TCP.
    pub(crate) fn serve(records: Vec<RData<'static>>, change: fn(&mut [u8])) -> SocketAddr {
        let same_port = (0..100).find_map(|_| {
            let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
            Some((TcpListener::bind(socket.local_addr().unwrap()).ok()?, socket))
        });
        let (listener, socket) = same_port.unwrap();
        let server = socket.local_addr().unwrap();
        thread::spawn(move || {
            let mut request = [0; 512];
            let (length, client) = socket.recv_from(&mut request).unwrap();
            let mut datagram = response(&request[..length], &records);
            let truncated = datagram.len() > 512;
            if truncated {
                datagram = response(&request[..length], &records[..1]);
                datagram[2] |= 2;
            }
            change(&mut datagram);
            socket.send_to(&datagram, client).unwrap();
            if truncated {
                let (mut stream, _) = listener.accept().unwrap();
                let request = read_message(&mut stream).unwrap();
                write_message(&mut stream, &response(&request, &records)).unwrap();
            }
        });
        server
    }

    #[test]
    fn servers_come_from_the_configuration() {
        let text = "# nameserver 1.1.1.1\nsearch x\nnameserver 10.0.0.1\nnameserver ::1\nnameserver x\n";
        assert_eq!(name_servers(text), ["10.0.0.1:53".parse().unwrap(), "[::1]:53".parse().unwrap()]);
        assert_eq!(name_servers(""), ["127.0.0.1:53".parse().unwrap()]);
    }

    #[test]
    fn a_link_local_server_keeps_its_interface() {
        // The loopback interface always has the index 1.
        let servers = name_servers("nameserver fe80::1%lo\nnameserver fe80::2%7\n");
        assert_eq!(servers, ["[fe80::1%1]:53".parse().unwrap(), "[fe80::2%7]:53".parse().unwrap()]);
    }

    #[test]
    fn a_response_must_match_the_query() {
        let data = vec![RData::A(A { address: 7 })];
        let query = |change| exchange("a.example", TYPE::A, serve(data.clone(), change)).unwrap();
        assert_eq!(query(|_| {}), Some(data.clone()));
        assert_eq!(query(|datagram| datagram[0] ^= 1), None, "another ID");
        assert_eq!(query(|datagram| datagram[13] = b'b'), None, "another name");
    }
}
