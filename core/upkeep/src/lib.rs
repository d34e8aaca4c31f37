//! Policies that watch a running member and act on what they see. Each policy is a type in a module of its own, and
//! [`Upkeep`] passes the server's inputs to them.
//!
//! A policy that finds damage returns a [`Fault`] whose cause says so. The driver then starts the repair.
//! The module `identity` lists all other cases in which a member stops or gives up its data because of who it is.

mod context;
mod go_checks;
mod handover;
mod hash_checks;
mod identity;
mod late_leader;
mod members;
pub mod repair;
mod restored;
mod scrub;
mod space;
mod status;

pub use context::{Context, Outputs, Response};
pub use handover::{Handover, Reason};
pub use hash_checks::corruption::Intervals;
pub use scrub::ScrubConfig;
pub use space::{DiskSpace, Disks, Obstacle, SpaceConfig, SpaceMonitor, SpaceNotice, Usage, Volume};
pub use status::Process;

use call::{HttpRequest, HttpResponse, http, peer};
use go_checks::GoChecks;
use hash_checks::{corruption::CorruptionCheck, self_check::SelfCheck};
use identity::{Identity, Verdict};
use late_leader::LateLeader;
use member::{Fault, InternalRequester, Member};
use messages::{apply_checks::Choice, process::Status};
use mvcc::HashKv;
use proto::raftpb::Message;
use repair::{Progress, Repair, Step, Support};
use restored::RestoreCheck;
use scrub::Scrub;
use units::{Index, MemberId, Time};

/// The settings of all policies.
#[derive(Clone, Debug, Default)]
pub struct Config {
    pub process: Process,
    /// Time between two comparisons of the members' hashes. `None` disables them.
    pub hash_check_ms: Option<u64>,
    pub corruption_checks: Intervals,
    /// The result of [`repair::open`].
    pub findings: repair::Findings,
    /// `None` disables the background pass over the database.
    pub scrub: Option<ScrubConfig>,
    pub space: SpaceConfig,
    /// `--quorate-avoid-leading`.
    pub avoids_leading: bool,
    /// `--quorate-handover=false`: a poor disk or network does not make a leader hand over.
    pub keeps_leading: bool,
}

/// Work and news for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A comparison of hashes has ended. `compared` peers had a comparable hash, and `differing` peers are known to
    /// have other keys than this member. `is_undecided` is true if no majority agrees.
    HashesCompared {
        compared: usize,
        differing: usize,
        is_undecided: bool,
    },
    /// Record this with [`repair::Files::note_outvoted`].
    Outvoted(bool),
    /// Record this with [`repair::Files::note_checks`].
    ChecksChosen(Choice),
    /// The transport must exchange messages with these members, although the local state may not list them.
    Introduce(Vec<peer::Member>),
    /// Record this with [`repair::Files::advance`] before the turn goes on.
    Repair(Progress),
    /// Run [`DiskSpace::measure`], and pass the result to [`Upkeep::on_disk_space`].
    MeasureDisks,
    Space(SpaceNotice),
}

/// Many fields: one for each policy.
#[derive(Debug)]
pub struct Upkeep {
    process: Process,
    identity: Identity,
    go_checks: GoChecks,
    corruption: CorruptionCheck,
    hashes: Option<SelfCheck>,
    /// The index of the last snapshot that the member has refused because it was outvoted.
    refused_snapshot: Index,
    /// Set until restored data is known to be the cluster's.
    restored: Option<RestoreCheck>,
    /// Set while this member is being repaired. The other policies rest meanwhile.
    repair: Option<Repair>,
    support: Support,
    needs_restart: bool,
    read_again_unix_ms: Option<u64>,
    scrub: Scrub,
    handover: Handover,
    late_leader: LateLeader,
    space: SpaceMonitor,
    out: Outputs,
}

impl Upkeep {
    /// Call this before the member's first turn.
    pub fn new(config: Config, member: &mut Member, now: Time) -> Upkeep {
        let mut out = Outputs::default();
        let repair::Findings { repair, is_outvoted, read_again_unix_ms, apply_checks, seeds } =
            config.findings;
        let repair = repair.map(|plan| Repair::begin(plan, member, now, &mut out));

        Upkeep {
            identity: Identity::new(&config.process, member, now),
            process: config.process,
            go_checks: GoChecks::new(apply_checks, seeds, member),
            corruption: CorruptionCheck::new(config.corruption_checks, member, now),
            hashes: config.hash_check_ms.map(|interval_ms| SelfCheck::new(interval_ms, is_outvoted)),
            refused_snapshot: Index::ZERO,
            restored: if repair.is_none() { RestoreCheck::start(member, now) } else { None },
            repair,
            support: Support::default(),
            needs_restart: false,
            read_again_unix_ms,
            late_leader: LateLeader::new(config.keeps_leading),
            scrub: Scrub::new(config.scrub),
            handover: Handover::new(config.avoids_leading, config.keeps_leading, member),
            space: SpaceMonitor::new(config.space),
            out,
        }
    }

