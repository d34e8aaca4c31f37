//! Validates an entry that another member proposes, before it enters the log. A committed entry that cannot be applied
//! would stop every member, again at every restart.
//!
//! An admitted request may still be rejected when it is applied.

use crate::{
    State, Unreadable, Version, command,
    command::Command,
    kv::check,
    member::{self, Change},
};
use bytes::Bytes;
use proto::{Message, etcdserverpb as pb, raftpb};

/// Maximum bytes of an entry: half the size limit of a peer message, so that every entry can be replicated.
const ENTRY_BYTES_MAX: usize = 256 << 20;

/// Why an entry must not enter the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Inadmissible {
    #[error(transparent)]
    Unreadable(Unreadable),
    #[error("an entry of {0} bytes")]
    TooLarge(usize),
    #[error(transparent)]
    EntryType(prost::UnknownEnumValue),
    #[error("a request without an ID")]
    NoId,
    #[error("cluster version {0}, which is above this server's")]
    NewerVersion(Version),
    #[error("a user or role that is too large for the database")]
    LargeAuthRow,
    #[error("a transaction that keeps the value or lease of a key that it has deleted")]
    KeepsDeleted,
    #[error("configuration change of member 0")]
    MemberZero,
    #[error(transparent)]
    Urls(member::BadUrls),
}

impl<E: Into<Unreadable>> From<E> for Inadmissible {
    fn from(error: E) -> Inadmissible {
        Inadmissible::Unreadable(error.into())
    }
}

impl State {
    /// Fails for an entry that this or any other release of etcd cannot decode or would crash on.
    pub fn admits(&self, entry: &raftpb::Entry) -> Result<(), Inadmissible> {
        let data = entry.data.clone().unwrap_or_default();
        if data.len() > ENTRY_BYTES_MAX {
            return Err(Inadmissible::TooLarge(data.len()));
        }

        match entry.r#type.map_or(Ok(raftpb::EntryType::EntryNormal), raftpb::EntryType::try_from) {
            Ok(raftpb::EntryType::EntryNormal) => self.admits_request(&data),
            Ok(raftpb::EntryType::EntryConfChange) => admits_change(data),
            Ok(raftpb::EntryType::EntryConfChangeV2) => Err(Unreadable::ChangeV2.into()),
            Err(unknown) => Err(Inadmissible::EntryType(unknown)),
        }
    }

    fn admits_request(&self, data: &Bytes) -> Result<(), Inadmissible> {
        let command::Request { id, command, .. } = command::read(data)?;
        if id == 0 {
            return Err(Inadmissible::NoId);
        }

        match command {
            Command::ClusterVersion(text) => {
                let version = Version::parse(&text)?;
                if version > self.options.release.minor_only() {
                    return Err(Inadmissible::NewerVersion(version));
                }
            }
            Command::MemberAttributes { member, .. }
                if self.members.get(member).is_none() && !self.members.is_removed(member) =>
            {
                return Err(Unreadable::UnknownMember(member).into());
            }
            Command::Downgrade(request) if request.enabled => {
                Version::parse(&request.ver)?;
            }
            Command::Auth(request) if !self.auth.may_propose(&request) => {
                return Err(Inadmissible::LargeAuthRow);
            }
            Command::UndecodableAuth { error, .. } => return Err(error.into()),
            Command::Txn(request) if check::ignore_flags(&request).is_err() => {
                return Err(Inadmissible::KeepsDeleted);
            }
            // Decode the whole entry here, because `command::read` skips the content of some requests that have no
            // effect.
            Command::Nothing if !is_v2(data) => {
                pb::InternalRaftRequest::decode(data.clone())?;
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

fn admits_change(data: Bytes) -> Result<(), Inadmissible> {
    let change = raftpb::ConfChange::decode(data)?;
    if change.node_id() == 0 {
        return Err(Inadmissible::MemberZero);
    }

    match Change::read(&change)? {
        Change::Add(member::Member { peer_urls, .. }) | Change::Update { peer_urls, .. } => {
            member::peer_urls(&peer_urls).map_err(Inadmissible::Urls)?;
        }
        Change::Promote(_) | Change::Remove(_) => {}
    }
    Ok(())
}
