//! A connection that does not block, of whatever kind. It never buffers more than TLS has to.

use crate::{Blocking, session::Session};
use mio::{
    Interest, Registry, Token,
    event::Source,
    net::{TcpStream, UnixStream},
};
use socket2::SockRef;
use std::{
    io::{self, Read, Write},
    net::Shutdown,
    time::Duration,
};

#[derive(Debug)]
pub struct Stream {
    socket: Socket,
    /// `None`: what is read and written is what goes over the wire.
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
    /// From a thread that may wait to one with a poll.
    pub fn from_blocking(blocking: Blocking) -> io::Result<Stream> {
        let (socket, session) = blocking.into_parts();
        socket.set_nonblocking(true)?;
        let socket = match socket.local_addr()?.is_unix() {
            true => Socket::Unix(UnixStream::from_std(socket.into())),
            false => Socket::Tcp(TcpStream::from_std(socket.into())),
        };
        Ok(Stream { socket, session })
    }

    /// Edge-triggered, both ways.
    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        self.socket.source().register(registry, token, Interest::READABLE | Interest::WRITABLE)
    }

    pub fn deregister(&mut self, registry: &Registry) {
        if let Err(error) = self.socket.source().deregister(registry) {
            log::debug!(error:% = error; "failed to forget a connection");
        }
    }

    /// `None` while the connection is not made yet.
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

    /// There is something to read of which the system knows nothing, so that no readiness will tell of it.
    pub fn has_more(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.has_more())
    }

    /// For a thread that may block; it must not be registered any more.
    pub fn into_blocking(self) -> io::Result<Blocking> {
        let socket: socket2::Socket = match self.socket {
            Socket::Tcp(stream) => std::net::TcpStream::from(stream).into(),
            Socket::Unix(stream) => std::os::unix::net::UnixStream::from(stream).into(),
        };
        socket.set_nonblocking(false)?;
        Ok(Blocking::new(socket, self.session))
    }

    /// Ends our direction: the other side reads what was written, then the end.
    pub fn end_output(&mut self) -> io::Result<()> {
        if let Some(session) = &mut self.session {
            session.end(&mut self.socket)?;
        }
        match &self.socket {
            Socket::Tcp(stream) => stream.shutdown(Shutdown::Write),
            Socket::Unix(stream) => stream.shutdown(Shutdown::Write),
        }
    }

    /// Bounds how long written bytes may stay unacknowledged before the connection is given up, as grpc-go does.
    pub fn set_user_timeout(&self, timeout: Duration) {
        if let Socket::Tcp(stream) = &self.socket
            && let Err(error) = SockRef::from(stream).set_tcp_user_timeout(Some(timeout))
        {
            log::debug!(error:% = error; "failed to set TCP_USER_TIMEOUT");
        }
    }

    /// The common name of the certificate that the other side has shown; empty if that has none.
    pub fn common_name(&self) -> Option<String> {
        self.session.as_ref()?.common_name()
    }

    /// True if the TLS handshake has chosen HTTP/2.
    pub fn agreed_on_http2(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.protocol() == Some(b"h2"))
    }

    /// The first byte that waits, left where it is. `None`: the end.
    pub(crate) fn peek(&self) -> io::Result<Option<u8>> {
        let mut first = [0];
        let length = match &self.socket {
            Socket::Tcp(stream) => stream.peek(&mut first)?,
            // Nobody speaks TLS on a unix socket of his own accord.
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
    /// Fills the buffer as far as it can: a short read means that nothing more is there, TLS or not.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.session {
            Some(session) => session.read_all(&mut self.socket, buffer),
            None => self.socket.read(buffer),
        }
    }
}

impl Write for Stream {
    /// `WouldBlock`: to be called again with the same bytes, and perhaps more behind them. TLS may have some of them
    /// already.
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
