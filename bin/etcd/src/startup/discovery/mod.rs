//! Founders that no flag names: registered with another etcd cluster, or in the records of a domain.
//!
//! It blocks, as long as it takes, and only for a member without a log.

mod records;
mod service;

use crate::{
    config::{Config, Discovery},
    startup,
};
use initial_cluster::InitialMembers;

/// Puts into the configuration what can be known before the start: all founders, or this one alone.
///
/// # Errors
/// In etcd's words: the records do not name this member.
pub fn prepare(config: &mut Config) -> Result<(), String> {
    let initialized = startup::is_initialized(&config.member);
    match &config.cluster.discovery {
        Discovery::Nothing => {}
        Discovery::Service(service) if initialized => log::warn!(
            "discovery-token" = service.token, "discovery-endpoints":serde = service.endpoints;
            "discovery token is ignored since cluster already initialized; valid logs are found"
        ),
        Discovery::Service(service) => {
            config.cluster.token = service.token.clone();
            config.cluster.initial = own(config);
        }
        Discovery::Records { .. } if initialized => {}
        Discovery::Records { domain, suffix } => {
            let found = records::initial_members(config, domain, suffix)
                .map_err(|error| format!("error setting up initial cluster: {error}"))?;
            let settings = &mut config.security.members.settings;
            if found.contains("https://") && settings.authorities.is_none() {
                settings.server_name = Some(domain.clone());
            }
            config.cluster.initial = found;
        }
    }
    Ok(())
}

/// All founders, once this one has registered, if that is how they are found.
///
/// # Errors
/// In etcd's words: the cluster is full, or the service has no such token.
pub(super) fn register(config: &Config, id: u64) -> Result<Option<InitialMembers>, String> {
    let Discovery::Service(service) = &config.cluster.discovery else { return Ok(None) };
    log::info!("Bootstrapping cluster using v3 discovery.");
    let joined = service::join(service, id, &own(config)).map_err(|error| {
        log::warn!(
            "discovery-token" = service.token, "discovery-endpoints":serde = service.endpoints, error = error;
            "failed to bootstrap; discovery token was already used"
        );
        log::warn!("do not reuse discovery token; generate a new one to bootstrap a cluster");
        format!("failed to join discovery cluster ({error})")
    })?;
    let members = InitialMembers::parse(&joined)?;
    members.check_duplicates().map_err(|_| format!("discovery cluster {members} has duplicate url"))?;
    Ok(Some(members))
}

/// This member as `--initial-cluster` would name it.
fn own(config: &Config) -> String {
    let name = &config.member.name;
    let pairs: Vec<String> = config.advertise.peer_urls.iter().map(|url| format!("{name}={url}")).collect();
    pairs.join(",")
}
