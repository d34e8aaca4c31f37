//! Lifts rustls' limit on the records of a TLS 1.2 connection, which Go and OpenSSL do not have.
//!
//! rustls lets an AES-GCM key encrypt 2^24 records. TLS 1.3 then changes the key. TLS 1.2 cannot, so rustls would cut the
//! connection, after less than five hours at 1,000 records per second. Even a graceful end would break watches.
//!
//! The limit keeps the advantage of telling the ciphertext from random bytes below 2^-60, if all records have the full size.
//! That advantage is about the square of the number of AES blocks over 2^129, so it is 2^-37 after a pebibyte on one
//! connection. The limit has no bearing on integrity, and rustls still never repeats a nonce.

use rustls::{
    SupportedCipherSuite, Tls12CipherSuite,
    crypto::{CipherSuiteCommon, aws_lc_rs},
};
use std::sync::LazyLock;

/// rustls' default cipher suites, without the limit for TLS 1.2.
pub(crate) static SUITES: LazyLock<Vec<SupportedCipherSuite>> =
    LazyLock::new(|| aws_lc_rs::DEFAULT_CIPHER_SUITES.iter().copied().map(lift).collect());

fn lift(suite: SupportedCipherSuite) -> SupportedCipherSuite {
    with_limit(suite, u64::MAX)
}

/// Leaks the new suite, because rustls needs a static one.
fn with_limit(suite: SupportedCipherSuite, confidentiality_limit: u64) -> SupportedCipherSuite {
    let SupportedCipherSuite::Tls12(suite) = suite else { return suite };
    let common = CipherSuiteCommon { confidentiality_limit, ..suite.common };
    SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite { common, ..*suite })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Settings, certificates, verify::ServerVerifier};
    use rustls::{
        ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection, crypto::CryptoProvider,
        sign::SingleCertAndKey, version::TLS12,
    };
    use std::{
        io::{Read, Write},
        sync::Arc,
    };

    fn deliver(from: &mut Connection, to: &mut Connection) {
        let mut bytes = Vec::new();
        while from.wants_write() {
            from.write_tls(&mut bytes).unwrap();
        }
        if !bytes.is_empty() {
            to.read_tls(&mut &bytes[..]).unwrap();
            to.process_new_packets().unwrap();
        }
    }

    /// Returns how many of 100 requests get their response, with one record for each.
    fn round_trips(suite: SupportedCipherSuite) -> usize {
        let directory = tempfile::tempdir().unwrap();
        let pair = crate::self_signed(directory.path(), &["a".into()], 1).unwrap().certificate.unwrap();
        let provider =
            Arc::new(CryptoProvider { cipher_suites: vec![suite], ..aws_lc_rs::default_provider() });
        let key = SingleCertAndKey::from(certificates::key_pair(&pair, &provider).unwrap());

        let server = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[&TLS12]);
        let server = server.unwrap().with_no_client_auth().with_cert_resolver(Arc::new(key));
        let client = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[&TLS12]);
        let verifier = Arc::new(ServerVerifier { trust: None, revoked: None });
        let client =
            client.unwrap().dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();

        let mut server = ServerConnection::new(server.into()).unwrap().into();
        let mut client =
            ClientConnection::new(client.into(), crate::server_name("a").unwrap()).unwrap().into();
        for _ in 0..2 {
            deliver(&mut client, &mut server);
            deliver(&mut server, &mut client);
        }

        let arrives = |from: &mut Connection, to: &mut Connection| {
            let is_written = from.writer().write_all(b"x").is_ok();
            deliver(from, to);
            is_written && matches!(to.reader().read(&mut [0]), Ok(1))
        };
        (0..100)
            .take_while(|_| arrives(&mut client, &mut server) && arrives(&mut server, &mut client))
            .count()
    }

    #[test]
    fn a_connection_outlasts_a_lifted_limit() {
        let lowered = with_limit(aws_lc_rs::cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, 10);
        assert!((1..10).contains(&round_trips(lowered)));
        assert_eq!(round_trips(lift(lowered)), 100);
    }

    #[test]
    fn only_tls_1_3_has_a_limit() {
        let chosen = vec!["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256".to_owned()];
        for settings in [Settings::default(), Settings { cipher_suites: chosen, ..Settings::default() }] {
            for suite in &settings.provider().cipher_suites {
                match suite {
                    SupportedCipherSuite::Tls12(suite) => {
                        assert_eq!(suite.common.confidentiality_limit, u64::MAX)
                    }
                    SupportedCipherSuite::Tls13(suite) => {
                        let same =
                            |it: &SupportedCipherSuite| it.tls13().is_some_and(|it| std::ptr::eq(it, *suite));
                        assert!(aws_lc_rs::DEFAULT_CIPHER_SUITES.iter().any(same));
                    }
                }
            }
        }
    }
}
