//! Reports what `--force-new-cluster` has done.

use config::Config;
use member::restart::Opened;
use proto::{
    Message,
    raftpb::{ConfChange, EntryType},
};
use state::member::Change;
use std::collections::BTreeMap;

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
        log::warn!(
            action,
            see = "docs/restore.md#--force-new-cluster";
            "--force-new-cluster: going on alone at revision {revision}; {outcome}"
        );
    }
}