    /// Call this in every turn, after entries were applied and before the API takes the member's outputs.
    #[inline]
    pub fn after_apply(&mut self, cx: &mut Context<'_>) -> Result<(), Fault> {
        self.corruption.take_read(cx, &mut self.out);
        if let Some(restored) = &mut self.restored
            && restored.advance(cx, &mut self.out)?
        {
            self.restored = None;
        }
        Ok(())
    }

    /// Call this once per heartbeat interval.
    pub fn tick(&mut self, cx: &mut Context<'_>) -> Result<(), Fault> {
        if self.repair.is_none() && !self.is_suspended(cx.member) {
            self.corruption.tick(cx, &mut self.out);
        }

        if let Some(urls) = self.repair.as_ref().and_then(|repair| repair.registered_urls(cx.member)) {
            self.identity.clones.set_reported_urls(urls);
        }
        self.identity.check_member(&self.process, cx, &mut self.out)?;

        self.support.tick(cx);
        self.go_checks.tick(&self.process, cx, &mut self.out);
        self.space.tick(self.may_serve(), cx, &mut self.out);

        if let Some(repair) = &mut self.repair {
            // A clone is always behind its original, and must not take that for damage.
            let is_paused =
                self.needs_restart || self.identity.verdict(&self.process, cx.member) != Verdict::Genuine;
            let progress = if is_paused { None } else { repair.tick(cx, &mut self.out)? };
            self.needs_restart |=
                matches!(progress, Some(Progress::Admitted(..) | Progress::ReadAgain { .. }));

            if matches!(progress, Some(Progress::Repaired(_))) {
                self.repair = None;
                if let Some(hashes) = &mut self.hashes {
                    hashes.compare_by(cx.now + cx.member.settings().election_ms);
                }
            }
            self.out.events.extend(progress.map(Event::Repair));
            return Ok(());
        }

        if self.restored.is_none()
            && let Some(hashes) = &mut self.hashes
        {
            hashes.tick(&self.process, cx, &mut self.out);
        }
        self.identity.unknown_callers.tick(&self.process, cx, &mut self.out);
        self.late_leader.tick(cx, &mut self.out);
        self.scrub.tick(cx);
        self.handover.tick(cx.member, self.space.disks().is_about_to_fill(), self.is_outvoted());
        Ok(())
    }

    /// False while the member's data may be wrong. The member then accepts no clients.
    pub fn may_serve(&self) -> bool {
        self.restored.is_none() && self.repair.is_none() && self.identity.unknown_callers.may_serve()
    }

    /// The repair of this member, while it lasts.
    #[inline]
    pub fn repair(&self) -> Option<&Repair> {
        self.repair.as_ref()
    }

    /// The members that are being repaired, this one included.
    pub fn repair_steps(&self, member: &Member) -> impl Iterator<Item = (MemberId, Step)> {
        let own = self.repair.as_ref().map(|repair| (member.settings().member_id, repair.step()));
        own.into_iter().chain(self.support.steps())
    }

    /// True once the repair can go on only with another start of the member.
    #[inline]
    pub fn needs_restart(&self) -> bool {
        self.needs_restart
    }

    /// Returns false if raft must not get this message.
    #[inline]
    pub fn passes(&mut self, message: &Message, member: &Member, now: Time) -> bool {
        self.repair.as_mut().is_none_or(|repair| repair.passes(message, member, now))
            && self.restored.as_ref().is_none_or(|restored| restored.accepts_from(message.sender(), member))
    }

    /// Call this after raft has got messages. Fails if one of them has shown that the log lacks entries, or
    /// belongs to another history.
    #[inline]
    pub fn check_log(&mut self, member: &mut Member) -> Result<(), Fault> {
        if let Some(conflict) = member.consensus().node().lasting_conflict() {
            return Err(Fault::OtherHistory(conflict));
        }

        if !member.consensus().node().has_lost_entries()
            || self.identity.verdict(&self.process, member) != Verdict::Genuine
        {
            return Ok(());
        }
        // The entries that list this member's URLs for the clone check may be unapplied yet.
        if self.repair.is_none() && member.applied_index() < member.consensus().node().status().commit {
            return Ok(());
        }

        match (member.node_mut().take_lost_entries(), &mut self.repair) {
            (Some(lost), Some(repair)) => repair.on_lost_entries(lost, member),
            // A run before the restore has acknowledged those entries. A repair would give up the operator's choice.
            (Some(lost), None) if member.is_as_restored() => {
                Err(Fault::RestoredBesideOthers { peers: members::names([lost.leader], member) })
            }
            (Some(lost), None) => Err(repair::lost_entries(lost)),
            (None, _) => Ok(()),
        }
    }

    /// True while another process may be this member. Raft and the autopilot must stand still then.
    #[inline]
    pub fn is_suspended(&self, member: &Member) -> bool {
        self.identity.verdict(&self.process, member).suspends_raft()
    }

    /// True once another process is known to be this member.
    pub fn is_clone(&self) -> bool {
        self.identity.clones.is_clone()
    }

    /// True once this member is known to have founded a cluster beside the one that counts on it.
    #[inline]
    pub fn is_stray(&self) -> bool {
        self.identity.unknown_callers.is_stray()
    }

