//! A TLS session over somebody else's socket, after its handshake. It never decides who may have one.

use rustls::{ClientConnection, Connection};
use std::{
    fmt,
    io::{self, ErrorKind, Read, Write},
};

/// What records may take beyond what is in them, in bytes, until others have their turn: a byte may come in a record of
/// its own.
const WRAPPING_BYTES_MAX: usize = 16 << 10;

pub struct Session {
    connection: Connection,
    /// Of the bytes that the caller still holds: so many are encrypted, and the socket has not taken all of it.
    accepted: usize,
    /// Something is decrypted and not read, or the end has come and the caller has not heard of it.
    more: bool,
    /// Bytes taken from the socket.
    taken: usize,
}

impl Session {
    /// `more`: the handshake's last bytes had others behind them.
    pub(crate) fn new(connection: Connection, more: bool) -> Session {
        Session { connection, accepted: 0, more, taken: 0 }
    }

    /// The common name of the certificate that the other side has shown; empty if that has none.
    pub(crate) fn common_name(&self) -> Option<String> {
        let leaf = self.connection.peer_certificates()?.first()?;
        tls::Subject::of(leaf).map(|subject| subject.common_name)
    }

    pub(crate) fn protocol(&self) -> Option<&[u8]> {
        self.connection.alpn_protocol()
    }

    /// No readiness of the socket will tell of what there is to read.
    pub(crate) fn has_more(&self) -> bool {
        self.more
    }

    /// Reads until the buffer is full or the socket empty, or little comes of much.
    pub(crate) fn read_all(
        &mut self,
        socket: &mut (impl Read + Write),
        buffer: &mut [u8],
    ) -> io::Result<usize> {
        self.more = false;
        self.taken = 0;
        let mut filled = 0;
        while filled < buffer.len() {
            if filled > 0 && self.taken > filled + WRAPPING_BYTES_MAX {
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

    /// Reads what one record or more bring; 0: the end.
    pub(crate) fn read_some(
        &mut self,
        socket: &mut (impl Read + Write),
        buffer: &mut [u8],
    ) -> io::Result<usize> {
        loop {
            match self.connection.reader().read(buffer) {
                // Without a last word of TLS: the protocol above knows whether it misses anything.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            self.taken += self.connection.read_tls(socket)?;
            let processed = self.connection.process_new_packets();
            // An answer of TLS's own, such as a new key, or why this is the end. It may wait for the next write.
            if self.connection.wants_write()
                && let Err(error) = self.connection.write_tls(socket)
                && error.kind() != ErrorKind::WouldBlock
            {
                return Err(error);
            }
            processed.map_err(|error| io::Error::new(ErrorKind::InvalidData, tls::words(&error)))?;
        }
    }

    /// Bytes count as written once the socket has taken all that they became.
    pub(crate) fn write(&mut self, socket: &mut impl Write, bytes: &[u8]) -> io::Result<usize> {
        if self.accepted == 0 {
            self.accepted = self.connection.writer().write(bytes)?;
        }
        self.flush(socket)?;
        Ok(std::mem::take(&mut self.accepted))
    }

    fn flush(&mut self, socket: &mut impl Write) -> io::Result<()> {
        while self.connection.wants_write() {
            if self.connection.write_tls(socket)? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    /// Says that nothing more will come.
    pub(crate) fn end(&mut self, socket: &mut impl Write) -> io::Result<()> {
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

/// What a look at a handshake has led to.
pub(crate) enum Shaken {
    /// The socket has no more for now.
    Waits,
    Secure {
        /// The last bytes had others behind them.
        more: bool,
    },
}

/// Why a handshake failed.
pub(crate) enum Broken {
    /// The other side has gone without a word.
    Ended,
    /// In Go's words.
    Error(String),
    Tls(rustls::Error),
}

impl From<io::Error> for Broken {
    fn from(error: io::Error) -> Broken {
        Broken::Error(error.to_string())
    }
}

impl From<rustls::Error> for Broken {
    fn from(error: rustls::Error) -> Broken {
        Broken::Tls(error)
    }
}

/// Begins the handshake with a host that we are connected to.
///
/// # Errors
/// In words: its name is none.
pub(crate) fn begin(connector: &tls::Connector, host: &str) -> Result<Box<Connection>, String> {
    let connection = ClientConnection::new(connector.config(), connector.name_of(host)?);
    Ok(Box::new(connection.map_err(|error| tls::words(&error))?.into()))
}

/// Goes on with a handshake as far as the socket allows.
pub(crate) fn shake(
    connection: &mut Connection,
    socket: &mut (impl io::Read + io::Write),
) -> Result<Shaken, Broken> {
    let mut more = false;
    loop {
        while connection.wants_write() {
            match connection.write_tls(socket) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Shaken::Waits),
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Err(Broken::Ended),
                Err(error) => return Err(error.into()),
            }
        }
        if !connection.is_handshaking() {
            return Ok(Shaken::Secure { more });
        }
        match connection.read_tls(socket) {
            Ok(0) => return Err(Broken::Ended),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Shaken::Waits),
            Err(error) => return Err(error.into()),
        }
        match connection.process_new_packets() {
            Ok(state) => more = state.plaintext_bytes_to_read() > 0 || state.peer_has_closed(),
            Err(error) => {
                last_words(connection.write_tls(socket).map(|_| ()));
                return Err(error.into());
            }
        }
    }
}

/// Why we end it; the other side may be gone.
pub(crate) fn last_words(written: io::Result<()>) {
    if let Err(error) = written {
        log::debug!(error:% = error; "failed to say why a connection ends");
    }
}
