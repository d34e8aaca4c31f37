//! Discovers the initial cluster through another etcd cluster or DNS SRV records.
//!
//! Discovery runs only for a member without a WAL, and may block indefinitely.

mod command;
mod host_list;
mod list_error;
mod records;
mod service;
mod size_file;
pub mod source;

pub use records::{SERVICES, SrvError};
pub use service::RegistryError;

use config::{Config, Discovery, PeerSource, PlainPeer};
use initial_cluster::InitialMembers;
use units::MemberId;

/// Why discovery gives no initial cluster.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "--discovery asks for v2 discovery, which etcd 3.7 removed; use --initial-cluster, or \
         --discovery-endpoints and --discovery-token"
    )]
    V2,
    /// The name of each SRV service, and its failure.
    #[error("error setting up initial cluster: {}", records::describe(.0))]
    NoRecords(Vec<(String, SrvError)>),
    #[error("error setting up initial cluster: cannot find local etcd member {0:?} in SRV records")]
    NotInRecords(String),
    #[error("failed to join discovery cluster ({0})")]
    Registry(RegistryError),
    #[error("discovery cluster {0} has duplicate url")]
    Duplicate(InitialMembers),
    #[error(transparent)]
    Plain(PlainPeer),
}

/// Sets `config.cluster.initial`. With DNS discovery, it lists all members in the SRV records; this member must be
/// among them. With a discovery service, it lists only this member, and [`register`] finds the others later.
///
/// Under `auto`, the lookups come later, and this only chooses the name against which peers are verified.
pub fn prepare(config: &mut Config) -> Result<(), Error> {
    let initialized = crate::is_initialized(&config.member);
    find_initial(config, initialized)?;
    // A member with data ignores the list, and may be in the middle of a conversion. An invalid list fails at a later step.
    match config.cluster.initial_members() {
        Ok(members) if !initialized => refuse_plain(&members, config),
        _ => Ok(()),
    }
}

fn refuse_plain(members: &InitialMembers, config: &Config) -> Result<(), Error> {
    match PlainPeer::find(members.0.values().flatten().map(ToString::to_string)) {
        Some(plain) if config.security.guards_peers() => Err(Error::Plain(plain)),
        _ => Ok(()),
    }
}

fn find_initial(config: &mut Config, initialized: bool) -> Result<(), Error> {
    if let Some(auto) = config.cluster.auto() {
        let settings = &mut config.security.members.settings;
        settings.server_name = match &auto.source {
            PeerSource::Records { domain, .. } if !initialized && settings.ca_file.is_none() => {
                Some(domain.clone())
            }
            // The hosts are dialled by their addresses, which a certificate cannot know in advance.
            PeerSource::Name(url) => Some(url.host().trim_end_matches('.').to_owned()),
            _ => None,
        };
        return Ok(());
    }

    match &config.cluster.discovery {
        Discovery::Nothing => {}
        Discovery::V2 if initialized => {}
        Discovery::V2 => return Err(Error::V2),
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
            let found = records::initial_members(config, domain, suffix)?;
            let settings = &mut config.security.members.settings;
            if found.contains("https://") && settings.ca_file.is_none() {
                settings.server_name = Some(domain.clone());
            }
            config.cluster.initial = found;
        }
    }
    Ok(())
}

/// Registers with the discovery service, if one is configured, and returns all initial members. Fails if the cluster is
/// full or the token is unknown.
pub(super) fn register(config: &Config, id: MemberId) -> Result<Option<InitialMembers>, Error> {
    let Discovery::Service(service) = &config.cluster.discovery else { return Ok(None) };
    log::info!("Bootstrapping cluster using v3 discovery.");
    let members = service::join(service, id, &own(config)).map_err(|error| {
        log::warn!(
            "discovery-token" = service.token, "discovery-endpoints":serde = service.endpoints, error:%;
            "failed to bootstrap; discovery token was already used"
        );
        log::warn!("do not reuse discovery token; generate a new one to bootstrap a cluster");
        Error::Registry(error)
    })?;

    members.check_duplicates().map_err(|_| Error::Duplicate(members.clone()))?;
    refuse_plain(&members, config)?;
    Ok(Some(members))
}

/// Formats this member's part of `--initial-cluster`.
fn own(config: &Config) -> String {
    let name = &config.member.name;
    let pairs: Vec<String> = config.advertise.peer_urls.iter().map(|url| format!("{name}={url}")).collect();
    pairs.join(",")
}
