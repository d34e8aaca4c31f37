//! Settings for discovering the initial cluster.

use super::flags::Flags;
use std::{path::PathBuf, time::Duration};
use tls::{KeyPairFiles, Settings};

#[derive(Clone, Debug)]
pub enum Discovery {
    /// `--initial-cluster` lists the members.
    Nothing,
    /// The members register with another etcd cluster.
    Service(Box<Service>),
    /// `--discovery` names a service of the removed v2 protocol. Only a member that has data can start.
    V2,
    /// The members are listed in a domain's SRV records.
    Records {
        domain: String,
        /// Appended to the SRV service name, if not empty.
        suffix: String,
    },
}

/// The etcd cluster that acts as the discovery service.
#[derive(Clone, Debug)]
pub struct Service {
    pub token: String,
    pub endpoints: Vec<String>,
    pub dial_timeout: Duration,
    pub request_timeout: Duration,
    pub keepalive_time: Duration,
    pub keepalive_timeout: Duration,
    pub user: String,
    pub password: String,
    /// An authentication token for the service, used instead of `user` and `password`.
    pub auth_token: String,
    /// Maximum size of a request to the service; 0 uses the client library's default.
    pub request_bytes_max: usize,
    /// Maximum size of a response from the service; 0 uses the client library's default.
    pub response_bytes_max: usize,
    /// `None` means plaintext, unless an endpoint's scheme requires TLS.
    pub tls: Option<Settings>,
}

impl Discovery {
    pub(super) fn new(flags: &Flags) -> Discovery {
        if !flags.texts("discovery-endpoints").is_empty() {
            return Discovery::Service(Box::new(Service::new(flags)));
        }

        match flags.text("discovery-srv") {
            "" if !flags.text("discovery").is_empty() && flags.text("initial-cluster").is_empty() => {
                Discovery::V2
            }
            "" => Discovery::Nothing,
            domain => Discovery::Records {
                domain: domain.to_owned(),
                suffix: flags.text("discovery-srv-name").to_owned(),
            },
        }
    }
}

impl Service {
    fn new(flags: &Flags) -> Service {
        let file = |flag: &str| Some(flags.text(flag)).filter(|text| !text.is_empty()).map(PathBuf::from);
        let certificate = file("discovery-cert");
        let key = file("discovery-key");
        let pair = (certificate.is_some() || key.is_some()).then(|| KeyPairFiles {
            certificate: certificate.unwrap_or_default(),
            key: key.unwrap_or_default(),
        });

        let authorities = file("discovery-cacert");
        let trust_anybody = flags.bool("discovery-insecure-skip-tls-verify");
        let server_name = Some(flags.text("discovery-server-name")).filter(|text| !text.is_empty());
        let secure = pair.is_some()
            || authorities.is_some()
            || server_name.is_some()
            || trust_anybody
            || !flags.bool("discovery-insecure-transport");

        let bytes = |flag: &str| usize::try_from(flags.int(flag)).unwrap_or(0);
        Service {
            token: flags.text("discovery-token").to_owned(),
            endpoints: flags.texts("discovery-endpoints").to_vec(),
            dial_timeout: flags.duration("discovery-dial-timeout").to_std(),
            request_timeout: flags.duration("discovery-request-timeout").to_std(),
            keepalive_time: flags.duration("discovery-keepalive-time").to_std(),
            keepalive_timeout: flags.duration("discovery-keepalive-timeout").to_std(),
            user: flags.text("discovery-user").to_owned(),
            password: flags.text("discovery-password").to_owned(),
            auth_token: flags.text("discovery-auth-token").to_owned(),
            request_bytes_max: bytes("discovery-max-request-bytes"),
            response_bytes_max: bytes("discovery-max-recv-bytes"),
            tls: secure.then(|| Settings {
                certificate: pair,
                ca_file: authorities,
                insecure_skip_verify: trust_anybody,
                server_name: server_name.map(str::to_owned),
                ..Settings::default()
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::flags::file, *};

    #[test]
    fn file_only_settings_are_read() {
        let text = "
discovery-config:
  token: t
  client:
    endpoints: [a]
    max-request-bytes: 7
    max-recv-bytes: -1
    secure: {insecure-transport: true, server-name: b}
    auth: {token: c}
";
        let Discovery::Service(service) = Discovery::new(&file::parse(text).expect("valid")) else {
            panic!()
        };
        assert_eq!((service.request_bytes_max, service.response_bytes_max), (7, 0));
        assert_eq!(service.auth_token, "c");
        assert_eq!(service.tls.expect("a server's name is for TLS").server_name.as_deref(), Some("b"));
    }
}
