//! The names of the flags that configure the client port and the peer port, the source of a port's certificate, and how
//! the port verifies its callers.

use crate::flags::Flags;

pub(super) const SECRET: &str = "quorate-secret-file";

pub(super) struct Port {
    /// The port's section in the configuration file.
    pub section: &'static str,
    pub listen: &'static str,
    pub advertise: &'static str,
    pub cert_file: &'static str,
    pub key_file: &'static str,
    pub auto_tls: &'static str,
    pub cert_auth: &'static str,
    pub ca_file: &'static str,
    pub allowed_cn: &'static str,
    pub allowed_hostname: &'static str,
    pub crl_file: &'static str,
}

pub(super) const CLIENT: Port = Port {
    section: "client-transport-security",
    listen: "listen-client-urls",
    advertise: "advertise-client-urls",
    cert_file: "cert-file",
    key_file: "key-file",
    auto_tls: "auto-tls",
    cert_auth: "client-cert-auth",
    ca_file: "trusted-ca-file",
    allowed_cn: "client-cert-allowed-cn",
    allowed_hostname: "client-cert-allowed-hostname",
    crl_file: "client-crl-file",
};

pub(super) const PEER: Port = Port {
    section: "peer-transport-security",
    listen: "listen-peer-urls",
    advertise: "initial-advertise-peer-urls",
    cert_file: "peer-cert-file",
    key_file: "peer-key-file",
    auto_tls: "peer-auto-tls",
    cert_auth: "peer-client-cert-auth",
    ca_file: "peer-trusted-ca-file",
    allowed_cn: "peer-cert-allowed-cn",
    allowed_hostname: "peer-cert-allowed-hostname",
    crl_file: "peer-crl-file",
};

/// The source of a port's certificate, in the order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certificate {
    Files,
    /// Self-signed, or from the secret during a conversion. The port verifies nobody.
    Automatic,
    /// From the secret, which also decides who may connect.
    Secret,
    Missing,
}

/// How a port verifies the certificates of those who connect to its TLS URLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// The port asks for no certificate.
    Off,
    /// The port requires a certificate from any CA of the system. [`crate::check_protections`] refuses this.
    SystemRoots,
    /// The port requires a certificate from a CA in its CA file. `names_users` is true if the common name is an etcd user.
    CaFile { names_users: bool },
    /// The port requires a certificate from the secret. If `accepts_passwords`, a client needs none while authentication is on.
    Secret { accepts_passwords: bool },
}

impl Verification {
    /// True if the common name of a client's certificate is its etcd user.
    pub fn names_users(self) -> bool {
        match self {
            Verification::Off => false,
            Verification::CaFile { names_users } => names_users,
            Verification::SystemRoots | Verification::Secret { .. } => true,
        }
    }
}

impl Port {
    pub(super) fn verification(&self, flags: &Flags) -> Verification {
        let has_cert_auth = flags.is_on(self.cert_auth);
        let is_client = self.listen == CLIENT.listen;
        let by_secret = Verification::Secret { accepts_passwords: is_client && !has_cert_auth };
        match self.certificate(flags) {
            Certificate::Files if flags.is_on(self.ca_file) => {
                Verification::CaFile { names_users: has_cert_auth }
            }
            // Peers would not trust a certificate from elsewhere, so `protection` refuses this on their port.
            Certificate::Files if is_client && flags.is_on(SECRET) && !flags.is_on(self.auto_tls) => {
                by_secret
            }
            Certificate::Files if has_cert_auth => Verification::SystemRoots,
            Certificate::Secret => by_secret,
            Certificate::Files | Certificate::Automatic | Certificate::Missing => Verification::Off,
        }
    }

    /// The flags that restrict who may connect.
    pub(super) fn demands(&self) -> [&'static str; 5] {
        [self.cert_auth, self.ca_file, self.allowed_cn, self.allowed_hostname, self.crl_file]
    }

    pub(super) fn certificate(&self, flags: &Flags) -> Certificate {
        if flags.is_on(self.cert_file) || flags.is_on(self.key_file) {
            Certificate::Files
        } else if flags.is_on(self.auto_tls) {
            Certificate::Automatic
        } else if flags.is_on(SECRET) {
            Certificate::Secret
        } else {
            Certificate::Missing
        }
    }
}
