//! The facts that `world` keeps about a machine and its member.

use crate::{
    boot::Boot, exemption::Exemption, machine::Machine, process::Process, promise::Promise, schedule::Micros,
};
use disk::sim::SimDisk;
use messages::log::EntryId;
use std::collections::BTreeMap;
use units::{MemberId, Term};

/// A promise that a member has forgotten, and not yet made up for.
#[derive(Clone, Copy, Debug)]
pub struct Debt {
    pub promise: Promise,
    /// Set if the member cannot know of it.
    pub exemption: Option<Exemption>,
}

#[derive(Debug)]
pub struct Host {
    pub peer_url: String,
    pub boot: Boot,
    pub member_id: MemberId,
    /// The last revision of the member's store that has been recorded for the history checkers.
    pub noted: i64,
    /// True once the member has exited after its removal from the cluster. The machine never starts again.
    pub removed: bool,
    /// When the running process applied its own removal from the cluster.
    pub removed_since: Option<Micros>,
    /// The time since which the running process has had no leader.
    pub leaderless_since: Option<Micros>,
    pub has_served: bool,
    /// A copy of the disk from an earlier time, at which the member had served.
    pub earlier_disk: Option<SimDisk>,
    /// The incarnation in which the disk was last damaged, until a later process serves.
    pub damaged_in: Option<u64>,
    pub was_damaged: bool,
    /// The promise of the last process that has stopped.
    pub last_promise: Promise,
    /// The reason why the next start may miss the latest damage, and the promise until which that holds.
    pub excuse: Option<(Exemption, Option<Promise>)>,
    pub debt: Option<Debt>,
    /// The last entry of each candidate that has asked for a vote, by its ID and the term of the election.
    pub candidates: BTreeMap<(MemberId, Term), EntryId>,
    pub wrongness: super::wrong::Wrongness,
    /// True if the machine has a copy of another running machine's disk.
    pub is_clone: bool,
    /// The snapshots that have arrived whole, except during an installation. The real transport would not read those.
    pub snapshots: u64,
    /// True if the responses to appends lose the fields that Go etcd does not set.
    pub answers_like_go: bool,
    /// True if such a response has reached the leader's in-memory log since the last snapshot.
    pub has_caught_up: bool,
    /// Those of the snapshots that came after it had caught up.
    pub relapses: u64,
    /// True if the file has been nearly full since the member followed.
    pub has_inherited_size: bool,
    /// True once the member has led with a nearly full database, and may rightly have refused writes.
    pub has_led_full: bool,
}

impl Host {
    pub fn new(peer_url: String, boot: Boot) -> Host {
        Host {
            peer_url,
            boot,
            member_id: MemberId::NONE,
            noted: 0,
            removed: false,
            removed_since: None,
            leaderless_since: None,
            has_served: false,
            earlier_disk: None,
            damaged_in: None,
            was_damaged: false,
            last_promise: Promise::default(),
            excuse: None,
            debt: None,
            candidates: BTreeMap::new(),
            wrongness: Default::default(),
            is_clone: false,
            snapshots: 0,
            answers_like_go: false,
            has_caught_up: false,
            relapses: 0,
            has_inherited_size: false,
            has_led_full: false,
        }
    }

    pub fn promise(&self, machine: &Machine) -> Promise {
        machine.process.as_ref().map_or(self.last_promise, Process::promise)
    }

    /// True while the machine's copy of the data may be damaged.
    pub fn is_suspect(&self) -> bool {
        !self.removed && (self.damaged_in.is_some() || self.wrongness.is_wrong)
    }

    /// Clears the suspicion once a process that started after the damage serves.
    pub fn note_serving(&mut self, machine: &Machine) {
        if machine.process.as_ref().is_some_and(Process::is_serving) {
            self.has_served = true;
            self.damaged_in.take_if(|incarnation| *incarnation < machine.incarnation);
        }
    }
}
