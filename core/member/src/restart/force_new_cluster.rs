//! `--force-new-cluster`: commits the whole log, and the removal of all other members. The member keeps its data and its ID.
//!
//! The lost leader may have acknowledged a write that this member never saw committed, so all writes stay. An uncommitted
//! change of membership becomes an empty entry, because it could remove or move this member.

use super::{Error, Opened, add_change, change_entry, remove_change};
use crate::raft::NodeLog;
use bytes::Bytes;
use proto::{Message, raftpb};
use state::member::{Change, Member, promote_context};
use std::collections::BTreeMap;
use units::{Index, MemberId, Term};

/// The peer URL that the local member gets if its configuration does not list it. This is etcd's default.
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// The changes that `--force-new-cluster` made to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forced {
    /// The previous commit index.
    pub commit: Index,
    /// The number of uncommitted entries that were dropped or emptied.
    pub discarded: usize,
}

/// Removes all other members from the cluster. If the local member is missing from the configuration, it is added
/// first, and a learner is promoted first, because the configuration must always have a voter.
pub(super) fn drop_others(opened: &mut Opened) -> Result<(), Error> {
    let before = opened.log.hard_state.commit_index();
    let discarded = drop_overruled(opened) + empty_uncommitted_changes(opened);

    let mut others = members_at_end(opened)?;
    let first = match others.remove(&opened.member_id) {
        Some(true) => None,
        Some(false) => Some(promote_change(opened.member_id)),
        None => Some(add_own_change(opened)?),
    };

    // A torn write may have left entries without the hard state of their term.
    let NodeLog { index, hard_state, entries, .. } = &mut opened.log;
    let term = entries.last().map_or(Term::ZERO, raftpb::Entry::raft_term).max(hard_state.raft_term());
    let mut commit = *index + entries.len() as u64;
    for change in first.into_iter().chain(others.into_keys().map(remove_change)) {
        commit += 1;
        let entry = change_entry(term, commit, &change);
        opened.wal.append_entry(&entry);
        entries.push(entry);
    }

    *hard_state = raftpb::HardState::new(term, hard_state.voted_for(), commit);
    opened.wal.append_state(hard_state);
    opened.wal.sync()?;

    opened.forced = Some(Forced { commit: before, discarded });
    Ok(())
}

/// Drops the entries after the applied index if a later leader has overwritten them, and returns their number. The WAL
/// can end with such entries because Go etcd may apply an entry before logging it.
fn drop_overruled(opened: &mut Opened) -> usize {
    let applied = opened.state.consistent_index();
    let term = opened.state.consistent_term();
    let entries = &mut opened.log.entries;
    match entries.iter().position(|entry| entry.raft_index() == applied && entry.raft_term() < term) {
        Some(at) => entries.drain(at + 1..).count(),
        None => 0,
    }
}

/// Replaces each uncommitted configuration change with an empty entry, and returns their number.
fn empty_uncommitted_changes(opened: &mut Opened) -> usize {
    // The database's consistent index is committed too, and may be higher than the commit index in the WAL.
    let commit = opened.log.hard_state.commit_index().max(opened.state.consistent_index());
    let mut count = 0;
    for entry in opened.log.entries.iter_mut().filter(|entry| entry.raft_index() > commit) {
        if entry.r#type() != raftpb::EntryType::EntryNormal {
            *entry = raftpb::Entry::new(
                raftpb::EntryType::EntryNormal,
                entry.raft_term(),
                entry.raft_index(),
                Bytes::new(),
            );
            count += 1;
        }

        // Writing an entry to the WAL truncates all later ones, so write every entry from the first emptied one again.
        if count > 0 {
            opened.wal.append_entry(entry);
        }
    }
    count
}

fn promote_change(id: MemberId) -> raftpb::ConfChange {
    raftpb::ConfChange {
        context: Some(promote_context(id)),
        ..add_change(&Member { id, ..Member::default() })
    }
}

