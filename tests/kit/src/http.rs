//! The HTTP/1.1 client of all tests. Only a test whose subject is the bytes of HTTP writes them itself.
//!
//! ```text
//! let health = member.endpoint()?.request("GET /health")?;
//! let put = Endpoint::loopback(port).request(Request::from("POST /v3/kv/put").body(json))?;
//! ```

use crate::{Certificates, Error, Metrics, Result, error::About};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
};
use std::{
    borrow::Cow,
    fmt,
    fs::File,
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpStream, ToSocketAddrs},
    os::{fd::AsRawFd, unix::net::UnixStream},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// The default limit of a connect, and of each read and write. A member accepts connections before it has a leader,
/// and leaves them unanswered.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The address of a server, and the way to connect to it.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// `HOST:PORT`, which is also the file name of a Unix socket.
    address: String,
    /// The directory of a Unix socket.
    directory: Option<PathBuf>,
    tls: Option<Arc<ClientConfig>>,
    timeout: Duration,
}

/// A method and a path, such as `GET /health`, with headers and a body.
#[derive(Clone, Debug)]
pub struct Request {
    line: String,
    headers: Headers,
    body: Vec<u8>,
}

#[derive(Clone)]
pub struct Response {
    pub status: u16,
    /// The whole first line, such as `HTTP/1.1 200 OK`.
    pub status_line: String,
    headers: Headers,
    /// The body, without the framing of chunks.
    pub body: Vec<u8>,
}

/// A connection that stays open until it is dropped.
pub struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    address: String,
}

#[derive(Clone, Debug, Default)]
struct Headers(Vec<(String, String)>);

trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

impl Endpoint {
    /// Describes plain HTTP at `HOST:PORT`.
    pub fn new(address: impl fmt::Display) -> Endpoint {
        Endpoint { address: address.to_string(), directory: None, tls: None, timeout: TIMEOUT }
    }

    pub fn loopback(port: u16) -> Endpoint {
        Endpoint::new(format_args!("127.0.0.1:{port}"))
    }

    /// Describes the Unix socket `name` in `directory`.
    pub fn unix(directory: &Path, name: &str) -> Endpoint {
        Endpoint { directory: Some(directory.to_owned()), ..Endpoint::new(name) }
    }

    pub fn with_tls(self, config: Arc<ClientConfig>) -> Endpoint {
        Endpoint { tls: Some(config), ..self }
    }

    /// Uses TLS, trusts the authority of `files`, and presents their certificate.
    pub fn with_certificates(self, files: &Certificates) -> Result<Endpoint> {
        Ok(self.with_tls(Arc::new(tls_config(files).about(files.certificate.display())?)))
    }

    /// Limits the connect, and each read and write.
    pub fn with_timeout(self, timeout: Duration) -> Endpoint {
        Endpoint { timeout, ..self }
    }

    /// Sends `request` on a new connection, and returns the response once the server has closed that connection.
    pub fn request(&self, request: impl Into<Request>) -> Result<Response> {
        let mut connection = self.connect()?;
        let response = connection.request(request.into().header("Connection", "close"))?;
        // The response is complete, so a reset or a missing TLS alert does not matter.
        _ = io::copy(&mut connection.stream, &mut io::sink());
        Ok(response)
    }

    /// Sends `request` on a new connection, and leaves the response unread.
    pub fn send(&self, request: impl Into<Request>) -> Result<Connection> {
        let mut connection = self.connect()?;
        let request = request.into();
        connection.write(&request).about(format_args!("{} at {}", request.line, self.address))?;
        Ok(connection)
    }

    /// Reads `/metrics`.
    pub fn metrics(&self) -> Result<Metrics> {
        match self.request("GET /metrics")? {
            response if response.status == 200 => response.text().parse(),
            response => Err(Error(format!("/metrics at {}: {response:?}", self.address))),
        }
    }

    pub fn connect(&self) -> Result<Connection> {
        let stream = self.open_socket().and_then(|socket| self.secure(socket)).about(&self.address)?;
        Ok(Connection { stream: BufReader::new(stream), address: self.address.clone() })
    }

    fn open_socket(&self) -> io::Result<Box<dyn Stream>> {
        if let Some(directory) = &self.directory {
            // The directory's own path may be too long for a socket address.
            let directory = File::open(directory)?;
            let socket =
                UnixStream::connect(format!("/proc/self/fd/{}/{}", directory.as_raw_fd(), self.address))?;
            socket.set_read_timeout(Some(self.timeout))?;
            socket.set_write_timeout(Some(self.timeout))?;
            return Ok(Box::new(socket));
        }
        let mut result = Err(io::Error::other("no address"));
        for address in self.address.to_socket_addrs()? {
            result = result.or_else(|_| TcpStream::connect_timeout(&address, self.timeout));
        }
        let socket = result?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(self.timeout))?;
        socket.set_write_timeout(Some(self.timeout))?;
        Ok(Box::new(socket))
    }

    fn secure(&self, socket: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        let Some(config) = &self.tls else { return Ok(socket) };
        let host = self.address.rsplit_once(':').map_or(&*self.address, |(host, _)| host);
        let name =
            ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(io::Error::other)?;
        let session = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        Ok(Box::new(StreamOwned::new(session, socket)))
    }
}