    /// Takes note of a caller that has this cluster's ID, and is no member.
    pub fn on_unknown_caller(&mut self, id: MemberId, urls: Vec<String>, now: Time) {
        self.identity.unknown_callers.on_call(id, urls, now);
    }

    /// The number of such callers that keep calling.
    pub fn unknown_callers(&self) -> usize {
        self.identity.unknown_callers.reported()
    }

    /// True while a majority is known to have other data than this member.
    pub fn is_outvoted(&self) -> bool {
        self.hashes.as_ref().is_some_and(SelfCheck::is_outvoted)
    }

    pub fn on_snapshot_refused(&mut self, index: Index) {
        self.refused_snapshot = index;
    }

    /// True while an outvoted member is behind a snapshot that it has refused. Another leader may still have the entries.
    pub fn lacks_refused_snapshot(&self, member: &Member) -> bool {
        self.is_outvoted() && member.applied_index() < self.refused_snapshot
    }

    /// See [`repair::Findings::read_again_unix_ms`].
    pub fn read_again_unix_ms(&self) -> Option<u64> {
        self.read_again_unix_ms
    }

    pub fn process(&self) -> &Process {
        &self.process
    }

    /// Takes note of any request on the peer port.
    pub fn observe_request(&mut self, request: &HttpRequest) {
        self.identity.clones.observe(request);
    }

    /// Answers a request for [`messages::process::PATH`].
    pub fn describe_process(&self, cx: &Context<'_>) -> HttpResponse {
        let disarms = self.space.disarms();
        let is_repairing = self.repair.is_some();
        http::json(&Status { disarms, is_repairing, ..status::describe(&self.process, cx) })
    }

    /// Takes a request for [`messages::process::SIGHTING_PATH`]. Its response appears in [`Upkeep::outputs`].
    pub fn on_indirect_check(&mut self, id: peer::RequestId, request: &HttpRequest, cx: &Context<'_>) {
        self.identity.relay.on_request(id, request, cx, &mut self.out);
    }

    /// Answers a request for [`repair::PATH`].
    pub fn answer_repair_query(&mut self, request: &HttpRequest, cx: &mut Context<'_>) -> HttpResponse {
        let can_offer = self.may_serve() && cx.member.is_published() && !self.is_outvoted();
        let description = status::describe(&self.process, cx);
        self.support.answer(request, self.repair.as_ref().map(Repair::step), can_offer, description, cx)
    }

    /// Passes a peer's response to all policies. Each ignores the responses to the requests of the others.
    pub fn on_response(&mut self, token: u64, response: &Response, cx: &mut Context<'_>) {
        self.identity.on_response(token, response, &self.process, cx, &mut self.out);
        self.late_leader.on_response(token, response, cx);
        self.go_checks.on_response(token, response, cx, &mut self.out);
        self.corruption.on_response(token, response, cx, &mut self.out);
        self.space.on_response(token, response, &mut self.out);

        if let Some(repair) = &mut self.repair {
            repair.on_response(token, response, cx, &mut self.out);
        }
        if let Some(hashes) = &mut self.hashes {
            hashes.on_response(token, response);
        }
        if let Some(restored) = &mut self.restored {
            restored.on_response(token, response, cx);
        }
    }

    /// Takes the result of a reader job whose tag is the token of a [`InternalRequester`].
    pub fn on_own_hash(&mut self, tag: u64, hash: HashKv, cx: &mut Context<'_>) {
        match (InternalRequester::from_token(tag), &mut self.hashes, &mut self.restored) {
            (Some(InternalRequester::CorruptionCheck), _, _) => {
                self.corruption.on_own_hash(hash, cx, &mut self.out)
            }
            (Some(InternalRequester::SelfCheck), Some(hashes), _) => hashes.on_own_hash(hash, cx),
            (Some(InternalRequester::RestoreCheck), _, Some(restored)) => restored.on_own_hash(hash),
            // The check has ended while its job ran.
            _ => {}
        }
    }

    /// Takes a slice that a reader has verified for the background pass.
    pub fn on_slice(&mut self, slice: backend::Slice, now: Time) {
        self.scrub.on_slice(slice, now);
    }

    pub fn handover(&self) -> &Handover {
        &self.handover
    }

    /// The transfers of the leadership that this process has begun by itself.
    pub fn handovers(&self) -> u64 {
        self.handover.attempts() + self.late_leader.attempts()
    }

    /// Takes a census that a reader has advanced.
    pub fn on_census(&mut self, census: Box<mvcc::Census>) {
        self.space.on_census(census);
    }

    pub fn on_disk_space(&mut self, measured: DiskSpace) {
        self.space.on_disk_space(measured, &mut self.out);
    }

    pub fn space(&self) -> &SpaceMonitor {
        &self.space
    }

    /// The time since all pages of the database were last verified.
    pub fn scrub_age_ms(&self) -> u64 {
        self.scrub.age_ms()
    }

    /// The requests and events that the server has yet to hand over.
    #[inline]
    pub fn outputs(&mut self) -> &mut Outputs {
        &mut self.out
    }
}
