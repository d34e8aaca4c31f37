//! Repairs a member whose WAL or database is corrupt (*damaged*), with data from the other members. The member keeps its ID.
//!
//! When the server finds corruption, it exits. The code that runs the server records the corruption with
//! [`data_dir::DataDir::record`] and starts the server again. The crate `start` then decides on one of three tasks:
//!
//! | task | the member runs on | raft | ends when |
//! |---|---|---|---|
//! | database | its log, and an empty scratch database | as usual | another member's database is installed |
//! | admission | empty scratch files; its own are untouched | gets no input | the others have shown that they work without it |
//! | refill | a new log and database | votes only for a log that has its lost entries | an entry that it proposed is applied |
//!
//! After the admission, the member restarts, moves the corrupt files aside, and begins the refill, which is a resync
//! from the leader. It accepts no clients during any task. The module `sources` decides whose data it may copy, and
//! `support` is the healthy members' side of the protocol.
//!
//! If the only evidence is a failed read, the member first waits a moment, restarts, and reads its files again. It also
//! does so whenever its task is blocked, since the other members' storage may have failed at the same time.
//!
//! A corrupt WAL is discarded whole, together with the database. Keeping its intact prefix would save a transfer, but
//! would need another kind of repair.

mod admission;
mod contacts;
mod database;
mod protocol;
mod refill;
mod sources;
mod support;

pub use contacts::of_member;
pub use protocol::PATH;
pub use protocol::Step;
pub(crate) use support::Support;

use crate::{Context, Outputs, Response};
use call::peer;
use contacts::Contacts;
use data_dir::{Admission, Damage, Part, Progress};
use member::{Fault, Member, raft::LostEntries};
use proto::raftpb::{Message, MessageType};
use sources::Sources;
use units::{Term, Time};

/// While a repair of corrupt files cannot proceed, the same reason is logged again at this interval.
const REMINDER_MS: u64 = 60_000;
/// Election timeouts from the start of a repair of corrupt files until it first logs what it is waiting for. A normal
/// repair makes progress within that time.
const REPORT_DELAY_TIMEOUTS: u64 = 5;
/// When reading the WAL or the database first fails at startup, the member waits for this many election timeouts and then
/// restarts. It begins a repair only if the read fails again.
const FIRST_READ_TIMEOUTS: u64 = 2;
/// A repair may have been started by a mere read error, with no proof of corruption. If such a repair makes no progress
/// for this many election timeouts, the member restarts and tries to read its files again.
const NEXT_READ_TIMEOUTS: u64 = 10;

/// The repair that the start has chosen for a corrupt data directory.
#[derive(Clone, Debug)]
pub struct Plan {
    damage: Damage,
    task: Task,
    /// The other members, as far as they are known. A member of which only the peer URLs are known has the ID 0.
    contacts: Vec<peer::Member>,
    /// True if reading the WAL or the database has failed, and the member does not repair it yet, but only waits to
    /// restart and read it again.
    waits: bool,
}

impl Plan {
    pub fn fetch_database(damage: Damage, contacts: Vec<peer::Member>, waits: bool) -> Plan {
        Plan { damage, task: Task::Database(Default::default()), contacts, waits }
    }

    pub fn await_admission(damage: Damage, contacts: Vec<peer::Member>, waits: bool) -> Plan {
        Plan { damage, task: Task::Admission(Default::default()), contacts, waits }
    }

    pub fn refill(damage: Damage, admission: &Admission) -> Plan {
        let task = Task::Refill(refill::Refill::new(admission));
        Plan { damage, task, contacts: admission.members.clone(), waits: false }
    }

    pub fn damage(&self) -> &Damage {
        &self.damage
    }
}

#[derive(Clone, Debug)]
enum Task {
    Database(database::Fetch),
    Admission(admission::Wait),
    Refill(refill::Refill),
}

/// The outcome of one tick of a repair task.
enum Outcome {
    /// The repair task is not finished. If it cannot proceed, the text says why, and what an operator can do.
    Pending(Option<String>),
    /// Only the database is corrupt, but the other members are Go etcd, which sends a snapshot only to a member that
    /// lacks log entries. So this member must discard its WAL too.
    NeedsRefill,
    Admitted(Admission),
    Repaired,
}

