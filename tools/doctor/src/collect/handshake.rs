//! Reads the certificates of a member's TLS ports, and whether they demand one from the client.
//!
//! A handshake here accepts any certificate, so that it also sees an expired one. That is safe because it sends nothing
//! afterwards.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use client::{
    CallOptions, Config,
    endpoint::{Address, Endpoint, Security},
};
use futures_util::future::join_all;
use rustls::{
    AlertDescription::{HandshakeFailure, InsufficientSecurity, ProtocolVersion},
    ClientConnection, SignatureScheme,
    client::ResolvesClientCert,
    sign::CertifiedKey,
};
use tls::{
    Connector, ExpiryMonitor, Settings,
    secret::{Identity, Port, Usage},
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::survey::{
    Handshake,
    HandshakeError::{self, Unfinished, Unsupported},
    Member, Presented,
};

/// Notes that the server has asked for a certificate. etcd asks only if it requires one.
#[derive(Debug)]
struct Watchful {
    inner: Arc<dyn ResolvesClientCert>,
    is_asked: AtomicBool,
}

impl ResolvesClientCert for Watchful {
    fn resolve(&self, hints: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.is_asked.store(true, Ordering::Relaxed);
        self.inner.resolve(hints, schemes)
    }

    fn has_certs(&self) -> bool {
        self.inner.has_certs()
    }
}

fn settings(config: &Config) -> Settings {
    config.tls.as_ref().map(|tls| tls.connector.settings().clone()).unwrap_or_default()
}

/// Returns the caller's certificate files, and their time left.
pub fn own_certificates(config: &Config, now: i64) -> Vec<(String, tls::TimeLeft)> {
    let Settings { certificate, ca_file, .. } = settings(config);
    let mut monitor = ExpiryMonitor::new([&Settings { certificate, ca_file, ..Settings::default() }]);
    monitor.check(now);
    monitor.time_left(now).map(|(path, left)| (path.display().to_string(), left)).collect()
}

/// Shakes hands with one client URL and with each peer URL, as far as they use TLS.
pub async fn all(member: &Member, config: &Config, call: CallOptions) -> Vec<Handshake> {
    let clients =
        member.answer.as_ref().map_or(&member.client_urls[..], |it| std::slice::from_ref(&it.endpoint));
    let urls = clients.iter().map(|url| (url, false)).chain(member.peer_urls.iter().map(|url| (url, true)));
    let uses_tls = |(url, is_peer): &(&String, bool)| match Endpoint::parse(url).security {
        Security::IfConfigured => !is_peer && !url.starts_with("unix://") && config.tls.is_some(),
        security => security == Security::Required,
    };

    let one = async |(url, is_peer): (&String, bool)| {
        let mut settings = Settings { insecure_skip_verify: true, ..settings(config) };
        if is_peer && let Some(identity) = &mut settings.identity {
            // A client's certificate would make the member log a rejection.
            *identity = Identity::new(identity.keyring.clone(), Port::Peer, Usage::Client { user: None });
        }

        let attempt = shake(Endpoint::parse(url), settings);
        let outcome = match call.deadline {
            Some(deadline) => tokio::time::timeout_at(deadline, attempt).await.ok(),
            None => Some(attempt.await),
        };
        let outcome = outcome.unwrap_or_else(|| Err(Unfinished("no answer in time".into())));
        Handshake { url: url.clone(), is_peer, outcome }
    };

    join_all(urls.filter(uses_tls).map(one)).await
}

async fn shake(endpoint: Endpoint, settings: Settings) -> Result<Presented, HandshakeError> {
    let connector = Connector::new(settings, &[]).map_err(Unfinished)?;
    let mut config = connector.config();
    let watchful =
        Arc::new(Watchful { inner: config.client_auth_cert_resolver.clone(), is_asked: false.into() });
    Arc::make_mut(&mut config).client_auth_cert_resolver = watchful.clone();

    let name = connector.name_of(endpoint.host()).map_err(Unfinished)?;
    let mut session = ClientConnection::new(config, name).map_err(|error| Unfinished(error.to_string()))?;
    let outcome = match &endpoint.address {
        Address::Tcp(address) => {
            drive(
                &mut session,
                client::dial::tcp(address, client::dial::Profile::Etcd).await.map_err(broken)?,
            )
            .await
        }
        Address::Unix(path) => {
            drive(&mut session, tokio::net::UnixStream::connect(path).await.map_err(broken)?).await
        }
    };

    // In TLS 1.2, a server that refuses the caller's certificate fails the handshake after it has shown its own.
    match tls::Summary::of(session.peer_certificates().unwrap_or_default(), endpoint.host()) {
        Some(chain) => Ok(Presented {
            at: jiff::Timestamp::now().as_second(),
            chain,
            demands_certificate: watchful.is_asked.load(Ordering::Relaxed),
        }),
        None => Err(outcome.err().unwrap_or(Unfinished("the port shows no certificate".into()))),
    }
}

fn broken(error: std::io::Error) -> HandshakeError {
    Unfinished(notation::os_error(&error))
}

async fn drive(
    session: &mut ClientConnection,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
) -> Result<(), HandshakeError> {
    let mut buffer = vec![0; 4096];
    loop {
        let mut out = Vec::new();
        while session.wants_write() {
            session.write_tls(&mut out).map_err(broken)?;
        }
        stream.write_all(&out).await.map_err(broken)?;
        if !session.is_handshaking() {
            return Ok(());
        }

        let length = stream.read(&mut buffer).await.map_err(broken)?;
        if length == 0 {
            return Err(Unfinished("the port closed the connection".into()));
        }

        let mut received = &buffer[..length];
        while !received.is_empty() && session.is_handshaking() {
            session.read_tls(&mut received).map_err(broken)?;
            session.process_new_packets().map_err(|error| match error {
                rustls::Error::InvalidCertificate(_)
                | rustls::Error::Other(_)
                | rustls::Error::PeerIncompatible(_)
                | rustls::Error::AlertReceived(HandshakeFailure | InsufficientSecurity | ProtocolVersion) => {
                    Unsupported(tls::error_text(&error))
                }
                _ => Unfinished(tls::error_text(&error)),
            })?;
        }
    }
}
