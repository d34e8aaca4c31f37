//! Reads facts from a data directory that startup needs for its decisions, without changing any file.

use super::{Error, Layout, consistent_index, peek};
use disk::Disk;
use proto::{Message, raftpb};
use state::{
    Auth, Membership,
    member::{Change, Member},
};
use units::MemberId;
use wal::Wal;

/// Facts about a data directory that Go etcd wrote last: whether authentication is enabled, and the other members.
#[derive(Debug)]
pub struct GoData {
    pub is_auth_enabled: bool,
    pub others: Vec<Member>,
}

/// Reads a data directory that Go etcd wrote last. Returns `None` if there is no database, or if Quorate wrote it last.
pub fn go_data(disk: &dyn Disk, layout: &Layout) -> Result<Option<GoData>, Error> {
    let Some(read_tx) = peek(disk, layout)?.filter(|read_tx| !read_tx.is_last_commit_checksummed()) else {
        return Ok(None);
    };

    let own = own_id(disk, layout)?;
    let members = Membership::restore(&read_tx, usize::MAX)?;
    let others = members.iter().filter(|member| member.id != own).cloned().collect();
    Ok(Some(GoData { is_auth_enabled: Auth::is_enabled_in(&read_tx)?, others }))
}

/// The other members that vote, or that a change in the log may have made voters. A removal counts only once it is applied.
pub fn other_voters(disk: &dyn Disk, layout: &Layout) -> Result<Vec<Member>, Error> {
    let read_tx =
        peek(disk, layout)?.ok_or_else(|| Error::BackendMissing(layout.backend().display().to_string()))?;
    let mut members: Vec<Member> = Membership::restore(&read_tx, usize::MAX)?.iter().cloned().collect();

    let applied = consistent_index(&read_tx)?;
    let snapshot = Wal::newest_snapshot(disk, &layout.wal_dir)?.unwrap_or_default();
    if applied < snapshot.raft_index() {
        return Err(Error::NoSnapshotDatabase);
    }

    let entries = Wal::read(disk, &layout.wal_dir, &snapshot)?.entries;
    let is_pending = |entry: &&raftpb::Entry| {
        entry.raft_index() > applied && entry.r#type() == raftpb::EntryType::EntryConfChange
    };
    for entry in entries.iter().filter(is_pending) {
        let change = raftpb::ConfChange::decode(entry.data());
        let change = change.map_err(|reason| Error::ConfChange { index: entry.raft_index(), reason })?;

        let changed = members.iter_mut().find(|member| member.id == change.member_id());
        match (Change::read(&change), changed) {
            (Ok(Change::Add(member)), None) => members.push(member),
            (Ok(Change::Promote(_)), Some(member)) => member.is_learner = false,
            // The update of the peer URLs may not be committed, so list both the old and the new URLs.
            (Ok(Change::Update { peer_urls, .. }), Some(member)) => member.peer_urls.extend(peer_urls),
            _ => {}
        }
    }

    let own = own_id(disk, layout)?;
    members.retain(|member| !member.is_learner && member.id != own);
    Ok(members)
}

fn own_id(disk: &dyn Disk, layout: &Layout) -> Result<MemberId, Error> {
    Ok(wal::find_metadata(disk, &layout.wal_dir).ok_or(wal::Error::NoMetadata)?.member_id())
}
