//! Validates an entry that another member proposes, before it enters the log. A committed entry that cannot be applied
//! would stop every member, again at every restart.
//!
//! An admitted request may still be rejected when it is applied.

use crate::{
    State, Version, command,
    command::{Command, Unreadable},
    kv::check,
    member::{self, Change},
};
use bytes::Bytes;
use proto::{Message, etcdserverpb as pb, raftpb};

/// Maximum bytes of an entry: half the size limit of a peer message, so that every entry can be replicated.
const ENTRY_BYTES_MAX: usize = 256 << 20;

impl State {
    /// Fails for an entry that this or any other release of etcd cannot decode or would crash on.
    pub fn admits(&self, entry: &raftpb::Entry) -> Result<(), Unreadable> {
        let data = entry.data.clone().unwrap_or_default();
        if data.len() > ENTRY_BYTES_MAX {
            return Err(format!("an entry of {} bytes", data.len()));
        }
        match entry.r#type.map_or(Ok(raftpb::EntryType::EntryNormal), raftpb::EntryType::try_from) {
            Ok(raftpb::EntryType::EntryNormal) => self.admits_request(&data),
            Ok(raftpb::EntryType::EntryConfChange) => admits_change(data),
            Ok(raftpb::EntryType::EntryConfChangeV2) => Err("configuration change of version 2".into()),
            Err(unknown) => Err(unknown.to_string()),
        }
    }

    fn admits_request(&self, data: &Bytes) -> Result<(), Unreadable> {
        let command::Request { id, command, .. } = command::read(data)?;
        if id == 0 {
            return Err("a request without an ID".into());
        }
        match command {
            Command::ClusterVersion(text) => {
                let version = Version::parse(&text)?;
                if version > self.options.release.minor_only() {
                    return Err(format!("cluster version {version}, which is above this server's"));
                }
            }
            Command::MemberAttributes { member, .. }
                if self.members.get(member).is_none() && !self.members.is_removed(member) =>
            {
                return Err(format!("attributes of member {member:x}, which is unknown"));
            }
            Command::Downgrade(request) if request.enabled => drop(Version::parse(&request.ver)?),
            Command::Auth(request) if !self.auth.may_propose(&request) => {
                return Err("a user or role that is too large for the database".into());
            }
            Command::Txn(request) if check::ignore_flags(&request).is_err() => {
                return Err("a transaction that keeps the value or lease of a key that it has deleted".into());
            }
            // Decode the whole entry here, because `command::read` skips the content of some requests that have no
            // effect.
            Command::Nothing if !is_v2(data) => {
                pb::InternalRaftRequest::decode(data.clone()).map_err(|error| error.to_string())?;
            }
            Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compaction(_)
            | Command::LeaseGrant(_)
            | Command::LeaseRevoke(_)
            | Command::LeaseCheckpoint(_)
            | Command::Alarm(_)
            | Command::Auth(_)
            | Command::MemberAttributes { .. }
            | Command::Downgrade(_)
            | Command::Nothing => {}
        }
        Ok(())
    }
}

/// True if `data` is a v2 request without an `InternalRaftRequest` around it, as members before 3.6 propose. A v2
/// request is recognized by having a `method` field.
fn is_v2(data: &Bytes) -> bool {
    command::RequestV2::decode(data.clone()).is_ok_and(|request| request.method.is_some())
}

fn admits_change(data: Bytes) -> Result<(), Unreadable> {
    let change = raftpb::ConfChange::decode(data).map_err(|error| error.to_string())?;
    if change.node_id() == 0 {
        return Err("configuration change of member 0".into());
    }
    match Change::read(&change)? {
        Change::Add(member::Member { peer_urls, .. }) | Change::Update { peer_urls, .. } => {
            member::peer_urls(&peer_urls).map_err(|error| error.to_string())?;
        }
        Change::Promote(_) | Change::Remove(_) => {}
    }
    Ok(())
}
