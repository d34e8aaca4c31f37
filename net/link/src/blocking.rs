//! A blocking connection, with or without TLS. The socket's timeouts limit every read and write.
//!
//! Reads and writes fail once the other side's certificate has lost its trust.

use crate::session::{self, HandshakeError, Progress, Session};
use socket2::Socket;
use std::{
    io::{self, Read, Write},
    net::{Shutdown, TcpStream},
    time::{Duration, Instant},
};
use tls::Standing;

#[derive(Debug)]
pub struct Blocking {
    socket: Socket,
    session: Option<Box<Session>>,
}

impl Blocking {
    pub(crate) fn new(socket: Socket, session: Option<Box<Session>>) -> Blocking {
        Blocking { socket, session }
    }

    pub(crate) fn into_parts(self) -> (Socket, Option<Box<Session>>) {
        (self.socket, self.session)
    }

    /// Performs the client side of a TLS handshake. The server's certificate must be valid for `host`, a name or an
    /// address.
    ///
    /// # Errors
    /// The handshake failed or the deadline passed. The text follows Go's.
    pub fn secure(
        mut self,
        connector: &tls::Connector,
        host: &str,
        deadline: Instant,
    ) -> Result<Blocking, String> {
        let pass = connector.pass();
        let mut connection = session::new_client(connector, host)?;

        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err("net/http: TLS handshake timeout".into());
            }
            self.set_timeout(left).map_err(|error| error.to_string())?;

            match session::advance_handshake(&mut connection, &mut self.socket) {
                Ok(Progress::Pending) => {}
                Ok(Progress::Secure { more }) => {
                    self.session = Some(Box::new(Session::new(*connection, more, pass)));
                    return Ok(self);
                }
                Err(HandshakeError::Eof) => return Err("EOF".into()),
                Err(HandshakeError::Error(error)) => return Err(error),
                Err(HandshakeError::Tls(error)) => return Err(tls::error_text(&error)),
            }
        }
    }

    /// Sets the timeout of each read and write. An operation that times out returns `WouldBlock`.
    pub fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket.set_read_timeout(Some(timeout))?;
        self.socket.set_write_timeout(Some(timeout))
    }

    /// Shuts down the write half: the remote side reads all written data, then EOF.
    pub fn shutdown_write(&mut self) -> io::Result<()> {
        if let Some(session) = &mut self.session {
            session.send_close_notify(&mut self.socket)?;
        }
        self.socket.shutdown(Shutdown::Write)
    }

    fn check_standing(&mut self) -> io::Result<()> {
        match self.session.as_mut().map(|session| session.standing(Instant::now())) {
            Some(Standing::Ended) => {
                Err(io::Error::new(io::ErrorKind::PermissionDenied, "its certificate is no longer trusted"))
            }
            _ => Ok(()),
        }
    }
}

impl From<TcpStream> for Blocking {
    fn from(socket: TcpStream) -> Blocking {
        Blocking::new(socket.into(), None)
    }
}

/// The socket must be connected.
impl From<Socket> for Blocking {
    fn from(socket: Socket) -> Blocking {
        Blocking::new(socket, None)
    }
}

impl Read for Blocking {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.check_standing()?;
        match &mut self.session {
            Some(session) => session.read_some(&mut self.socket, buffer),
            None => self.socket.read(buffer),
        }
    }
}

impl Write for Blocking {
    /// After `WouldBlock`, the caller must retry with the same bytes.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.check_standing()?;
        match &mut self.session {
            Some(session) => session.write(&mut self.socket, bytes),
            None => self.socket.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
