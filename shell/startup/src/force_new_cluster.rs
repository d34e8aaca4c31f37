//! Keeps a forgotten `--force-new-cluster` from acting again, and reports what it did.
//!
//! If the flag were left in a systemd unit, the next restart would drop every member added in the meantime. To prevent
//! that, a start with the flag creates a marker file, and the flag is ignored while the marker exists. A start without
//! the flag deletes the marker.
//!
//! Managers of two hosts give the flag at each loss of the other host. So it acts again if there is one other voter, and
//! that one is not there. With more voters, a power cut would make each of them a cluster of its own. A name
//! lookup without an answer does not show that the voter is gone, so the flag is then ignored.
//!
//! The marker is durable before any member can be added. If the process crashes earlier, the flag acts again, but has
//! no members to drop.

use crate::{data_dir::is_initialized, settings};
use config::Config;
use disk::{Disk, OpenMode};
use member::restart::{Opened, markers, preview};
use peer::{Dialer, bootstrap};
use proto::{
    Message,
    raftpb::{ConfChange, EntryType},
};
use state::member::Change;
use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

fn marker(config: &Config) -> PathBuf {
    config.member.member_dir().join(markers::FORCE_USED)
}

/// Turns `--force-new-cluster` off in `config` if the marker shows that the flag has already acted, and it is not needed again.
/// A start without the flag, or without a WAL, deletes the marker. Call this before the data directory is opened.
pub fn check_marker(config: &mut Config, dialer: &Dialer, disk: &dyn Disk) -> io::Result<()> {
    let marker = marker(config);
    if !disk.exists(&marker)? {
        return Ok(());
    }

    if !config.cluster.force_new || !is_initialized(&config.member) {
        disk.remove_file(&marker)?;
        return disk.sync_dir(&config.member.member_dir());
    }

    if let Some(lost) = lost_partner(config, dialer, disk) {
        log::warn!(member = lost; "--force-new-cluster acts again, because the only other voter does not answer");
        return Ok(());
    }

    config.cluster.force_new = false;
    log::warn!(
        action = format!("remove the flag; to force again, first start once without it, or delete {}", marker.display()),
        see = "docs/restore.md";
        "ignoring --force-new-cluster: it has been set since its last use, and would drop the members added since"
    );
    Ok(())
}

/// Returns the name of the other voter, if there is exactly one, and nothing listens at its address for a request timeout.
fn lost_partner(config: &Config, dialer: &Dialer, disk: &dyn Disk) -> Option<String> {
    let others = preview::other_voters(disk, &settings::layout(config)).ok()?;
    let [other] = &others[..] else { return None };

    let is_absent = is_absent(
        &other.peer_urls,
        dialer,
        config.timing.request_timeout(),
        config.timing.election_timeout(),
    );
    let is_absent = is_absent.inspect_err(|error| {
        log::warn!(
            member = other.name_or_id(), error:%, see = "docs/errors.md";
            "--force-new-cluster: cannot tell whether the only other voter is running, so it stays a member"
        );
    });
    (is_absent == Ok(true)).then(|| other.name_or_id())
}

/// Dials `urls` again and again for `period`, and returns true if none accepts. Fails if a name lookup gets no answer.
fn is_absent(
    urls: &[String],
    dialer: &Dialer,
    period: Duration,
    dial_timeout: Duration,
) -> Result<bool, String> {
    let end = Instant::now() + period;
    loop {
        for url in urls {
            if bootstrap::is_listening(url, dialer, dial_timeout)? {
                return Ok(false);
            }
        }

        if Instant::now() >= end {
            return Ok(true);
        }
        thread::sleep(dial_timeout / 4);
    }
}

/// Durably creates the marker if the flag is in effect. Call this after the data directory is opened.
pub fn write_marker(config: &Config, disk: &dyn Disk) -> io::Result<()> {
    if !config.cluster.force_new {
        return Ok(());
    }
    disk.open(&marker(config), OpenMode::Create)?.sync_data()?;
    disk.sync_dir(&config.member.member_dir())
}

/// The names of the members that the flag has dropped at this start. A member without a name is listed by its ID.
#[derive(Debug)]
pub struct DroppedMembers(Vec<String>);

impl DroppedMembers {
    /// Returns `None` if the flag has not acted.
    pub fn find(opened: &Opened) -> Option<DroppedMembers> {
        let last_kept = opened.forced?.commit.max(opened.state.consistent_index());
        let mut names: BTreeMap<_, _> =
            opened.state.members().iter().map(|m| (m.id, m.attributes.name.clone())).collect();

        let mut dropped = Vec::new();
        for entry in opened.log.entries.iter().filter(|entry| entry.r#type() == EntryType::EntryConfChange) {
            match ConfChange::decode(entry.data()).ok().and_then(|change| Change::read(&change).ok()) {
                Some(Change::Add(member)) => {
                    names.entry(member.id).or_insert(member.attributes.name);
                }
                Some(Change::Remove(id)) if entry.raft_index() > last_kept => {
                    let name = names.remove(&id).filter(|name| !name.is_empty());
                    dropped.push(name.unwrap_or_else(|| notation::hex(id)));
                }
                _ => {}
            }
        }

        dropped.sort();
        Some(DroppedMembers(dropped))
    }

    /// Logs the dropped members and the recovered `revision`. Call this after the WAL is replayed and before any client
    /// is served, because only then is the current revision the recovered one.
    pub fn log(&self, revision: i64, config: &Config) {
        let advice = match config.cluster.auto() {
            None => {
                "remove the flag; never start a dropped member with its old data; add members with `etcdctl member add`"
            }
            Some(_) => {
                "remove the flag; never start a dropped member with its old data; hosts without data join by themselves"
            }
        };

        let (outcome, action) = match self.0.as_slice() {
            [] => ("there were no other members".to_owned(), "remove the flag"),
            names => {
                (format!("dropped {}; what they acknowledged later is lost", names.join(" and ")), advice)
            }
        };
        log::warn!(action, see = "docs/restore.md"; "--force-new-cluster: going on alone at revision {revision}; {outcome}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use peer::{LookupError, Resolver};
    use std::net::TcpListener;

    #[test]
    fn only_an_answered_lookup_lets_a_voter_count_as_absent() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let urls = [format!("http://peer.test:{}", listener.local_addr().unwrap().port())];
        let is_absent_with = |resolve: Resolver| {
            let connector = tls::Connector::new(tls::Settings::default(), &[]).unwrap().into();
            is_absent(
                &urls,
                &Dialer { from: None, connector, resolve },
                Duration::ZERO,
                Duration::from_secs(60),
            )
        };

        assert_eq!(is_absent_with(|_, port| peer::resolve("127.0.0.1", port)), Ok(false));
        assert_eq!(is_absent_with(|_, _| Err(LookupError::NoSuchHost)), Ok(true));
        assert!(is_absent_with(|_, _| Err(LookupError::Failed("i/o timeout".into()))).is_err());
    }
}
