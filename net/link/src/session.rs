//! TLS handshakes and established sessions on a socket that the caller owns.

use rustls::{ClientConnection, Connection};
use std::{
    fmt,
    io::{self, ErrorKind, Read, Write},
};

/// `read_all` yields to other connections once it has read this many bytes of TLS overhead (socket bytes minus
/// plaintext). The overhead can be large, because a sender may put every byte
/// in a TLS record of its own.
const OVERHEAD_BYTES_MAX: usize = 16 << 10;

pub struct Session {
    connection: Connection,
    /// The number of bytes from the caller's last write that are encrypted but not yet fully flushed to the socket.
    unflushed: usize,
    /// True if input or EOF may be pending that no readiness event will announce.
    more: bool,
    /// Bytes read from the socket during the current `read_all`.
    socket_bytes_read: usize,
}

impl Session {
    /// `more` is true if application data or EOF arrived together with the end of the handshake.
    pub(crate) fn new(connection: Connection, more: bool) -> Session {
        Session { connection, unflushed: 0, more, socket_bytes_read: 0 }
    }

    /// Returns the common name of the remote certificate, which may be empty, or `None` without a certificate.
    pub(crate) fn common_name(&self) -> Option<String> {
        let leaf = self.connection.peer_certificates()?.first()?;
        tls::Subject::of(leaf).map(|subject| subject.common_name)
    }

    pub(crate) fn protocol(&self) -> Option<&[u8]> {
        self.connection.alpn_protocol()
    }

    /// True if input may be pending that no readiness event will announce.
    pub(crate) fn has_more(&self) -> bool {
        self.more
    }

    /// Reads until the buffer is full, the socket is drained, or the record overhead exceeds [`OVERHEAD_BYTES_MAX`].
    pub(crate) fn read_all(
        &mut self,
        socket: &mut (impl Read + Write),
        buffer: &mut [u8],
    ) -> io::Result<usize> {
        self.more = false;
        self.socket_bytes_read = 0;
        let mut filled = 0;
        while filled < buffer.len() {
            if filled > 0 && self.socket_bytes_read > filled + OVERHEAD_BYTES_MAX {
                self.more = true;
                break;
            }
            match self.read_some(socket, &mut buffer[filled..]) {
                Ok(0) => {
                    self.more = filled > 0;
                    break;
                }
                Ok(length) => filled += length,
                Err(error) if error.kind() == ErrorKind::WouldBlock && filled > 0 => break,
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    /// Reads the plaintext of one or more records. Returns 0 at EOF.
    pub(crate) fn read_some(
        &mut self,
        socket: &mut (impl Read + Write),
        buffer: &mut [u8],
    ) -> io::Result<usize> {
        loop {
            match self.connection.reader().read(buffer) {
                // Treat a close without the TLS alert `close_notify` as a normal EOF. The application protocol detects
                // truncation itself.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            self.socket_bytes_read += self.connection.read_tls(socket)?;
            let processed = self.connection.process_new_packets();
            // TLS may have its own message to send, such as a key update or an alert. If the socket would block, the
            // next write sends it.
            if self.connection.wants_write()
                && let Err(error) = self.connection.write_tls(socket)
                && error.kind() != ErrorKind::WouldBlock
            {
                return Err(error);
            }
            processed.map_err(|error| io::Error::new(ErrorKind::InvalidData, tls::error_text(&error)))?;
        }
    }

    /// Reports bytes as written only when the socket has accepted all of their ciphertext.
    pub(crate) fn write(&mut self, socket: &mut impl Write, bytes: &[u8]) -> io::Result<usize> {
        if self.unflushed == 0 {
            self.unflushed = self.connection.writer().write(bytes)?;
        }
        self.flush(socket)?;
        Ok(std::mem::take(&mut self.unflushed))
    }

    fn flush(&mut self, socket: &mut impl Write) -> io::Result<()> {
        while self.connection.wants_write() {
            if self.connection.write_tls(socket)? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    /// Tells the remote side that no more data follows, with the TLS alert `close_notify`.
    pub(crate) fn send_close_notify(&mut self, socket: &mut impl Write) -> io::Result<()> {
        self.connection.send_close_notify();
        self.flush(socket)
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("version", &self.connection.protocol_version())
            .finish_non_exhaustive()
    }
}

/// The result of advancing a handshake.
pub(crate) enum Progress {
    /// The socket would block.
    Pending,
    Secure {
        /// Application data or EOF arrived together with the end of the handshake.
        more: bool,
    },
}

pub(crate) enum HandshakeError {
    /// The remote side closed the connection without an alert.
    Eof,
    /// The text of an I/O error.
    Error(String),
    Tls(rustls::Error),
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> HandshakeError {
        HandshakeError::Error(error.to_string())
    }
}

impl From<rustls::Error> for HandshakeError {
    fn from(error: rustls::Error) -> HandshakeError {
        HandshakeError::Tls(error)
    }
}

/// Creates the client state for a handshake with `host`.
///
/// # Errors
/// `host` is not a valid server name, or rustls rejects the configuration.
pub(crate) fn new_client(connector: &tls::Connector, host: &str) -> Result<Box<Connection>, String> {
    let connection = ClientConnection::new(connector.config(), connector.name_of(host)?);
    Ok(Box::new(connection.map_err(|error| tls::error_text(&error))?.into()))
}

/// Advances a handshake until it completes or the socket would block.
pub(crate) fn advance_handshake(
    connection: &mut Connection,
    socket: &mut (impl io::Read + io::Write),
) -> Result<Progress, HandshakeError> {
    let mut more = false;
    loop {
        while connection.wants_write() {
            match connection.write_tls(socket) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Progress::Pending),
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Err(HandshakeError::Eof),
                Err(error) => return Err(error.into()),
            }
        }
        if !connection.is_handshaking() {
            return Ok(Progress::Secure { more });
        }
        match connection.read_tls(socket) {
            Ok(0) => return Err(HandshakeError::Eof),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Progress::Pending),
            Err(error) => return Err(error.into()),
        }
        match connection.process_new_packets() {
            Ok(state) => more = state.plaintext_bytes_to_read() > 0 || state.peer_has_closed(),
            Err(error) => {
                log_alert_error(connection.write_tls(socket).map(|_| ()));
                return Err(error.into());
            }
        }
    }
}

/// Logs a failure to send a TLS alert. This is harmless: the remote side may have closed the connection already.
pub(crate) fn log_alert_error(written: io::Result<()>) {
    if let Err(error) = written {
        log::debug!(error:% = error; "failed to say why a connection ends");
    }
}