#[derive(Debug)]
pub struct Repair {
    damage: Damage,
    task: Task,
    contacts: Contacts,
    sources: Sources,
    started_at: Time,
    /// True if reading the WAL or the database has failed, and the member does not repair it yet, but only waits to
    /// restart and read it again. Copied from [`Plan::waits`].
    waits: bool,
    /// The time of the last tick at which the repair was not blocked.
    unhindered_at: Time,
    last_step: Option<Step>,
    reported: Option<LoggedReason>,
}

/// The last logged reason why the repair is blocked.
#[derive(Debug)]
struct LoggedReason {
    text: String,
    at: Time,
}

/// Converts raft's evidence that the log lacks acknowledged entries into a fault that reports a corrupt WAL.
pub(crate) fn lost_entries(LostEntries { leader, commit, last_index, .. }: LostEntries) -> Fault {
    let evidence = format!(
        "the WAL ends at entry {last_index}, but this member has acknowledged entries up to {commit} to the leader \
         {leader:x}; the WAL was corrupted, truncated, or lost, or its volume went back to an earlier state"
    );
    Fault::Damage { part: Part::Log, evidence }
}

impl Repair {
    /// Restricts the member's part in raft as the repair task requires. Call this before the member first runs.
    pub(crate) fn begin(plan: Plan, member: &mut Member, now: Time, out: &mut Outputs) -> Repair {
        let Plan { damage, task, contacts: known, waits } = plan;
        match &task {
            Task::Database(_) => member.begin_without_database(),
            Task::Admission(_) => member.node_mut().set_abstaining(true),
            Task::Refill(refill) => refill.limit_votes(member),
        }

        let mut contacts = Contacts::default();
        contacts.learn(known, member.settings().member_id, out);

        Repair {
            damage,
            task,
            contacts,
            sources: Sources::default(),
            started_at: now,
            waits,
            unhindered_at: now,
            last_step: None,
            reported: None,
        }
    }

    pub fn damage(&self) -> &Damage {
        &self.damage
    }

    pub fn step(&self) -> Step {
        match &self.task {
            Task::Database(_) => Step::FetchesDatabase,
            Task::Admission(_) => Step::AwaitsMajority,
            Task::Refill(refill) if refill.needs_new_term(&self.contacts) => Step::AwaitsNewTerm,
            Task::Refill(_) => Step::RefillsLog,
        }
    }

    /// Returns false if this incoming raft message must be dropped at the current stage of the repair.
    pub(crate) fn passes(&mut self, message: &Message, member: &Member, now: Time) -> bool {
        match &mut self.task {
            Task::Database(_) => {
                message.r#type() != MessageType::MsgSnap || self.sources.allows(message.sender())
            }
            Task::Admission(wait) => {
                wait.observe(message, now);
                false
            }
            Task::Refill(refill) => refill.passes(message, member),
        }
    }

    pub(crate) fn on_lost_entries(&mut self, lost: LostEntries, member: &mut Member) -> Result<(), Fault> {
        let Task::Refill(refill) = &mut self.task else { return Err(lost_entries(lost)) };
        refill.on_lost_entries(lost, member);
        Ok(())
    }

    pub(crate) fn on_response(
        &mut self,
        token: u64,
        response: &Response,
        cx: &Context<'_>,
        out: &mut Outputs,
    ) {
        self.contacts.on_response(token, response, cx, out);
        self.sources.on_response(token, response);
    }

    /// True if another member has said that the cluster has removed this one.
    pub fn is_removed(&self) -> bool {
        self.contacts.answers().any(|answer| answer.is_sender_removed)
    }

    /// This member's peer URLs, as the other members list them.
    pub(crate) fn registered_urls(&self, member: &Member) -> Option<&[String]> {
        self.contacts.listed_urls(member.settings().member_id)
    }

