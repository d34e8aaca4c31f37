//! Publishes the member's attributes and manages the cluster and storage versions.
//!
//! The attributes (name and client URLs) are proposed in an encoding that the member with the oldest release
//! understands. The storage schema follows the cluster version. The leader decides the cluster version and ends
//! downgrades, based on the peer versions that the driver fetches.

use super::{
    Member,
    internal::{InternalProposal, PendingProposal},
};
use crate::{
    outputs::{Notice, Outputs},
    proposal::Payload,
    raft::Role,
};
use proto::{Message, membershippb};
use state::{
    Version,
    command::RequestV2,
    member::Attributes,
    version::{UNDECIDED, V3_5},
};
use std::collections::BTreeMap;
use units::{MemberId, Time};

/// Interval between version checks.
const INTERVAL_MS: u64 = 4000;

#[derive(Debug, Default)]
pub(super) struct Versions {
    next_at: Time,
    next_downgrade_at: Time,
    /// True if the next call of `decide_version` also checks whether a downgrade has finished.
    may_end_downgrade: bool,
    /// Peer versions from the last poll. A peer that did not respond has `None`.
    others: Option<BTreeMap<MemberId, Option<Version>>>,
    /// True while a poll of the peers' versions is in flight.
    asking: bool,
    published: bool,
    publishes_auto: bool,
    /// See [`Member::withhold_announcements`].
    is_withheld: bool,
    publish_again_at: Time,
}

impl Versions {
    /// Makes the leader's next periodic check of the cluster version due immediately.
    pub(super) fn check_now(&mut self) {
        self.next_at = Time::ZERO;
    }

    /// Records that the member's attributes were applied, which may happen more than once.
    pub(super) fn published(&mut self, out: &mut Outputs) {
        if !self.published {
            self.published = true;
            out.notices.push(Notice::Published);
        }
    }

    /// Makes the member propose its attributes (name and client URLs) again at once, after a failed proposal.
    pub(super) fn publish_again(&mut self) {
        self.publish_again_at = Time::ZERO;
    }
}

impl Member {
    /// Makes the member tell the cluster that it was started with `--initial-cluster-state=auto`. Call this before the main
    /// loop starts.
    pub fn publish_as_auto(&mut self) {
        self.versions.publishes_auto = true;
    }

    /// While `is_withheld`, the member neither publishes its attributes nor decides the cluster version. A member that may
    /// yet refuse to start is then not promoted, and leaves the cluster as an older release can open it.
    pub fn withhold_announcements(&mut self, is_withheld: bool) {
        self.versions.is_withheld = is_withheld;
    }

    /// True once the attributes that this process has published are applied. The state then includes all entries that
    /// were committed before the process started.
    pub fn is_published(&self) -> bool {
        self.versions.published
    }

    pub(super) fn version_duties(&mut self, out: &mut Outputs) {
        let due = self.now >= self.versions.next_at;
        if due {
            self.versions.next_at = self.now + INTERVAL_MS;
            self.follow_cluster_version(out);
        }

        let status = self.consensus.status();
        let is_leader = status.role == Role::Leader;
        // A leader has applied all entries of earlier terms once it has applied one of its own term.
        let caught_up = !is_leader || self.state.applied_term() == status.term;
        if status.leader == MemberId::NONE || !caught_up || self.versions.is_withheld {
            return;
        }

        // Decide the cluster version before publishing this member's attributes, so that a new cluster's version is
        // proposed just before the first attributes.
        if is_leader && (self.downgrade_due() || due) {
            if self.is_alone() {
                self.decide_version();
            } else {
                self.ask_versions(out);
            }
        }

        // After a bootstrap or a restore, a member publishes its client URLs only once it has logged an entry of a leader.
        // Until then, a peer that already lists those URLs knows the member from an earlier run.
        let is_publish_due = !self.versions.published && self.now >= self.versions.publish_again_at;
        if is_publish_due && self.has_logged_leader_entry() {
            match self.speaks_v2() {
                Some(v2) => self.publish(v2),
                None => self.ask_versions(out),
            }
        }
    }

    /// True if a downgrade is in progress and it is time to check whether it has finished. Restarts the expired timer
    /// even if there is no downgrade.
    fn downgrade_due(&mut self) -> bool {
        let Some(interval_ms) = self.settings.downgrade_check_ms else { return false };
        if self.now < self.versions.next_downgrade_at {
            return false;
        }

        self.versions.next_downgrade_at = self.now + interval_ms;
        self.versions.may_end_downgrade = self.state.members().downgrade().enabled;
        self.versions.may_end_downgrade
    }

