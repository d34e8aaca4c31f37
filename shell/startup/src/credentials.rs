//! Reads the secret and the root password. A start does that first, so that a spare host with an unusable file fails at
//! once, and not when it has to replace a member.

use crate::{Error, is_initialized};
use config::{Config, RootPassword, Verification};
use server::OpenCluster;
use std::{net::IpAddr, os::unix::fs::PermissionsExt, path::Path, sync::Arc};
use tls::{
    Settings,
    secret::{Identity, Keyring, Port, Usage, check_host},
};

/// Gives an identity to each port that takes its certificate or its CA from the secret. Returns `None` without a secret.
pub fn apply_secret(config: &mut Config) -> Result<Option<Arc<Keyring>>, Error> {
    let Some(secret) = &config.security.secret else { return Ok(None) };
    let keyring = Keyring::open(&secret.file).map_err(Error::Tls)?;
    warn_if_public(&secret.file);
    let hosts = hosts(config, &secret.hosts);
    log::info!(fingerprints:serde = keyring.secrets().fingerprints(), hosts:serde; "loaded the secret file");

    let security = &mut config.security;
    for (port, prefix, side) in
        [(Port::Client, "", &mut security.clients), (Port::Peer, "peer-", &mut security.members)]
    {
        if side.settings.certificate.is_some() && !matches!(side.verification, Verification::Secret { .. }) {
            log::warn!("--{prefix}cert-file is given, so its port does not use the secret");
            continue;
        }

        if side.automatic {
            log::warn!(
                flag:% = format!("--{prefix}auto-tls"), see = "docs/secret.md#convert-a-running-cluster";
                "automatic TLS admits anyone; remove its flag once all members and clients use the secret"
            );
            let Settings { versions, cipher_suites, .. } = side.settings.clone();
            side.settings =
                Settings { versions, cipher_suites, insecure_skip_verify: true, ..Settings::default() };
        }

        side.settings.identity =
            Some(Identity::new(keyring.clone(), port, Usage::Member { hosts: hosts.clone() }));
        // The peers' CA signs only members, so their source addresses prove nothing more.
        side.settings.check_origin = false;
    }

    Ok(Some(keyring))
}

/// Returns the hosts under which others may reach this member.
fn hosts(config: &Config, further: &[String]) -> Vec<String> {
    let listen = &config.listen;
    let advertise = &config.advertise;
    let urls = [
        &advertise.client_urls,
        &advertise.peer_urls,
        &listen.client_urls,
        &listen.client_http_urls,
        &listen.metrics_urls,
        &listen.peer_urls,
    ];

    // Certificates name IPv6 addresses without their zone.
    let own = urls.into_iter().flatten().filter_map(|url| url.host().split('%').next());
    let mut hosts: Vec<String> = own.map(str::to_owned).chain(further.iter().cloned()).collect();
    hosts.push(platform::host_name());

    hosts
        .retain(|host| check_host(host).is_ok() && !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()));
    hosts.sort();
    hosts.dedup();
    hosts
}

/// An unusable variable may be left over from another image, so a member with data goes on to see whether it matters.
pub fn root_password(config: &Config) -> Result<Option<server::RootPassword>, Error> {
    let Some(source) = &config.auth.root_password else { return Ok(None) };
    let open_cluster = match source {
        RootPassword::Flag(_) => OpenCluster::Close,
        _ if source.refuses_open_cluster() => OpenCluster::Refuse,
        _ => OpenCluster::Keep,
    };
    let text = match source.read() {
        Err(error) if open_cluster != OpenCluster::Close && is_initialized(&config.member) => {
            log::warn!(error; "failed to read the root password");
            None
        }
        read => Some(read.map_err(Error::RootPassword)?),
    };

    if text.as_ref().is_some_and(|text| text.trim() != text) {
        log::warn!(source:?; "the root password begins or ends with white space, which is part of it");
    }
    if let RootPassword::Flag(path) | RootPassword::FileVariable { path, .. } = source {
        warn_if_public(path);
    }

    Ok(Some(server::RootPassword { text, open_cluster }))
}

/// Kubernetes mounts secrets readable by every user by default, so this is only a warning.
fn warn_if_public(path: &Path) {
    if path.metadata().is_ok_and(|file| file.permissions().mode() & 0o004 != 0) {
        log::warn!(path:% = path.display(), action = "chmod o-r"; "every user of this host may read a secret or a password");
    }
}
