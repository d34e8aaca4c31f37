//! Makes `--force-new-cluster` act only once, and reports what it did.
//!
//! A flag that is left in a unit file would drop, at the next restart, every member added since. So a start with the
//! flag leaves a marker file, the flag is ignored while the marker exists, and a start without the flag deletes it. The
//! marker is durable before any member can be added; after a crash before that, forcing again changes nothing. It lies
//! directly in `member/`, which Go etcd never lists.

use crate::{config::Config, startup::data_dir::is_initialized};
use disk::{Disk, OpenMode};
use member::restart::Opened;
use proto::{
    Message,
    raftpb::{ConfChange, EntryType},
};
use state::member::Change;
use std::{collections::BTreeMap, io, path::PathBuf};

fn marker(config: &Config) -> PathBuf {
    config.member.member_dir().join("force-new-cluster-used")
}

/// Called before the data is opened. Clears the flag if it has acted already, or arms it again if it is not set.
pub fn check_marker(config: &mut Config, disk: &dyn Disk) -> io::Result<()> {
    let marker = marker(config);
    if !disk.exists(&marker)? {
        return Ok(());
    }
    if !config.cluster.force_new || !is_initialized(&config.member) {
        disk.remove_file(&marker)?;
        return disk.sync_dir(&config.member.member_dir());
    }
    config.cluster.force_new = false;
    log::warn!(
        action = format!("remove the flag; to force again, first start once without it, or delete {}", marker.display()),
        see = "docs/recovery.md";
        "ignoring --force-new-cluster: it has been set since its last use, and would drop the members added since"
    );
    Ok(())
}

/// Called after the data is opened.
pub fn write_marker(config: &Config, disk: &dyn Disk) -> io::Result<()> {
    if !config.cluster.force_new {
        return Ok(());
    }
    disk.open(&marker(config), OpenMode::Create)?.sync_data()?;
    disk.sync_dir(&config.member.member_dir())
}

/// The members that the flag has dropped at this start: their names, or the IDs of those that have none.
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
                Some(Change::Add(member)) => _ = names.entry(member.id).or_insert(member.attributes.name),
                Some(Change::Remove(id)) if entry.index() > last_kept => {
                    dropped.push(
                        names
                            .remove(&id)
                            .filter(|name| !name.is_empty())
                            .unwrap_or_else(|| notation::hex(id)),
                    );
                }
                _ => {}
            }
        }
        dropped.sort();
        Some(DroppedMembers(dropped))
    }

    /// Called when the log is replayed and no client has been served, since only then is `revision` the recovered one.
    pub fn log(&self, revision: i64) {
        let (outcome, action) = match self.0.as_slice() {
            [] => ("there were no other members".to_owned(), "remove the flag"),
            names => (
                format!("dropped {}; what they acknowledged later is lost", names.join(" and ")),
                "remove the flag; never start a dropped member with its old data; add members with `etcdctl member add`",
            ),
        };
        log::warn!(action, see = "docs/recovery.md"; "--force-new-cluster: going on alone at revision {revision}; {outcome}");
    }
}
