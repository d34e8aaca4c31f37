//! Sends `GET /version` on a new connection, with or without TLS.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};
use tls::Connector;

const TIMEOUT: Duration = Duration::from_secs(10);

pub fn plain(port: u16) -> Result<(), String> {
    send_request(connect(port)?)
}

/// Like [`with`], using a new connector that reads the certificate files again.
pub fn secure(port: u16, settings: &tls::Settings) -> Result<(), String> {
    with(port, &Connector::new(settings.clone(), &[])?)
}

pub fn with(port: u16, connector: &Connector) -> Result<(), String> {
    let name = tls::server_name("127.0.0.1")?;
    let session =
        rustls::ClientConnection::new(connector.config(), name).map_err(|error| error.to_string())?;
    send_request(rustls::StreamOwned::new(session, connect(port)?))
}

fn connect(port: u16) -> Result<TcpStream, String> {
    let stream = TcpStream::connect(("127.0.0.1", port)).map_err(|error| error.to_string())?;
    stream.set_read_timeout(Some(TIMEOUT)).map_err(|error| error.to_string())?;
    Ok(stream)
}

fn send_request(mut stream: impl Read + Write) -> Result<(), String> {
    let request = b"GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n";
    stream.write_all(request).map_err(|error| error.to_string())?;
    let mut start = [0; 12];
    stream.read_exact(&mut start).map_err(|error| error.to_string())?;
    if start == *b"HTTP/1.1 200" { Ok(()) } else { Err(String::from_utf8_lossy(&start).into_owned()) }
}