    /// Advances the repair. Once the current task has ended, returns the progress that the caller must persist.
    pub(crate) fn tick(
        &mut self,
        cx: &mut Context<'_>,
        out: &mut Outputs,
    ) -> Result<Option<Progress>, Fault> {
        let step = self.step();
        let election_ms = cx.member.settings().election_ms;
        let took_ms = cx.now - self.started_at;
        if self.waits {
            let is_due = took_ms >= FIRST_READ_TIMEOUTS * election_ms;
            return Ok(is_due.then_some(Progress::ReadAgain { needs_refill: false }));
        }

        if self.last_step.replace(step) != Some(step) {
            log::warn!(step = step.label(), see = "docs/recovery.md#a-disk-is-damaged"; "repairing this member: {step}");
        }

        let listed = cx.member.state().members().iter().map(contacts::of_member).collect();
        self.contacts.learn_new(listed, cx.member.settings().member_id, out);
        if !matches!(self.task, Task::Refill(_)) {
            self.sources.tick(&self.contacts, cx, out);
        }

        let outcome = match &mut self.task {
            Task::Database(fetch) => fetch.tick(&mut self.contacts, &self.sources, cx),
            Task::Admission(wait) => wait.tick(&mut self.contacts, &self.sources, cx),
            Task::Refill(refill) => refill.tick(&mut self.contacts, cx),
        };

        match outcome {
            Outcome::Pending(reason) => {
                self.contacts.poll(step, cx, out);
                if reason.is_none() {
                    self.unhindered_at = cx.now;
                }

                // Log why the repair is blocked only after a delay, since most waits end by themselves. The exception is
                // a wait for a new raft term, which only an operator's `etcdctl move-leader` ends.
                let is_due = took_ms >= REPORT_DELAY_TIMEOUTS * election_ms || step == Step::AwaitsNewTerm;
                if is_due && let Some(reason) = reason {
                    self.report(reason, cx);
                }

                let is_held_up = cx.now - self.unhindered_at >= NEXT_READ_TIMEOUTS * election_ms;
                let reads_again = self.damage.is_failed_read && is_held_up;
                Ok(reads_again.then_some(Progress::ReadAgain { needs_refill: false }))
            }
            Outcome::NeedsRefill if self.damage.is_failed_read => {
                Ok(Some(Progress::ReadAgain { needs_refill: true }))
            }
            Outcome::NeedsRefill => {
                let evidence = "the database is corrupted, and the other members send a new one only to a member \
                    without a WAL";
                Err(Fault::Damage { part: Part::Log, evidence: evidence.into() })
            }
            Outcome::Admitted(admission) => {
                assert_eq!(self.damage.part, Part::Log, "only a damaged log is given up");
                assert_eq!(
                    cx.member.consensus().status().term,
                    Term::ZERO,
                    "the proof needs a member that was silent in raft"
                );

                log::warn!(term = admission.term; "the other members work without this one; moving its corrupted \
                    files aside");
                Ok(Some(Progress::Admitted(self.damage.clone(), admission)))
            }
            Outcome::Repaired => {
                assert!(
                    !cx.member.lacks_database(),
                    "the marker and the scratch database stay while they are needed"
                );
                log::warn!(part:% = self.damage.part, evidence = self.damage.evidence; "repaired this member");
                Ok(Some(Progress::Repaired(self.damage.part)))
            }
        }
    }

    fn report(&mut self, reason: String, cx: &Context<'_>) {
        let due_at = match &self.reported {
            None => Time::ZERO,
            Some(last) if last.text == reason => last.at + REMINDER_MS,
            Some(last) => last.at + REPORT_DELAY_TIMEOUTS * cx.member.settings().election_ms,
        };

        if cx.now >= due_at {
            let hint = match self.damage.is_failed_read {
                true => {
                    "its files may be intact, and it reads them again by itself, so mend its storage first. Otherwise: "
                }
                false => "",
            };
            log::error!(
                part:% = self.damage.part,
                see = "docs/recovery.md#if-the-repair-does-not-finish";
                "the repair of this member waits: {hint}{reason}"
            );
            self.reported = Some(LoggedReason { text: reason, at: cx.now });
        }
    }
}

#[cfg(test)]
mod tests;
