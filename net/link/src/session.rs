//! TLS handshakes and established sessions on a socket that the caller owns.

use rustls::{ClientConnection, Connection};
use std::{
    fmt,
    io::{self, ErrorKind, Read, Write},
    time::Instant,
};
use tls::{Pass, Standing};

/// `read_all` yields to other connections once it has read this many bytes of TLS overhead (socket bytes minus
/// plaintext). The overhead can be large, because a sender may put every byte
/// in a TLS record of its own.
const OVERHEAD_BYTES_MAX: usize = 16 << 10;

/// A long write begins with a short record. Otherwise rustls would copy each record from the start of a memory page to five bytes
/// after the start of another, and on AMD's processors, glibc before 2.40 takes several times as long for such a copy.
const FIRST_RECORD_BYTES: usize = 512;
const LONG_WRITE_BYTES: usize = 16 << 10;

pub struct Session {
    connection: Connection,
    /// The number of bytes from the caller's last write that are encrypted but not yet fully flushed to the socket.
    unflushed: usize,
    /// True if input or a TLS close may be pending that no readiness event will announce.
    more: bool,
    /// `None` if the other side is not verified.
    pass: Option<Pass>,
}

/// A socket that notes what is read from it.
struct Metered<'a, S> {
    socket: &'a mut S,
    bytes: usize,
    /// True if the last read returned less than it asked for. Only EOF can follow without a new readiness event.
    is_drained: bool,
}

impl<'a, S> Metered<'a, S> {
    fn new(socket: &'a mut S) -> Self {
        Metered { socket, bytes: 0, is_drained: false }
    }
}

impl<S: Read> Read for Metered<'_, S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.socket.read(buffer)?;
        self.bytes += length;
        self.is_drained = length < buffer.len();
        Ok(length)
    }
}

impl Session {
    /// `more` is true if application data or EOF arrived together with the end of the handshake.
    pub(crate) fn new(connection: Connection, more: bool, mut pass: Option<Pass>) -> Session {
        if let Some(pass) = &mut pass {
            pass.admit(connection.peer_certificates());
        }
        Session { connection, unflushed: 0, more, pass }
    }

    pub(crate) fn standing(&mut self, now: Instant) -> Standing {
        self.pass.as_mut().map_or(Standing::Current, |pass| pass.standing(now))
    }

    /// Returns the common name of the remote certificate, which may be empty, or `None` without a certificate.
    pub(crate) fn common_name(&self) -> Option<String> {
        let leaf = self.connection.peer_certificates()?.first()?;
        tls::Subject::of(leaf).map(|subject| subject.common_name)
    }

    pub(crate) fn needs_authentication(&self) -> bool {
        self.pass.as_ref().is_some_and(Pass::needs_authentication)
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
        if self.pass.as_ref().is_some_and(Pass::is_shut_out) {
            return Err(ErrorKind::PermissionDenied.into());
        }

        self.more = false;
        let socket = &mut Metered::new(socket);
        let mut filled = 0;
        while filled < buffer.len() {
            match self.read_plaintext(&mut buffer[filled..]) {
                Ok(0) => {
                    // This read returns the data, so the caller must read again to see the EOF.
                    self.more = filled > 0;
                    break;
                }
                Ok(length) => {
                    filled += length;
                    if socket.bytes > filled + OVERHEAD_BYTES_MAX {
                        self.more = true;
                        break;
                    }
                }
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
                // Skip the read of a drained socket only if there is plaintext to return. After `WouldBlock`, the
                // caller does not read again, even if it knows that EOF follows.
                Err(_) if filled > 0 && socket.is_drained => break,
                Err(_) => match self.read_records(socket) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock && filled > 0 => break,
                    result => result?,
                },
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
            match self.read_plaintext(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.read_records(&mut Metered::new(socket))?
                }
                result => return result,
            }
        }
    }

    /// Takes bytes that are decrypted already. Returns 0 at EOF.
    fn read_plaintext(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.connection.reader().read(buffer) {
            // Treat a close without the TLS alert `close_notify` as a normal EOF. The application protocol detects
            // truncation itself.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(0),
            result => result,
        }
    }

    /// Reads from the socket once, and decrypts the complete records.
    fn read_records(&mut self, socket: &mut Metered<'_, impl Read + Write>) -> io::Result<()> {
        self.connection.read_tls(socket)?;
        let processed = self.connection.process_new_packets();

        // TLS may have its own message to send, such as a key update or an alert. If the socket would block, the
        // next write sends it.
        if self.connection.wants_write()
            && let Err(error) = self.connection.write_tls(socket.socket)
            && error.kind() != ErrorKind::WouldBlock
        {
            return Err(error);
        }

        processed.map(drop).map_err(|error| io::Error::new(ErrorKind::InvalidData, tls::error_text(&error)))
    }

    /// Reports bytes as written only when the socket has accepted all of their ciphertext.
    pub(crate) fn write(&mut self, socket: &mut impl Write, bytes: &[u8]) -> io::Result<usize> {
        // After `WouldBlock` the caller repeats its bytes, which must not be encrypted twice.
        if self.unflushed == 0 {
            let mut writer = self.connection.writer();
            let first =
                if bytes.len() > LONG_WRITE_BYTES { writer.write(&bytes[..FIRST_RECORD_BYTES])? } else { 0 };
            self.unflushed = first + writer.write(&bytes[first..])?;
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
