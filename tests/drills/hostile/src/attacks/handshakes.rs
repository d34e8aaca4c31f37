//! Stalled, malformed and excessive TLS handshakes from unauthenticated clients, on the client and peer ports.

use super::context;
use crate::{
    identity::{VERSIONS, anonymous},
    record::open,
    target::Target,
};
use rcgen::{CertificateParams, DnType, KeyPair};
use rustls::{
    ClientConfig, ClientConnection, ProtocolVersion,
    pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer},
    sign::{CertifiedKey, SingleCertAndKey},
};
use std::{
    io::{self, ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};
use tls::{Connector, Versions};

const CONNECTIONS: usize = 600;
/// How long slow and stalled handshakes keep their connections open.
const STALL_FOR: Duration = Duration::from_secs(4);
/// The read timeout of a client in [`stall`], while it waits for the server's handshake messages.
const READ_TIMEOUT: Duration = Duration::from_millis(200);
const HANDSHAKES: usize = 2000;
const THREADS: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(20);
/// Certificate chain lengths: one that fits into a handshake message, and one that is far too long.
const CHAINS: [usize; 2] = [120, 20_000];
const CHAIN_HANDSHAKES: usize = 200;

fn ports(target: &Target, leader: usize) -> [SocketAddr; 2] {
    [target.client(leader), target.secure_peer(leader)]
}

fn session(config: Arc<ClientConfig>) -> Result<ClientConnection, String> {
    ClientConnection::new(config, tls::server_name("127.0.0.1")?).map_err(|error| error.to_string())
}

/// Takes the bytes that the session is ready to send.
fn pending_output(session: &mut ClientConnection) -> Vec<u8> {
    let mut pending_output = Vec::new();
    while session.wants_write() {
        session.write_tls(&mut pending_output).expect("a Vec grows");
    }
    pending_output
}

/// Returns a valid ClientHello record.
pub fn hello() -> Result<Vec<u8>, String> {
    Ok(pending_output(&mut session(anonymous(Versions::default())?.config())?))
}

/// Sends a ClientHello one byte at a time on each of many connections.
pub fn slow(target: &Target, leader: usize) -> Result<(), String> {
    for address in ports(target, leader) {
        let hello = hello()?;
        let open = || open(address);
        let mut streams: Vec<TcpStream> =
            (0..CONNECTIONS / 2).map(|_| open()).collect::<Result<_, _>>().map_err(context("connect"))?;
        let started = Instant::now();
        for byte in hello.iter().take_while(|_| started.elapsed() < STALL_FOR) {
            // The server is expected to close some of these connections.
            streams.retain_mut(|stream| stream.write_all(&[*byte]).is_ok());
            thread::sleep(Duration::from_millis(20));
        }
    }
    Ok(())
}

/// Where a handshake stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    InHello,
    AfterHello,
    /// One byte before the end of the client's second flight: the messages that it sends after the server's hello.
    InSecondFlight,
}

/// Stalls handshakes at each [`Stop`], on more connections than a member has file descriptors.
pub fn stalled(target: &Target, leader: usize) -> Result<(), String> {
    let connectors = VERSIONS.map(anonymous);
    for address in ports(target, leader) {
        let mut open = Vec::new();
        for n in 0..target.descriptors() + 100 {
            let stop = [Stop::InHello, Stop::AfterHello, Stop::InSecondFlight][n % 3];
            let connector = connectors[n % 2].as_ref()?;
            match stall(address, connector, stop) {
                Ok(socket) => open.push(socket),
                // The server has already evicted this handshake, or is slow to respond.
                Err(error) if is_closed_or_timed_out(&error) => {}
                Err(error) => return Err(format!("handshake {n}: {error}")),
            }
        }
        thread::sleep(STALL_FOR);
    }
    Ok(())
}

fn is_closed_or_timed_out(error: &io::Error) -> bool {
    let ends =
        [ErrorKind::WouldBlock, ErrorKind::ConnectionReset, ErrorKind::BrokenPipe, ErrorKind::UnexpectedEof];
    ends.contains(&error.kind())
}

fn stall(address: SocketAddr, connector: &Connector, stop: Stop) -> io::Result<TcpStream> {
    let mut session = session(connector.config()).map_err(io::Error::other)?;
    let mut socket = open(address)?;
    socket.set_read_timeout(Some(READ_TIMEOUT))?;
    let hello = pending_output(&mut session);
    if stop == Stop::InHello {
        socket.write_all(&hello[..hello.len() / 2])?;
        return Ok(socket);
    }
    socket.write_all(&hello)?;
    if stop == Stop::AfterHello {
        return Ok(socket);
    }
    // Read until the client's second flight is ready to send. In TLS 1.3, rustls reports the handshake as complete at
    // that point. In TLS 1.2 it does not, so check for pending output instead.
    let old = |session: &ClientConnection| session.protocol_version() == Some(ProtocolVersion::TLSv1_2);
    while session.is_handshaking() && !(old(&session) && session.wants_write()) {
        if session.read_tls(&mut socket)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        session.process_new_packets().map_err(io::Error::other)?;
    }
    let response = pending_output(&mut session);
    socket.write_all(&response[..response.len() - 1])?;
    Ok(socket)
}