/// Returns the configuration change that adds the local member. Fails if the change would be rejected when it is applied,
/// because the cluster would then have no voter.
fn add_own_change(opened: &Opened) -> Result<raftpb::ConfChange, Error> {
    let own =
        Member { id: opened.member_id, peer_urls: vec![DEFAULT_PEER_URL.to_owned()], ..Member::default() };

    let entries =
        opened.log.entries.iter().filter(|entry| entry.r#type() == raftpb::EntryType::EntryConfChange);
    let mut changes =
        entries.filter_map(|entry| Change::read(&raftpb::ConfChange::decode(entry.data()).ok()?).ok());
    let is_in_the_way = |change| match change {
        Change::Remove(id) => id == own.id,
        Change::Add(Member { peer_urls, .. }) | Change::Update { peer_urls, .. } => {
            peer_urls.contains(&own.peer_urls[0])
        }
        Change::Promote(_) => false,
    };

    if opened.state.members().validate(&Change::Add(own.clone())).is_err() || changes.any(is_in_the_way) {
        return Err(Error::NotMember);
    }
    Ok(add_change(&own))
}

/// Returns the membership as of the last log entry. Each member ID maps to true for a voter and false for a learner.
pub(super) fn members_at_end(opened: &Opened) -> Result<BTreeMap<MemberId, bool>, Error> {
    let mut members: BTreeMap<MemberId, bool> =
        opened.state.members().iter().map(|member| (member.id, !member.is_learner)).collect();

    for entry in opened.log.entries.iter().filter(|e| e.r#type() == raftpb::EntryType::EntryConfChange) {
        let change = raftpb::ConfChange::decode(entry.data.clone().unwrap_or_default());
        let change = change.map_err(|reason| Error::ConfChange { index: entry.raft_index(), reason })?;

        match change.r#type() {
            raftpb::ConfChangeType::ConfChangeRemoveNode => members.remove(&change.member_id()),
            raftpb::ConfChangeType::ConfChangeUpdateNode => None,
            raftpb::ConfChangeType::ConfChangeAddNode => members.insert(change.member_id(), true),
            raftpb::ConfChangeType::ConfChangeAddLearnerNode => members.insert(change.member_id(), false),
        };
    }

    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::super::{Bootstrap, InitialMember, NewCluster, open, open_as_new_cluster};
    use super::*;
    use data_dir::{DataDir, Layout};
    use disk::{Disk, sim::SimDisk};
    use std::sync::Arc;

    fn opened(disk: &Arc<dyn Disk>, is_forced: bool) -> Opened {
        let layout =
            Layout { wal_dir: "d/wal".into(), snap_dir: "d/snap".into(), segment_bytes: wal::SEGMENT_BYTES };
        let dir = DataDir::new(disk, &layout);
        if is_forced {
            return open_as_new_cluster(&dir, Default::default(), Default::default()).unwrap();
        }

        let member = |name: &str| InitialMember {
            name: name.to_owned(),
            peer_urls: vec![format!("http://{name}:2380")],
        };
        let cluster =
            NewCluster { token: "t".into(), name: "b".into(), members: ["a", "b", "c"].map(member).into() };
        open(&dir, Default::default(), Default::default(), Some(Bootstrap::NewCluster(cluster))).unwrap()
    }

    fn changes(opened: &Opened) -> Vec<(Index, raftpb::ConfChangeType, MemberId)> {
        let change = |entry: &raftpb::Entry| {
            let change = raftpb::ConfChange::decode(entry.data.clone()?).ok()?;
            Some((entry.raft_index(), change.r#type(), change.member_id()))
        };
        let entries = opened.log.entries.iter();
        entries.filter(|e| e.r#type() == raftpb::EntryType::EntryConfChange).filter_map(change).collect()
    }

    /// The committed entries are three initial members, an added member, a removed member and a write. Two uncommitted
    /// entries follow: an added learner and another write.
    #[test]
    fn uncommitted_writes_stay_and_uncommitted_changes_do_not() {
        use raftpb::ConfChangeType::ConfChangeRemoveNode as Remove;
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let mut first = opened(&disk, false);
        let own = first.member_id;
        let ids: Vec<MemberId> = changes(&first).iter().map(|(_, _, id)| *id).collect();
        let others: Vec<MemberId> = ids.iter().copied().filter(|id| *id != own).collect();
        let added = state::member::Member {
            id: MemberId(u64::MAX),
            peer_urls: vec!["http://d:2380".into()],
            ..Default::default()
        };
        let learner = raftpb::ConfChange {
            r#type: Some(raftpb::ConfChangeType::ConfChangeAddLearnerNode as i32),
            ..add_change(&added)
        };
        first.wal.append_entry(&change_entry(Term(2), Index(4), &add_change(&added)));
        first.wal.append_entry(&change_entry(Term(2), Index(5), &remove_change(others[0])));
        first.wal.append_entry(&raftpb::Entry::new(
            raftpb::EntryType::EntryNormal,
            Term(2),
            Index(6),
            Bytes::new(),
        ));
        first.wal.append_state(&raftpb::HardState::new(Term(2), own, Index(6)));
        first.wal.append_entry(&change_entry(Term(2), Index(7), &learner));
        first.wal.append_entry(&raftpb::Entry::new(
            raftpb::EntryType::EntryNormal,
            Term(2),
            Index(8),
            "write".into(),
        ));
        first.wal.sync().unwrap();
        drop(first);

        let forced = opened(&disk, true);
        assert_eq!(forced.forced, Some(Forced { commit: Index(6), discarded: 1 }));
        assert_eq!(forced.member_id, own);
        assert_eq!(forced.log.hard_state, raftpb::HardState::new(Term(2), own, Index(10)));
        let mut removed: Vec<MemberId> = vec![others[1], MemberId(u64::MAX)];
        removed.sort_unstable();
        assert_eq!(changes(&forced)[5..], [(Index(9), Remove, removed[0]), (Index(10), Remove, removed[1])]);
        drop(forced);

        let again = opened(&disk, false);
        assert_eq!(
            (again.forced, again.log.hard_state.commit_index()),
            (None, Index(10)),
            "the log says so from now on"
        );
        assert_eq!([6, 7].map(|at| again.log.entries[at].data()), [&b""[..], b"write"]);
        let repeated = changes(&again);
        drop(again);
        let forced = opened(&disk, true);
        assert_eq!(changes(&forced), repeated, "there is nobody left to remove");
    }

    /// Commits the changes that `make` returns for the local member's ID, and forces a new cluster.
    fn force_after(
        make: impl Fn(MemberId) -> Vec<raftpb::ConfChange>,
    ) -> (Result<Opened, Error>, Arc<dyn Disk>) {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let layout = Layout { wal_dir: "d/wal".into(), snap_dir: "d/snap".into(), segment_bytes: 4096 };
        let join = Some(Bootstrap::Join { member_id: MemberId(7), cluster_id: 1 });
        let mut first =
            open(&DataDir::new(&disk, &layout), Default::default(), Default::default(), join).unwrap();
        let voter = Member { id: MemberId(1), peer_urls: vec!["http://a:2380".into()], ..Member::default() };
        for (index, change) in (1..).zip([vec![add_change(&voter)], make(MemberId(7))].concat()) {
            first.wal.append_entry(&change_entry(Term(1), Index(index), &change));
            first.wal.append_state(&raftpb::HardState::new(Term(1), MemberId::NONE, Index(index)));
        }
        first.wal.sync().unwrap();
        drop(first);
        (open_as_new_cluster(&DataDir::new(&disk, &layout), Default::default(), Default::default()), disk)
    }

    fn add_learner(id: MemberId) -> raftpb::ConfChange {
        let learner =
            Member { id, peer_urls: vec!["http://b:2380".into()], is_learner: true, ..Member::default() };
        let kind = raftpb::ConfChangeType::ConfChangeAddLearnerNode;
        raftpb::ConfChange { r#type: Some(kind as i32), ..add_change(&learner) }
    }

    #[test]
    fn a_learner_becomes_the_only_voter() {
        let Opened { mut state, log, .. } = force_after(|own| vec![add_learner(own)]).0.unwrap();
        let context = state::Context { member_id: MemberId(7), ..Default::default() };
        for entry in &log.entries {
            state.apply(entry, &context).unwrap();
            assert!(state.members().voters().next().is_some(), "entry {}", entry.raft_index());
        }
        assert_eq!(state.members().conf_state(), raftpb::ConfState::simple(vec![MemberId(7)], Vec::new()));
    }

    #[test]
    fn a_removed_member_is_refused_and_its_log_stays() {
        let (refused, disk) = force_after(|own| vec![add_learner(own), remove_change(own)]);
        assert!(refused.unwrap_err().to_string().contains("was removed from its cluster"));
        assert_eq!(opened(&disk, false).log.entries.len(), 3);
    }

    #[test]
    fn a_member_that_was_never_told_of_itself_is_added() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let layout =
            Layout { wal_dir: "d/wal".into(), snap_dir: "d/snap".into(), segment_bytes: wal::SEGMENT_BYTES };
        let join = Some(Bootstrap::Join { member_id: MemberId(7), cluster_id: 1 });
        let options = (bolt::Options::default(), state::Options::default());
        drop(open(&DataDir::new(&disk, &layout), options.0.clone(), options.1.clone(), join).unwrap());
        let forced = open_as_new_cluster(&DataDir::new(&disk, &layout), options.0, options.1).unwrap();
        assert_eq!(changes(&forced), [(Index(1), raftpb::ConfChangeType::ConfChangeAddNode, MemberId(7))]);
        assert_eq!(forced.log.hard_state.commit_index(), Index(1));
    }
}
