//! Encrypts arbitrary TLS records after a normal handshake. The server's records are not decrypted.

use aws_lc_rs::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use rustls::{ClientConnection, ConnectionTrafficSecrets, ProtocolVersion};
use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
    time::Duration,
};
use tls::Connector;

pub const ALERT: u8 = 21;
pub const HANDSHAKE: u8 = 22;
pub const DATA: u8 = 23;
const TAG_BYTES: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(20);

/// Opens a TCP connection with connect, read and write timeouts.
pub fn open(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// An established TLS connection, with the state needed to encrypt further records.
pub struct RecordWriter {
    pub socket: TcpStream,
    key: LessSafeKey,
    iv: [u8; 12],
    /// The sequence number of the next record.
    sequence: u64,
    /// True for TLS 1.3, false for TLS 1.2. TLS 1.3 puts a record's real content type inside the encrypted payload, and
    /// labels every record as application data.
    is_tls13: bool,
}

impl RecordWriter {
    pub fn connect(address: SocketAddr, connector: &Connector) -> io::Result<RecordWriter> {
        let mut config = (*connector.config()).clone();
        config.enable_secret_extraction = true;
        let name = tls::server_name("127.0.0.1").map_err(io::Error::other)?;
        let mut session = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
        let mut socket = open(address)?;
        session.complete_io(&mut socket)?;
        let is_tls13 = session.protocol_version() == Some(ProtocolVersion::TLSv1_3);
        let (sequence, secrets) = session.dangerous_extract_secrets().map_err(io::Error::other)?.tx;
        let (algorithm, key, iv) = match &secrets {
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&AES_256_GCM, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => (&CHACHA20_POLY1305, key, iv),
            _ => return Err(io::Error::other("unexpected cipher suite")),
        };
        let key = UnboundKey::new(algorithm, key.as_ref()).map_err(io::Error::other)?;
        let iv = iv.as_ref().try_into().map_err(io::Error::other)?;
        Ok(RecordWriter { socket, key: LessSafeKey::new(key), iv, sequence, is_tls13 })
    }

    /// Encrypts one record, without validating its type or content.
    pub fn seal(&mut self, kind: u8, content: &[u8]) -> Vec<u8> {
        let mut text = content.to_vec();
        if self.is_tls13 {
            text.push(kind);
        }
        let length = |bytes: usize| u16::try_from(bytes).expect("a record's length").to_be_bytes();
        let [high, low] = length(text.len() + TAG_BYTES);
        let mut record = vec![if self.is_tls13 { DATA } else { kind }, 3, 3, high, low];
        let sequence = self.sequence.to_be_bytes();
        let aad = match self.is_tls13 {
            true => record.clone(),
            false => [&sequence[..], &record[..3], &length(text.len())].concat(),
        };
        let mut nonce = self.iv;
        nonce[4..].iter_mut().zip(sequence).for_each(|(byte, other)| *byte ^= other);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let sealed = self.key.seal_in_place_append_tag(nonce, Aad::from(aad), &mut text);
        sealed.expect("a record is not too long for its cipher");
        self.sequence += 1;
        record.extend(text);
        record
    }

    /// Sends `bytes` and returns whether the server then closes the connection.
    pub fn closes_after(mut self, bytes: &[u8]) -> bool {
        // The server may close the connection before it has read everything.
        if self.socket.write_all(bytes).is_err() {
            return true;
        }
        let mut response = Vec::new();
        match self.socket.read_to_end(&mut response) {
            Ok(_) => true,
            Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
        }
    }
}