/// Sends data that starts like TLS but continues with garbage or declares a false length.
pub fn noise(target: &Target, leader: usize) -> Result<(), String> {
    let records: [Vec<u8>; 6] = [
        [&[0x16, 3, 1, 0x40, 0][..], &[0xff; 0x4000]].concat(),
        // A ClientHello that declares a length of 16 MB, of which only eight records of 16 KiB are sent.
        [&[0x16, 3, 1, 0x40, 0, 1, 0xff, 0xff, 0xff][..], &[0; 0x3ffc]].concat().repeat(8),
        // An alert, application data and a ChangeCipherSpec before any handshake.
        vec![0x16, 3, 3, 0, 0, 0x15, 3, 3, 0, 2, 2, 40, 0x17, 3, 3, 0, 1, 0, 0x14, 3, 3, 0, 1, 1],
        vec![0x16; 100_000],
        // Empty records, and a record above the maximum length.
        [0x16, 3, 1, 0, 0].repeat(20_000),
        [&[0x16, 3, 1, 0xff, 0xff][..], &[1; 0xffff]].concat(),
    ];
    for address in ports(target, leader) {
        for round in 0..CONNECTIONS {
            let mut stream = open(address).map_err(context("connect"))?;
            // The server may close the connection early, and need not respond.
            if stream.write_all(&records[round % records.len()]).is_ok() && round % 50 == 0 {
                let mut rest = Vec::new();
                let _closed = stream.read_to_end(&mut rest);
                if rest.len() > 1000 {
                    return Err(format!("noise was answered with {} bytes", rest.len()));
                }
            }
        }
    }
    Ok(())
}

/// Completes handshakes without a client certificate as fast as possible, and disconnects after each.
pub fn many(target: &Target, leader: usize) -> Result<(), String> {
    let connector = anonymous(Versions::default())?;
    for address in ports(target, leader) {
        in_parallel(HANDSHAKES / 2, || {
            let stream = link::Blocking::from(open(address).map_err(context("connect"))?);
            // The server may evict this handshake in favour of a newer one.
            let _made = stream.secure(&connector, "127.0.0.1", Instant::now() + TIMEOUT);
            Ok(())
        })?;
    }
    Ok(())
}

/// Calls `one` at least `times` times, spread over [`THREADS`] threads.
pub fn in_parallel(times: usize, one: impl Fn() -> Result<(), String> + Sync) -> Result<(), String> {
    thread::scope(|scope| {
        let share = || (0..times.div_ceil(THREADS)).try_for_each(|_| one());
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(share)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("it does not panic"))
    })
}

/// Presents very long certificate chains in which every CA is a candidate issuer of the others.
pub fn chains(target: &Target, leader: usize) -> Result<(), String> {
    let connector = anonymous(Versions::default())?;
    for length in CHAINS {
        let config = with_chain(&connector, length).map_err(context("a chain"))?;
        for address in ports(target, leader) {
            in_parallel(if length == CHAINS[0] { CHAIN_HANDSHAKES } else { THREADS }, || {
                let mut socket = open(address).map_err(context("connect"))?;
                let mut session = session(config.clone())?;
                // The server may abort the handshake.
                let _refused = session.complete_io(&mut socket);
                let mut rest = [0; 100];
                match socket.read(&mut rest) {
                    Ok(length) if length == rest.len() => Err("an untrusted chain was accepted".into()),
                    _ => Ok(()),
                }
            })?;
        }
    }
    Ok(())
}

fn with_chain(connector: &Connector, length: usize) -> Result<Arc<ClientConfig>, Box<dyn std::error::Error>> {
    // Every CA has the subject of the CA that the cluster trusts.
    let authority = || kit::certificates::authority("ca", KeyPair::generate()?);
    let issuer = authority()?;
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "stranger");
    let key = KeyPair::generate()?;
    let mut chain = vec![params.signed_by(&key, &issuer)?.der().clone()];
    let others: Vec<_> =
        (0..CHAINS[0]).map(|_| authority().map(|other| other.der().clone())).collect::<Result<_, _>>()?;
    chain.extend(others.iter().cycle().take(length).cloned());
    let mut config = (*connector.config()).clone();
    let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let key = config.crypto_provider().key_provider.load_private_key(key)?;
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
    Ok(Arc::new(config))
}
