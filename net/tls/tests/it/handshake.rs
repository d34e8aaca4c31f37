//! Runs TLS handshakes in memory. One side verifies with this crate; the other presents any chain that a test gives it.

use rustls::{
    ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection, pki_types::CertificateDer,
    sign::SingleCertAndKey,
};
use std::sync::Arc;
use tls::{Acceptor, Connector, Settings};

/// Runs a handshake in which this crate is the server. Returns the client's leaf certificate if it is accepted.
pub fn accept(
    settings: Settings,
    presented: Arc<SingleCertAndKey>,
) -> Result<CertificateDer<'static>, String> {
    let acceptor = Acceptor::new(settings)?;
    let trusting =
        Connector::new(Settings { insecure_skip_verify: true, ..Settings::default() }, &[]).unwrap();
    let mut config = ClientConfig::clone(&trusting.config());
    config.client_auth_cert_resolver = presented;
    let mut client = ClientConnection::new(config.into(), tls::server_name("a").unwrap()).unwrap().into();
    let mut server = respond(&acceptor, &mut client);
    complete(&mut server, &mut client)?;
    Ok(server.peer_certificates().unwrap()[0].clone())
}

pub fn connect(settings: Settings, presented: Arc<SingleCertAndKey>) -> Result<(), String> {
    let connector = Connector::new(settings, &[])?;
    let client = ClientConnection::new(connector.config(), connector.name_of("127.0.0.1")?).unwrap();
    let config = ServerConfig::builder_with_provider(connector.config().crypto_provider().clone())
        .with_protocol_versions(rustls::ALL_VERSIONS)
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(presented);
    complete(&mut client.into(), &mut ServerConnection::new(config.into()).unwrap().into())
}

/// The certificates that each side has shown.
#[derive(Debug)]
pub struct Chains {
    pub client: Vec<CertificateDer<'static>>,
    pub server: Vec<CertificateDer<'static>>,
}

/// Runs a handshake in which this crate is both sides.
pub fn chains(connector: &Connector, acceptor: &Acceptor) -> Result<Chains, String> {
    let mut client = ClientConnection::new(connector.config(), connector.name_of("a")?).unwrap().into();
    let mut server = respond(acceptor, &mut client);
    deliver(&output(&mut server), &mut client)?;
    complete(&mut server, &mut client)?;

    let seen_by = |side: &Connection| side.peer_certificates().unwrap_or_default().to_vec();
    Ok(Chains { client: seen_by(&server), server: seen_by(&client) })
}

fn respond(acceptor: &Acceptor, client: &mut Connection) -> Connection {
    let mut start = rustls::server::Acceptor::default();
    start.read_tls(&mut &output(client)[..]).unwrap();
    let accepted = start.accept().unwrap().unwrap();
    let config = acceptor.config(&accepted.client_hello());
    accepted.into_connection(config).unwrap().into()
}

/// Finishes the handshake. Two round trips are enough for both TLS 1.2 and TLS 1.3.
fn complete(verifier: &mut Connection, presenter: &mut Connection) -> Result<(), String> {
    for _ in 0..2 {
        deliver(&output(verifier), presenter).unwrap();
        deliver(&output(presenter), verifier)?;
    }
    assert!(!verifier.is_handshaking());
    Ok(())
}

fn output(connection: &mut Connection) -> Vec<u8> {
    let mut bytes = Vec::new();
    while connection.wants_write() {
        connection.write_tls(&mut bytes).unwrap();
    }
    bytes
}

fn deliver(mut bytes: &[u8], connection: &mut Connection) -> Result<(), String> {
    while !bytes.is_empty() {
        connection.read_tls(&mut bytes).unwrap();
        connection.process_new_packets().map_err(|error| tls::error_text(&error))?;
    }
    Ok(())
}
