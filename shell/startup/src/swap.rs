//! Refuses to take over from Go etcd beside Go members that apply transactions differently. Quorate could not agree with all.

use crate::{Error, settings};
use config::Config;
use disk::Disk;
use member::restart::preview;
use peer::{Dialer, bootstrap};
use std::time::Duration;

/// The longest wait for each peer. A member that is down must not keep this one from starting.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Call this before the data directory is opened, so that Go etcd finds it unchanged. Errors in the data are left to the opening.
pub fn check_swap(config: &Config, dialer: &Dialer, disk: &dyn Disk) -> Result<(), Error> {
    let Ok(Some(data)) = preview::go_data(disk, &settings::layout(config)) else { return Ok(()) };
    if !data.is_auth_enabled || config.cluster.force_new {
        return Ok(());
    }

    let ask = |member: &state::member::Member| {
        let version = member.peer_urls.iter().find_map(|url| bootstrap::go_version(url, dialer, TIMEOUT))?;
        Some((member.name_or_id(), version))
    };
    let go: Vec<_> = data.others.iter().filter_map(ask).collect();

    let conflict =
        messages::apply_checks::conflict(go.iter().map(|(name, version)| (&name[..], &version[..])));
    conflict.map_or(Ok(()), |advice| Err(Error::Swap(advice)))
}
