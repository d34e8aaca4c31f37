//! Builds the rustls configuration for incoming connections: the server certificate and client verification.

use crate::{
    Pass, Settings,
    credentials::{Credentials, Loaded},
    verify::{ClientVerifier, Sender},
};
use rustls::{
    ConfigBuilder, ServerConfig, WantsVerifier,
    server::{ClientHello, NoServerSessionStorage},
    sign::SingleCertAndKey,
};
use std::{sync::Arc, time::Instant};

#[derive(Debug)]
pub struct Acceptor {
    builder: ConfigBuilder<ServerConfig, WantsVerifier>,
    pub(crate) credentials: Credentials<Configs>,
}

#[derive(Clone, Debug)]
pub(crate) struct Configs {
    http2: Arc<ServerConfig>,
    /// Used for clients that offer `http/1.1` but not `h2`.
    without_alpn: Arc<ServerConfig>,
}

impl Acceptor {
    /// # Errors
    /// A file is missing or cannot be used.
    pub fn new(settings: Settings) -> Result<Acceptor, String> {
        let builder = ServerConfig::builder_with_provider(settings.provider())
            .with_protocol_versions(&settings.versions.supported())
            .map_err(|error| crate::error_text(&error))?;
        Ok(Acceptor { builder, credentials: Credentials::load(settings, Sender::Client)? })
    }

    /// Selects the configuration for a client, after reloading the files if they have changed.
    pub fn config(&self, hello: &ClientHello) -> Arc<ServerConfig> {
        let configs = self.credentials.config(|loaded| self.build(loaded));

        // As in Go, a client that offers `http/1.1` but not `h2` proceeds without ALPN. A client that offers only
        // unknown protocols gets the HTTP/2 configuration, which refuses it.
        let without_alpn = offers(hello, b"http/1.1") && !offers(hello, b"h2");
        if without_alpn { configs.without_alpn } else { configs.http2 }
    }

    /// Returns the pass for a handshake that is about to begin, if clients are verified.
    pub fn pass(&self) -> Option<Pass> {
        self.credentials.pass()
    }

    /// Reloads the files that have changed, and withdraws the passes that they do not support. Call this every
    /// [`REFRESH_INTERVAL`](crate::REFRESH_INTERVAL), on a thread that may block. Returns false if a changed key pair or CA
    /// file is unusable.
    pub fn refresh(&self, now: Instant) -> bool {
        self.credentials.refresh(now)
    }

    pub fn settings(&self) -> &Settings {
        &self.credentials.settings
    }

    /// True if a client's certificate must match its remote address; see [`crate::Origin`].
    pub fn checks_origin(&self) -> bool {
        self.settings().check_origin
    }

    fn build(&self, Loaded { key, trust }: Loaded) -> Configs {
        let builder = self.builder.clone();
        let builder = match trust {
            Some(trust) => {
                let verifier = ClientVerifier::new(self.settings(), trust, self.credentials.revoked.clone());
                builder.with_client_cert_verifier(Arc::new(verifier))
            }
            None => builder.with_no_client_auth(),
        };

        let key = key.expect("an acceptor does not load without a key");
        let mut without_alpn = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        // Disable session resumption: a certificate may have been revoked since the client's last handshake.
        without_alpn.session_storage = Arc::new(NoServerSessionStorage {});
        without_alpn.send_tls13_tickets = 0;

        let mut http2 = without_alpn.clone();
        http2.alpn_protocols = vec![b"h2".to_vec()];
        Configs { http2: Arc::new(http2), without_alpn: Arc::new(without_alpn) }
    }
}

fn offers(hello: &ClientHello, protocol: &[u8]) -> bool {
    hello.alpn().into_iter().flatten().any(|offered| offered == protocol)
}
