//! TLS as etcd configures it: certificates, keys and CAs that are reloaded when their files change, verification of
//! clients and servers, self-signed certificates, and certificates from a [`secret`].
//!
//! The crate builds `rustls` configurations; its callers own the sockets. Start at [`Settings`]; [`Acceptor`] is for
//! incoming connections, [`Connector`] for outgoing ones. A [`Pass`] follows the trust of an open connection. The module
//! `x509` lists the rules for certificates.
//!
//! rustls runs on aws-lc, because etcd generates P-521 keys, with which `ring` cannot sign.

mod acceptor;
mod admissions;
mod certificates;
mod connector;
mod credentials;
mod error_text;
mod expiring_clients;
mod expiry;
mod files;
mod keys;
mod origin;
mod pass;
mod peer_check;
mod pem_blocks;
mod record_limit;
pub mod secret;
mod self_signed;
mod settings;
mod shared_ca;
mod subject;
mod validity;
mod verify;
mod x509;

pub use acceptor::Acceptor;
pub use connector::{Connector, server_name};
pub use error_text::{error_text, with_go_error_text};
pub use expiring_clients::ExpiringClients;
pub use expiry::{ExpiryMonitor, Warning};
pub use files::REFRESH_INTERVAL;
pub use keys::{private_key_der, public_key_bytes};
pub use origin::Origin;
pub use pass::{Pass, Standing};
pub use peer_check::PeerCheck;
pub use self_signed::self_signed;
pub use settings::{KeyPairFiles, Settings, Versions, check_cipher_suites};
pub use subject::Subject;
pub use validity::{TimeLeft, Validity};
pub use verify::Refused;
pub use x509::summary::{Issuer, Summary};