fn tls_config(files: &Certificates) -> std::result::Result<ClientConfig, Box<dyn std::error::Error>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&files.authority)?)?;
    let chain = vec![CertificateDer::from_pem_file(&files.certificate)?];
    Ok(ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(&files.key)?)?)
}

impl<T: AsRef<str>> From<T> for Request {
    fn from(line: T) -> Request {
        Request { line: line.as_ref().to_owned(), headers: Headers::default(), body: Vec::new() }
    }
}

impl Request {
    /// Adds a header. A `Host` replaces the endpoint's address.
    pub fn header(mut self, name: &str, value: impl fmt::Display) -> Request {
        self.headers.0.push((name.to_owned(), value.to_string()));
        self
    }

    pub fn body(self, body: impl Into<Vec<u8>>) -> Request {
        Request { body: body.into(), ..self }
    }
}

impl Response {
    /// Returns the first header of this name, in any case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)
    }

    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }
}

/// Prints the response much as it was sent.
impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{}\r\n{}\r\n{}", self.status_line, self.headers, self.text())
    }
}

impl Headers {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }
}

impl fmt::Display for Headers {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        self.0.iter().try_for_each(|(name, value)| write!(f, "{name}: {value}\r\n"))
    }
}

impl Connection {
    /// Sends `request`, and reads the whole response.
    pub fn request(&mut self, request: impl Into<Request>) -> Result<Response> {
        let request = request.into();
        let response = self.write(&request).and_then(|()| read_response(&mut self.stream));
        response.about(format_args!("{} at {}", request.line, self.address))
    }

    /// Waits until the server closes the connection. Fails if it sends something first.
    pub fn wait_for_close(&mut self) -> Result<()> {
        match self.stream.fill_buf().about(&self.address)? {
            [] => Ok(()),
            bytes => Err(Error(format!("{} has sent {}", self.address, bytes.escape_ascii()))),
        }
    }

    fn write(&mut self, Request { line, headers, body }: &Request) -> io::Result<()> {
        let mut head = format!("{line} HTTP/1.1\r\n{headers}");
        if headers.get("Host").is_none() {
            head += &format!("Host: {}\r\n", self.address);
        }
        if !body.is_empty() || !line.starts_with("GET ") {
            head += &format!("Content-Length: {}\r\n", body.len());
        }
        let stream = self.stream.get_mut();
        stream.write_all(&[head.as_bytes(), b"\r\n", body].concat())?;
        stream.flush()
    }
}

fn read_response(stream: &mut impl BufRead) -> io::Result<Response> {
    let malformed = |line: &str| io::Error::other(format!("no HTTP response: {line:?}"));
    let status_line = read_line(stream)?;
    let status = status_line.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.ok_or_else(|| malformed(&status_line))?;
    let mut headers = Headers::default();
    while let Some((name, value)) = read_line(stream)?.split_once(':') {
        headers.0.push((name.to_owned(), value.trim().to_owned()));
    }
    let mut body = Vec::new();
    if let Some(length) = headers.get("Content-Length") {
        body.resize(length.parse().map_err(|_| malformed(length))?, 0);
        stream.read_exact(&mut body)?;
    } else if headers.get("Transfer-Encoding") == Some("chunked") {
        loop {
            let line = read_line(stream)?;
            let start = body.len();
            let length = usize::from_str_radix(&line, 16).map_err(|_| malformed(&line))?;
            body.resize(start + length, 0);
            stream.read_exact(&mut body[start..])?;
            // An empty line ends each chunk. After the last chunk, trailers may precede it.
            while !read_line(stream)?.is_empty() {}
            if length == 0 {
                break;
            }
        }
    } else if let Err(error) = stream.read_to_end(&mut body)
        // A server may close a TLS connection without announcing it.
        && error.kind() != io::ErrorKind::UnexpectedEof
    {
        return Err(error);
    }
    Ok(Response { status, status_line, headers, body })
}

fn read_line(stream: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    stream.read_line(&mut line)?;
    let complete = line.strip_suffix("\r\n").map(str::to_owned);
    complete.ok_or_else(|| io::Error::other(format!("the response ends with {line:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_ends_at_its_length_its_last_chunk_or_the_close() {
        let mut stream = "HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\none\
            HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nt\r\n2\r\nwo\r\n0\r\nA: b\r\n\r\n\
            HTTP/1.0 404 Not Found\r\n\r\nthree"
            .as_bytes();
        for expected in [(200, "one"), (200, "two"), (404, "three")] {
            let response = read_response(&mut stream).unwrap();
            assert_eq!((response.status, &*response.text()), expected);
        }
    }

    #[test]
    fn a_response_that_is_cut_short_is_an_error() {
        for rest in ["", "Content-Length: 3\r\n\r\non", "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n"] {
            assert!(read_response(&mut format!("HTTP/1.1 200 OK\r\n{rest}").as_bytes()).is_err(), "{rest}");
        }
    }
}
