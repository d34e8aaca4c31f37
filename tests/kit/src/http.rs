//! Sends single HTTP requests without a body, to see whether and how a member serves.
//!
//! Requests use HTTP/1.0, so the member closes the connection after the response, and sends no chunks.

use crate::{Certificates, Error, Result, error::About};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
};
use std::{
    fs::File,
    io::{self, Read, Write},
    net::{TcpStream, ToSocketAddrs},
    os::{fd::AsRawFd, unix::net::UnixStream},
    path::Path,
    sync::Arc,
    time::Duration,
};

/// The longest wait to connect, and for each read. Go etcd accepts connections before it has a leader, and leaves them
/// unanswered.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub struct Response {
    pub status: u16,
    pub body: String,
}

/// Sends `request`, such as `GET /health`, to `url`, such as `http://127.0.0.1:2379`. An `https` URL needs
/// `certificates`. A body may follow the request after a newline.
pub fn request(url: &str, request: &str, certificates: Option<&Certificates>) -> Result<Response> {
    let response = match (url.split_once("://"), certificates) {
        (Some(("http", address)), _) => connect(address).and_then(|stream| exchange(stream, request)),
        (Some(("https", address)), Some(files)) => {
            let session = tls_session(address, files).about(url)?;
            connect(address).and_then(|stream| exchange(StreamOwned::new(session, stream), request))
        }
        _ => return Err(Error(format!("{url}: neither http, nor https with certificates"))),
    };
    response.about(format_args!("{request} at {url}"))
}

/// Sends `request` to the Unix socket `name` in `directory`.
pub fn request_unix(directory: &Path, name: &str, request: &str) -> Result<Response> {
    let send = || {
        // The directory's own path may be too long for a socket address.
        let directory = File::open(directory)?;
        let stream = UnixStream::connect(format!("/proc/self/fd/{}/{name}", directory.as_raw_fd()))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        exchange(stream, request)
    };
    send().about(format_args!("{request} at {name}"))
}

fn connect(address: &str) -> io::Result<TcpStream> {
    let mut result = Err(io::Error::other("no address"));
    for address in address.to_socket_addrs()? {
        result = result.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT));
    }
    let stream = result?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

fn tls_session(
    address: &str,
    files: &Certificates,
) -> std::result::Result<ClientConnection, Box<dyn std::error::Error>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&files.authority)?)?;
    let chain = vec![CertificateDer::from_pem_file(&files.certificate)?];
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(&files.key)?)?;
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    Ok(ClientConnection::new(Arc::new(config), ServerName::try_from(host.to_owned())?)?)
}

fn exchange(mut stream: impl Read + Write, request: &str) -> io::Result<Response> {
    let (line, body) = request.split_once('\n').unwrap_or((request, ""));
    let length = if body.is_empty() { String::new() } else { format!("Content-Length: {}\r\n", body.len()) };
    stream.write_all(format!("{line} HTTP/1.0\r\nHost: localhost\r\n{length}\r\n{body}").as_bytes())?;
    let mut bytes = Vec::new();
    match stream.read_to_end(&mut bytes) {
        // A server may close a TLS connection without announcing it.
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
        _ => {}
    }
    let text = String::from_utf8_lossy(&bytes);
    let parse = || {
        let (head, body) = text.split_once("\r\n\r\n")?;
        Some(Response { status: head.split(' ').nth(1)?.parse().ok()?, body: body.to_owned() })
    };
    parse().ok_or_else(|| io::Error::other(format!("no HTTP response: {text:?}")))
}
