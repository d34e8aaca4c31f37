//! The replicated membership: current and removed members, the cluster version, and any downgrade in progress.
//!
//! The rows are in the buckets `members`, `members_removed` and `cluster`, with JSON exactly as Go writes it.
//! Invariants: no ID is both a member and removed; rows and memory agree.

mod conf_change;
mod identity;
mod json;
mod reconfig;
mod row;
mod upgrade;
mod urls;
mod v2store;

pub use conf_change::{Change, add_context, promote_context, update_context};
pub use identity::{cluster_id, member_id};
pub use reconfig::NotEnoughStarted;
pub use upgrade::DowngradeRefusal;
pub use urls::{BadUrls, peer_urls};

use crate::{Error, Unreadable, Version, rows};
use backend::{Bucket, Buffer, ReadTx};
use bytes::Bytes;
use proto::{etcdserverpb as pb, membershippb, raftpb};
use std::collections::{BTreeMap, BTreeSet};
use units::MemberId;

const VERSION_KEY: &[u8] = b"clusterVersion";
const DOWNGRADE_KEY: &[u8] = b"downgrade";

/// The data that a member publishes at every start. The name and the client URLs are empty until its first start. `is_auto` and
/// `stop_reservation` exist only in Quorate: Go etcd ignores them, and resets them when it publishes its own attributes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    pub name: String,
    pub client_urls: Vec<String>,
    /// True if the member was last started with `--initial-cluster-state=auto`, so that a new host may replace it
    /// automatically.
    pub is_auto: bool,
    /// Nonzero while the member has the leader's permission to stop (`quorate member stoppable`), which only one member has
    /// at a time. Each renewal of the permission stores a new number. [`Attributes::LEAVING`] means that the member stops
    /// for good.
    pub stop_reservation: u64,
}

impl Attributes {
    /// The `stop_reservation` of a member that is leaving the cluster for good. Unlike an ordinary permission to stop, it
    /// does not expire. It is kept when the member publishes 0, as it does at each start, but any other number replaces it.
    pub const LEAVING: u64 = u64::MAX;

    /// Builds the request that sets these attributes of a member.
    pub fn into_request(self, member_id: MemberId) -> membershippb::ClusterMemberAttrSetRequest {
        let attributes = membershippb::Attributes {
            name: self.name,
            client_urls: self.client_urls,
            quorate_auto: self.is_auto,
            quorate_stop_reservation: self.stop_reservation,
        };
        membershippb::ClusterMemberAttrSetRequest {
            member_id: member_id.0,
            member_attributes: Some(attributes),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub id: MemberId,
    pub peer_urls: Vec<String>,
    pub is_learner: bool,
    pub attributes: Attributes,
}

impl Member {
    /// Whether the member has published its name.
    pub fn is_started(&self) -> bool {
        !self.attributes.name.is_empty()
    }

    pub fn is_reserved(&self) -> bool {
        self.attributes.stop_reservation != 0
    }

    pub fn is_leaving(&self) -> bool {
        self.attributes.stop_reservation == Attributes::LEAVING
    }

    /// The member's name, or its ID in hex if it has not published a name.
    pub fn name_or_id(&self) -> String {
        if self.is_started() { self.attributes.name.clone() } else { notation::hex(self.id) }
    }

    pub fn to_proto(&self) -> pb::Member {
        pb::Member {
            id: self.id.0,
            name: self.attributes.name.clone(),
            peer_ur_ls: self.peer_urls.clone(),
            client_ur_ls: self.attributes.client_urls.clone(),
            is_learner: self.is_learner,
        }
    }
}

/// The state of a cluster downgrade, as set by `etcdctl downgrade enable` and `cancel`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Downgrade {
    pub enabled: bool,
    /// The target version as `X.Y.0`. Empty if no downgrade is enabled.
    pub target: String,
}

/// The members and the cluster-wide version settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    members: BTreeMap<MemberId, Member>,
    removed: BTreeSet<MemberId>,
    version: Option<Version>,
    downgrade: Downgrade,
    learners_max: usize,
}

impl Membership {
    /// The membership of an initial cluster.
    pub fn initial(members: impl IntoIterator<Item = Member>) -> Membership {
        let members = members.into_iter().map(|member| (member.id, member)).collect();
        Membership { members, ..Membership::default() }
    }

    /// An empty membership.
    pub(crate) fn new(learners_max: usize) -> Membership {
        Membership { learners_max, ..Membership::default() }
    }