    /// Handles the result of polling the peers' versions.
    pub fn versions_known(&mut self, others: BTreeMap<MemberId, Option<Version>>) {
        self.versions.asking = false;
        self.versions.others = Some(others);
        if self.is_settled_leader() {
            self.decide_version();
        }
    }

    fn is_alone(&self) -> bool {
        self.state.members().iter().all(|member| member.id == self.settings.member_id)
            && !self.state.members().is_empty()
    }

    fn ask_versions(&mut self, out: &mut Outputs) {
        if !self.versions.asking {
            self.versions.asking = true;
            out.ask_versions = true;
        }
    }

    /// Whether member attributes and the cluster version must be proposed as v2 requests, because a member below 3.5
    /// may read them; `None` while that is not known.
    pub(super) fn speaks_v2(&self) -> Option<bool> {
        match self.state.members().version() {
            Some(cluster) if cluster >= V3_5 => Some(false),
            Some(cluster) if cluster > UNDECIDED => Some(true),
            // Until the cluster version is decided, the oldest release among the members that responded counts.
            _ => {
                let nobody = BTreeMap::new();
                let others = if self.is_alone() { &nobody } else { self.versions.others.as_ref()? };
                let known = others.values().flatten().copied();
                Some(known.fold(self.settings.release, Version::min) < V3_5)
            }
        }
    }

    fn publish(&mut self, v2: bool) {
        let member_id = self.settings.member_id;
        let name = self.settings.name.clone();
        let client_urls = self.settings.client_urls.clone();
        let attributes =
            Attributes { name, client_urls, is_auto: self.versions.publishes_auto, stop_reservation: 0 };

        let is_queued = if v2 {
            self.propose_v2(InternalProposal::Publish, |id| RequestV2::attributes(id, member_id, &attributes))
        } else {
            let request = attributes.into_request(member_id);
            self.propose_internal(InternalProposal::Publish, Payload::MemberAttributes(&request))
        };

        // The proposal is refused while the member replays a long log. Clients are not served until the attributes are
        // published, so delay the retry only if the proposal was queued.
        if is_queued {
            self.versions.publish_again_at = self.now + self.settings.request_timeout_ms;
        }
    }

    /// Migrates the storage schema to the cluster version, if the two differ.
    pub(super) fn follow_cluster_version(&mut self, out: &mut Outputs) {
        if self.snapshots.installing() {
            return;
        }

        if let Some(target) = self.state.storage_target()
            && self.state.migrate_storage(target, None).is_ok()
        {
            out.notices.push(Notice::StorageVersion(target.to_string()));
        }
    }

    /// Proposes a new cluster version or the end of a downgrade, based on the versions of all members.
    fn decide_version(&mut self) {
        // Decide nothing while a version proposal is in flight. A second decision would start from the old version and
        // could undo the first. The proposal's result triggers a new poll anyway.
        let mut in_flight = self.proposer.internal.values();
        if in_flight.any(|pending| matches!(pending.kind, InternalProposal::ClusterVersion)) {
            return;
        }

        let version_of = |id: MemberId| {
            if id == self.settings.member_id {
                Some(self.settings.release)
            } else {
                *self.versions.others.as_ref()?.get(&id)?
            }
        };
        let servers: Vec<_> = self.state.members().iter().map(|member| version_of(member.id)).collect();

        if let Ok(Some(version)) = self.state.members().decide_version(&servers) {
            let ver = version.to_string();
            if self.speaks_v2() == Some(true) {
                self.propose_v2(InternalProposal::ClusterVersion, |id| RequestV2::cluster_version(id, &ver));
            } else {
                let request = membershippb::ClusterVersionSetRequest { ver };
                self.propose_internal(InternalProposal::ClusterVersion, Payload::ClusterVersion(&request));
            }
        } else if std::mem::take(&mut self.versions.may_end_downgrade)
            && self.state.members().downgrade_finished(&servers)
        {
            let request = membershippb::DowngradeInfoSetRequest { enabled: false, ver: String::new() };
            self.propose_internal(InternalProposal::DowngradeEnd, Payload::Downgrade(&request));
        }
    }

    /// Proposes a request in etcd's v2 encoding, and tracks its result. Returns false if the proposal is refused.
    fn propose_v2(&mut self, kind: InternalProposal, request: impl FnOnce(u64) -> RequestV2) -> bool {
        let id = self.proposer.ids.draw();
        let enqueue = kind.enqueue();
        let is_queued = enqueue(&mut self.consensus, id, request(id).encode_to_vec().into());
        if is_queued {
            self.proposer.internal.insert(id, PendingProposal { kind, proposed_at: self.now });
        }
        is_queued
    }
}
