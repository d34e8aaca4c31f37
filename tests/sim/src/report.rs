//! The result of a run, or the totals of many.

use crate::{
    exemption::Exemption, hardship::Hardship, lie::Lie, liveness::Ailment, mistake::Mistake,
    simulation::fault::Fault,
};
use auto::StepKind;
use std::collections::BTreeMap;

/// An occurrence that a run counts, to show how much it has exercised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Count {
    /// A step in the trace.
    Event,
    Operation,
    Answer,
    /// A client library has sent a request again.
    Retry,
    Election,
    Snapshot,
    /// A member has applied a membership change.
    MemberChange,
    LeaseEnd,
    /// A client has acquired a lock after waiting.
    LockPassedOn,
    /// The script of a `WorldScenario` has brought its case about.
    Scenario,
    HashRequest,
    ChunkedResponse,
    /// A stream has ended because its member had no leader.
    StreamCut,
    Removal,
    Shutdown,
    /// A process that stops later in the run has made a proposal again after a change of leader.
    RepeatedProposal,
    /// Power has failed in the middle of a disk operation.
    InterruptedWrite,
    /// A process has started with a damaged database.
    DatabaseRepair,
    /// A process has started with a new log after a damaged one.
    LogRepair,
    /// A process has gone on with its own files after a failed read.
    PassedReadError,
    /// A member has got wrong keys that no file shows.
    WrongData,
    /// The operator has found a member that a majority contradicts.
    Outvoted,
    /// A member has exited because the leader has another past.
    OtherHistory,
    /// A restored member has exited because other data runs under its cluster's ID.
    RestoreRefused,
    /// An empty member has not bootstrapped, because a peer had refused an earlier start.
    RememberedRefusal,
    /// A host has booted without its volume.
    UnmountedVolume,
    /// An emptied founder has exited, because a former peer knows it.
    Stray,
    /// A member has installed a snapshot, and has kept the last copy of a write in its old database.
    KeptDatabase,
    /// The operator has refilled the odd members.
    KeptMajority,
    /// The operator has restored all members from one.
    KeptMinority,
    Mistake(Mistake),
    Hardship(Hardship),
    ReturnWithoutSnapshot,
    /// A look at the members has found a follower's file at its quota.
    FollowerOverQuota,
    /// The absences of a run under a tight quota have ended early, because a leader's file was nearly full.
    FullLeader,
    /// The quota has refused a writer that never deletes.
    StoppedWriter,
    /// A follower with a smaller quota than its leader's has raised the alarm.
    StoppedByFollower,
    /// A member's counts for the limits of prefixes were compared with its rows.
    Recount,
    RefusedByLimit,
    AllDisksSlow,
    Login,
    /// The quota has refused the put of a probe.
    RefusedPut,
    /// The put of a probe has succeeded after a refused one.
    Resumption,
    /// The first founder has started a cluster, which may never elect a leader.
    Founding,
    AbandonedFounding,
    Write,
    SetAside,
    StopAllowed,
    StopRefused,
    Recovery,
    /// An operator has run `quorate cluster keep`.
    Kept,
    Step(StepKind),
    Fault(Fault),
    Lie(Lie),
    Ailment(Ailment),
    Exempt(Exemption),
}

/// A measurement whose maximum shows how close the runs come to a bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    /// The wait of a healthy member's probe, in percent of its bound.
    WaitPercent,
    /// A leader's keys and values, less the writes in flight, in percent of its quota.
    HeldPercent,
    /// The bytes that puts have stored under a prefix, in percent of its limit.
    LimitPercent,
    /// Milliseconds from the end of all faults until a write succeeded.
    WritableAfterMs,
    /// Milliseconds from the end of all faults until the cluster had its full size.
    WholeAfterMs,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub violation: Option<String>,
    /// The hash of all steps, which is equal for two runs of one seed.
    pub trace: u64,
    pub counts: BTreeMap<Count, u64>,
    pub maxima: BTreeMap<Measure, u64>,
}

impl Report {
    pub fn counted(&self, count: Count) -> u64 {
        self.counts.get(&count).copied().unwrap_or(0)
    }

    pub(crate) fn add(&mut self, count: Count, times: u64) {
        if times > 0 {
            *self.counts.entry(count).or_default() += times;
        }
    }

    pub(crate) fn measure(&mut self, measure: Measure, value: u64) {
        let maximum = self.maxima.entry(measure).or_default();
        *maximum = value.max(*maximum);
    }

    /// Adds the counts and measurements of another run.
    pub fn merge(&mut self, other: &Report) {
        other.counts.iter().for_each(|(count, times)| self.add(*count, *times));
        other.maxima.iter().for_each(|(measure, value)| self.measure(*measure, *value));
    }
}