    /// Reads the membership from a database's rows.
    pub fn restore(read_tx: &ReadTx, learners_max: usize) -> Result<Membership, Error> {
        let mut membership = Membership::new(learners_max);
        for (key, value) in rows::all(read_tx, Bucket::Members)? {
            let id = row::parse_id(Bucket::Members, &key)?;
            let member = Member::from_json(&value).map_err(|e| Error::row(Bucket::Members, e))?;
            membership.members.insert(id, Member { id, ..member });
        }
        for (key, _) in rows::all(read_tx, Bucket::MembersRemoved)? {
            membership.removed.insert(row::parse_id(Bucket::MembersRemoved, &key)?);
        }

        if let Some(value) = read_tx.get(Bucket::Cluster.name(), VERSION_KEY)? {
            let text = rows::text(Bucket::Cluster, &value)?;
            membership.version = Some(Version::parse(text).map_err(|e| Error::row(Bucket::Cluster, e))?);
        }
        if let Some(value) = read_tx.get(Bucket::Cluster.name(), DOWNGRADE_KEY)? {
            membership.downgrade =
                Downgrade::from_json(&value).map_err(|e| Error::row(Bucket::Cluster, e))?;
        }
        Ok(membership)
    }

    /// Overwrites the database's member rows with this membership, which comes from another source such as a v2 store.
    pub fn overwrite_rows(&self, read_tx: &ReadTx, buffer: &mut Buffer) -> Result<(), Error> {
        for (bucket, known) in [
            (Bucket::Members, self.members.keys().copied().collect::<BTreeSet<MemberId>>()),
            (Bucket::MembersRemoved, self.removed.clone()),
        ] {
            for (key, _) in rows::all(read_tx, bucket)? {
                if !known.contains(&row::parse_id(bucket, &key)?) {
                    buffer.delete(bucket, key);
                }
            }
        }

        for member in self.members.values() {
            save(buffer, member);
        }
        for id in &self.removed {
            save_removed(buffer, *id);
        }
        if let Some(version) = self.version {
            buffer.put(Bucket::Cluster, Bytes::from_static(VERSION_KEY), version.to_string().into());
        }
        Ok(())
    }

    /// Returns this membership, which was read from a v2 store, with the downgrade state of `stored`. A v2 store does not
    /// record that state.
    pub(crate) fn with_downgrade_of(self, stored: Membership) -> Membership {
        Membership { downgrade: stored.downgrade, ..self }
    }

    pub fn get(&self, id: MemberId) -> Option<&Member> {
        self.members.get(&id)
    }

    /// All members, in ascending order of ID.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub fn len(&self) -> usize {
        self.members.len()
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// True if the member with this ID was removed from the cluster. A removed ID can never rejoin.
    pub fn is_removed(&self, id: MemberId) -> bool {
        self.removed.contains(&id)
    }

    /// The removed IDs, ascending.
    pub fn removed(&self) -> impl Iterator<Item = MemberId> {
        self.removed.iter().copied()
    }

    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.iter().filter(|member| !member.is_learner)
    }

    /// The cluster version, once decided.
    pub fn version(&self) -> Option<Version> {
        self.version
    }

    pub fn downgrade(&self) -> &Downgrade {
        &self.downgrade
    }

    pub fn to_proto(&self) -> Vec<pb::Member> {
        self.iter().map(Member::to_proto).collect()
    }

    /// Returns raft's configuration: the IDs of the voters and of the learners, each in ascending order.
    pub fn conf_state(&self) -> raftpb::ConfState {
        let (learners, voters): (Vec<&Member>, Vec<&Member>) = self.iter().partition(|m| m.is_learner);
        let ids = |members: Vec<&Member>| members.iter().map(|member| member.id).collect();
        raftpb::ConfState::simple(ids(voters), ids(learners))
    }

    pub(crate) fn conf_state_row(&self) -> Bytes {
        row::conf_state(&self.conf_state())
    }

    /// Sets a member's attributes. Ignores a removed member, and fails for an ID that was never in the cluster.
    pub(crate) fn set_attributes(
        &mut self,
        buffer: &mut Buffer,
        id: MemberId,
        mut attributes: Attributes,
    ) -> Result<(), Unreadable> {
        match self.members.get_mut(&id) {
            Some(member) => {
                // A member publishes a `stop_reservation` of 0 at every start. That must not clear `LEAVING`, which marks a
                // member that is leaving the cluster for good.
                if member.is_leaving() && attributes.stop_reservation == 0 {
                    attributes.stop_reservation = Attributes::LEAVING;
                }
                member.attributes = attributes;
                save(buffer, member);
                Ok(())
            }
            None if self.removed.contains(&id) => Ok(()),
            None => Err(Unreadable::UnknownMember(id)),
        }
    }

    pub(crate) fn set_version(&mut self, buffer: &mut Buffer, version: Version) {
        self.version = Some(version);
        buffer.put(Bucket::Cluster, Bytes::from_static(VERSION_KEY), version.to_string().into());
    }

    pub(crate) fn set_downgrade(&mut self, buffer: &mut Buffer, downgrade: Downgrade) {
        buffer.put(Bucket::Cluster, Bytes::from_static(DOWNGRADE_KEY), downgrade.to_json());
        self.downgrade = downgrade;
    }
}

fn save(buffer: &mut Buffer, member: &Member) {
    buffer.put(Bucket::Members, row::id(member.id), member.to_json());
}

fn save_removed(buffer: &mut Buffer, id: MemberId) {
    buffer.put(Bucket::MembersRemoved, row::id(id), Bytes::from_static(b"removed"));
}
