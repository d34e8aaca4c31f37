//! A non-blocking TCP or Unix connection, with or without TLS. Only the TLS layer buffers data.

use crate::{Blocking, session::Session};
use mio::{
    Interest, Registry, Token,
    event::Source,
    net::{TcpStream, UnixStream},
};
use std::{
    io::{self, Read, Write},
    net::Shutdown,
    time::Instant,
};
use tls::Standing;

#[derive(Debug)]
pub struct Stream {
    socket: Socket,
    /// `None` for a plaintext connection.
    session: Option<Box<Session>>,
}

#[derive(Debug)]
enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Stream {
        Stream { socket: Socket::Tcp(socket), session: None }
    }
}

impl From<UnixStream> for Stream {
    fn from(socket: UnixStream) -> Stream {
        Stream { socket: Socket::Unix(socket), session: None }
    }
}

impl Stream {
    /// Switches a blocking connection to non-blocking mode, for use in a poll loop.
    pub fn from_blocking(blocking: Blocking) -> io::Result<Stream> {
        let (socket, session) = blocking.into_parts();
        socket.set_nonblocking(true)?;
        let socket = match socket.local_addr()?.is_unix() {
            true => Socket::Unix(UnixStream::from_std(socket.into())),
            false => Socket::Tcp(TcpStream::from_std(socket.into())),
        };
        Ok(Stream { socket, session })
    }

    /// Registers for edge-triggered read and write events.
    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        self.socket.source().register(registry, token, Interest::READABLE | Interest::WRITABLE)
    }

    pub fn deregister(&mut self, registry: &Registry) {
        if let Err(error) = self.socket.source().deregister(registry) {
            log::debug!(error:% = error; "failed to forget a connection");
        }
    }

    /// Returns the result of a non-blocking connect, or `None` while it is in progress.
    pub fn connected(&self) -> Option<io::Result<()>> {
        let Socket::Tcp(stream) = &self.socket else { return Some(Ok(())) };
        match stream.take_error() {
            Ok(Some(error)) | Err(error) => return Some(Err(error)),
            Ok(None) => {}
        }

        match stream.peer_addr() {
            Ok(_) => Some(Ok(())),
            Err(error) if error.kind() == io::ErrorKind::NotConnected => None,
            Err(error) => Some(Err(error)),
        }
    }

    pub fn is_secure(&self) -> bool {
        self.session.is_some()
    }

    /// The owner of a lasting connection must ask this about once a second, and act on it.
    pub fn standing(&mut self, now: Instant) -> Standing {
        self.session.as_mut().map_or(Standing::Current, |session| session.standing(now))
    }

    /// True if the TLS layer may have pending input that no readiness event will announce.
    pub fn has_more(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.has_more())
    }

    /// Switches to blocking mode. The stream must be deregistered first.
    pub fn into_blocking(self) -> io::Result<Blocking> {
        let socket: socket2::Socket = match self.socket {
            Socket::Tcp(stream) => std::net::TcpStream::from(stream).into(),
            Socket::Unix(stream) => std::os::unix::net::UnixStream::from(stream).into(),
        };
        socket.set_nonblocking(false)?;
        Ok(Blocking::new(socket, self.session))
    }

    /// Shuts down the write half: the remote side reads all written data, then EOF.
    pub fn shutdown_write(&mut self) -> io::Result<()> {
        if let Some(session) = &mut self.session {
            session.send_close_notify(&mut self.socket)?;
        }
        match &self.socket {
            Socket::Tcp(stream) => stream.shutdown(Shutdown::Write),
            Socket::Unix(stream) => stream.shutdown(Shutdown::Write),
        }
    }

    /// Returns the common name of the remote certificate, which may be empty, or `None` without a certificate.
    pub fn common_name(&self) -> Option<String> {
        self.session.as_ref()?.common_name()
    }

    /// See [`tls::Pass::needs_authentication`].
    pub fn needs_authentication(&self) -> bool {
        self.session.as_deref().is_some_and(Session::needs_authentication)
    }

    /// True if the TLS handshake negotiated HTTP/2 (ALPN).
    pub fn agreed_on_http2(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.protocol() == Some(b"h2"))
    }

    /// Returns the next byte without consuming it, or `None` at EOF.
    pub(crate) fn peek(&self) -> io::Result<Option<u8>> {
        let mut first = [0];
        let length = match &self.socket {
            Socket::Tcp(stream) => stream.peek(&mut first)?,
            // Detecting TLS by the first byte is only supported on TCP.
            Socket::Unix(_) => return Err(io::ErrorKind::Unsupported.into()),
        };
        Ok((length > 0).then_some(first[0]))
    }

    pub(crate) fn socket(&mut self) -> &mut (impl Read + Write) {
        &mut self.socket
    }

    pub(crate) fn secured(self, session: Session) -> Stream {
        Stream { session: Some(Box::new(session)), ..self }
    }
}

impl Read for Stream {
    /// Fills the buffer as far as possible. A short read means that the input is drained, unless [`Stream::has_more`]
    /// returns true. EOF may still follow, so a caller that was told of a hang-up must read again.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.session {
            Some(session) => session.read_all(&mut self.socket, buffer),
            None => self.socket.read(buffer),
        }
    }
}

impl Write for Stream {
    /// After `WouldBlock`, the caller must retry with the same bytes, optionally followed by more: the TLS layer may
    /// have encrypted some of them already.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.session {
            Some(session) => session.write(&mut self.socket, bytes),
            None => self.socket.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Socket {
    fn source(&mut self) -> &mut dyn Source {
        match self {
            Socket::Tcp(stream) => stream,
            Socket::Unix(stream) => stream,
        }
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Tcp(stream) => stream.read(buffer),
            Socket::Unix(stream) => stream.read(buffer),
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Socket::Tcp(stream) => stream.write(bytes),
            Socket::Unix(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
