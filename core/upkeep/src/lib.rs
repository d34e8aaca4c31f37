//! The background checks and maintenance tasks of a running member. Each is a *policy*: a type in a module of its own,
//! to which [`Upkeep`] passes the server's inputs. The *driver* is the code that runs the server and does its I/O.
//!
//! A policy that finds corruption returns a [`Fault`] whose cause says so. The driver then starts the repair. The module
//! `identity` lists the cases in which a member exits or abandons its data because it, or its cluster, is a duplicate of another.

mod context;
mod findings;
mod go_checks;
mod handover;
mod hash_checks;
mod identity;
mod late_leader;
mod members;
mod poll;
pub mod repair;
mod restored;
mod scrub;
mod space;
pub mod stale_watches;
mod status;

pub use context::{Context, Outputs, Response};
pub use findings::Findings;
pub use handover::{Handover, Reason};
pub use hash_checks::corruption::Intervals;
pub use scrub::ScrubConfig;
pub use space::{DiskSpace, Disks, Obstacle, SpaceConfig, SpaceMonitor, SpaceNotice, Usage, Volume};
pub use status::Process;

use call::{HttpRequest, HttpResponse, http, peer};
use data_dir::Progress;
use go_checks::GoChecks;
use hash_checks::{corruption::CorruptionCheck, self_check::SelfCheck};
use identity::{Identity, PriorRunCheck, Verdict};
use late_leader::LateLeader;
use member::{Fault, InternalRequester, Member};
use messages::{apply_checks::Choice, process::Status};
use mvcc::HashKv;
use proto::raftpb::Message;
use repair::{Repair, Step, Support};
use restored::RestoreCheck;
use scrub::Scrub;
use stale_watches::StaleWatches;
use units::{MemberId, Time};

/// The settings of all background checks and maintenance tasks.
#[derive(Clone, Debug, Default)]
pub struct Config {
    pub process: Process,
    /// Time between two checks that compare the hash of this member's keys with its peers' hashes. `None` disables these checks.
    pub hash_check_ms: Option<u64>,
    pub corruption_checks: Intervals,
    pub findings: Findings,
    /// The settings of the scrub, which verifies the database's checksums in the background. `None` disables it.
    pub scrub: Option<ScrubConfig>,
    pub space: SpaceConfig,
    /// `--quorate-avoid-leading`: the member transfers leadership to another voter whenever it can.
    pub avoids_leading: bool,
    /// `--quorate-handover=false`: a leader keeps the leadership even if its disk or its network is slow.
    pub keeps_leading: bool,
}

/// An action that [`Upkeep`] asks its caller to perform, or a result that it reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// This member has finished comparing the hash of its keys with its peers' hashes. `compared` is the number of peers
    /// whose hash could be compared, and `differing` the number known to have different data. `is_undecided` is true if
    /// some peers differ and no hash has a majority.
    HashesCompared {
        compared: usize,
        differing: usize,
        is_undecided: bool,
    },
    /// This member's data has been found to differ from the majority's (`true`), or to match it again (`false`). The
    /// caller must persist this as [`data_dir::Marker::Differs`].
    Outvoted(bool),
    /// The member has chosen which Go etcd release to match in the permission checks that it makes when applying entries.
    /// The caller must persist the choice with [`data_dir::DataDir::write_apply_checks`].
    ChecksChosen(Choice),
    /// Add these members to the peer transport. A member that is repairing its data must reach them, although its own
    /// membership state may not list them.
    Introduce(Vec<peer::Member>),
    /// The repair of this member's corrupt files has finished a stage. The caller must persist that with
    /// [`data_dir::DataDir::advance`] before the server loop continues.
    Repair(Progress),
    /// The caller must measure the free disk space with [`DiskSpace::measure`], and pass the result to [`Upkeep::on_disk_space`].
    MeasureDisks,
    Space(SpaceNotice),
}

/// Runs all background checks and maintenance tasks of a member.
#[derive(Debug)]
pub struct Upkeep {
    process: Process,
    identity: Identity,
    go_checks: GoChecks,
    corruption: CorruptionCheck,
    hashes: Option<SelfCheck>,
    /// Set after a restore from a backup, until a majority of the voters is known to have the same data.
    restored: Option<RestoreCheck>,
    /// Set after a bootstrap or a restore, until the member has logged an entry of a leader.
    prior_run: Option<PriorRunCheck>,
    /// True once a peer has known a member that has just bootstrapped from an earlier run.
    has_run_before: bool,
    stale_watches: StaleWatches,
    /// Set while this member repairs its corrupt files. The hash checks, the scrub and leadership transfers pause meanwhile.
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
    /// Sets up all background checks. Call this before the member first runs raft, because some checks restrict what it
    /// may do there.
    pub fn new(config: Config, member: &mut Member, now: Time) -> Upkeep {
        let mut out = Outputs::default();
        let mut findings = config.findings;
        let repair = findings.repair.take().map(|plan| Repair::begin(plan, member, now, &mut out));
        let restored = if repair.is_none() { RestoreCheck::start(member, now) } else { None };

        Upkeep {
            identity: Identity::new(&config.process, &findings, member, now),
            process: config.process,
            go_checks: GoChecks::new(&findings, member),
            corruption: CorruptionCheck::new(config.corruption_checks, member, now),
            hashes: config.hash_check_ms.map(|interval_ms| SelfCheck::new(interval_ms, findings.is_outvoted)),
            stale_watches: StaleWatches::new(now + findings.cancels_watches_ms),
            prior_run: (findings.has_just_bootstrapped || member.is_as_restored())
                .then(PriorRunCheck::default),
            has_run_before: false,
            restored,
            repair,
            support: Support::default(),
            needs_restart: false,
            read_again_unix_ms: findings.read_again_unix_ms,
            late_leader: LateLeader::new(config.keeps_leading),
            scrub: Scrub::new(config.scrub),
            handover: Handover::new(config.avoids_leading, config.keeps_leading, member),
            space: SpaceMonitor::new(config.space),
            out,
        }
    }

    /// Advances the checks that wait for linearizable reads or applied entries. Call this in every iteration of the
    /// server loop, after entries were applied and before the client API takes the member's outputs.
    #[inline]
    pub fn after_apply(&mut self, cx: &mut Context<'_>) -> Result<(), Fault> {
        self.corruption.take_read(cx, &mut self.out);
        self.stale_watches.advance(cx);
        if self.prior_run.is_some() {
            self.check_prior_run(cx)?;
        }
        if let Some(restored) = &mut self.restored
            && restored.advance(cx, &mut self.out)?
        {
            self.restored = None;
        }
        Ok(())
    }

    #[cold]
    fn check_prior_run(&mut self, cx: &Context<'_>) -> Result<(), Fault> {
        let Some(check) = &mut self.prior_run else { return Ok(()) };
        match check.knowing_peers(cx.member) {
            // The operator has chosen the restored data, so the running cluster must not overwrite it.
            Some(peers) if self.restored.is_some() => return Err(Fault::RestoredBesideOthers { peers }),
            Some(peers) if !self.has_run_before => {
                log::error!(
                    peers,
                    action = "check --data-dir, and that its volume is mounted; if the data is lost, resync this \
                              member",
                    see = "docs/recovery.md#one-members-data-is-lost";
                    "a running cluster counts on this member, which has none of its data"
                );
                self.has_run_before = true;
            }
            Some(_) => {}
            None if cx.member.has_logged_leader_entry() => self.prior_run = None,
            None => check.advance(cx, &mut self.out),
        }
        Ok(())
    }

    /// Advances all background checks and maintenance tasks. Call this once per heartbeat interval.
    pub fn tick(&mut self, cx: &mut Context<'_>) -> Result<(), Fault> {
        if self.repair.is_none() && !self.is_suspended(cx.member) {
            self.corruption.tick(cx, &mut self.out);
        }

        if let Some(urls) = self.repair.as_ref().and_then(|repair| repair.registered_urls(cx.member)) {
            self.identity.clones.set_reported_urls(urls);
        }
        self.identity.check_member(&self.process, cx, &mut self.out)?;

        self.support.tick(cx);
        self.stale_watches.tick(cx, &mut self.out);
        self.go_checks.tick(cx, &mut self.out);
        self.space.tick(self.may_serve(), cx, &mut self.out);

        if let Some(repair) = &mut self.repair {
            // Pause the repair while this process may be running on a copy of another running member's disk. Such a copy always
            // lacks log entries that the original has acknowledged, and the repair must not mistake that for corruption.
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
        self.identity.unknown_callers.tick(cx, &mut self.out);
        self.late_leader.tick(cx, &mut self.out);
        self.scrub.tick(cx);
        self.handover.tick(cx.member, self.space.disks().is_about_to_fill(), self.is_outvoted());
        Ok(())
    }

    /// False while the member's data may be wrong. The member then accepts no clients.
    pub fn may_serve(&self) -> bool {
        self.prior_run.is_none()
            && self.restored.is_none()
            && self.repair.is_none()
            && self.identity.unknown_callers.may_serve()
    }

    /// The repair of this member's corrupt files, if one is in progress.
    #[inline]
    pub fn repair(&self) -> Option<&Repair> {
        self.repair.as_ref()
    }

    /// The members that are repairing corrupt files, each with the state of its repair. The local member is included.
    pub fn repair_steps(&self, member: &Member) -> impl Iterator<Item = (MemberId, Step)> {
        let own = self.repair.as_ref().map(|repair| (member.settings().member_id, repair.step()));
        own.into_iter().chain(self.support.steps())
    }

    /// True once the member must restart for its repair to continue.
    #[inline]
    pub fn needs_restart(&self) -> bool {
        self.needs_restart
    }

    /// Returns false if this incoming raft message must be dropped. That can happen only while the member is repairing
    /// corrupt files, or has just bootstrapped or been restored from a backup.
    #[inline]
    pub fn passes(&mut self, message: &Message, member: &Member, now: Time) -> bool {
        if let Some(check) = &mut self.prior_run
            && !check.accepts(message, member)
        {
            check.report_wait(message.sender(), member, now);
            return false;
        }
        self.repair.as_mut().is_none_or(|repair| repair.passes(message, member, now))
    }

    /// Fails if an incoming raft message has shown that the local log lacks entries that this member has acknowledged, or
    /// that the log has diverged from the leader's. Call this after raft has stepped the incoming messages.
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
        // The log lacks acknowledged entries: either it is corrupt, or this process runs on a copy of another member's disk.
        // Telling these apart needs the member's registered peer URLs, so first apply all committed entries, which may set them.
        if self.repair.is_none() && member.applied_index() < member.consensus().node().status().commit {
            return Ok(());
        }

        match (member.node_mut().take_lost_entries(), &mut self.repair) {
            (Some(lost), Some(repair)) => repair.on_lost_entries(lost, member),
            // This member acknowledged the entries that its log lacks before it was restored from a backup. A repair
            // would discard the data that the operator has chosen to restore, so exit instead.
            (Some(lost), None) if member.is_as_restored() => {
                Err(Fault::RestoredBesideOthers { peers: members::names([lost.leader], member) })
            }
            (Some(lost), None) => Err(repair::lost_entries(lost)),
            (None, _) => Ok(()),
        }
    }

    /// True while another process may be running with this member's ID. Raft and the automatic membership management
    /// (autopilot) must not run meanwhile.
    #[inline]
    pub fn is_suspended(&self, member: &Member) -> bool {
        self.identity.verdict(&self.process, member).suspends_raft()
    }

    /// True once this process is known to be a clone: another one answers with the same member ID at the registered peer URLs.
    pub fn is_clone(&self) -> bool {
        self.identity.clones.is_clone()
    }

    /// True once this member is known to have bootstrapped a new cluster (for example after losing its data) while its
    /// original cluster, which has the same cluster ID, still runs.
    #[inline]
    pub fn is_stray(&self) -> bool {
        self.has_run_before || self.identity.unknown_callers.is_stray()
    }

    /// Records a request on the peer port from a process that is not a member. `is_foreign` is true if the sender's
    /// cluster ID differs from the local one.
    pub fn on_unknown_caller(&mut self, id: MemberId, urls: Vec<String>, is_foreign: bool, now: Time) {
        self.identity.unknown_callers.on_call(id, urls, is_foreign, now);
    }

    /// The number of non-members that keep sending peer requests with this cluster's ID.
    pub fn unknown_callers(&self) -> usize {
        self.identity.unknown_callers.reported()
    }

    /// True while this member's data is known to differ from the data on which a majority of the members agrees.
    pub fn is_outvoted(&self) -> bool {
        self.hashes.as_ref().is_some_and(SelfCheck::is_outvoted)
    }

    /// The Unix time at which this process started, if an earlier run had failed to read the member's files and this one
    /// has read them successfully. Otherwise `None`.
    pub fn read_again_unix_ms(&self) -> Option<u64> {
        self.read_again_unix_ms
    }

    pub fn process(&self) -> &Process {
        &self.process
    }

    /// Call this for every request on the peer port. To detect another process with its ID, the member sends requests to
    /// its own peer URLs, and must know whether this process was the one that served them.
    pub fn observe_request(&mut self, request: &HttpRequest) {
        self.identity.clones.observe(request);
    }

    /// Answers a peer's request for this process's status, at [`messages::process::PATH`].
    pub fn describe_process(&self, cx: &Context<'_>) -> HttpResponse {
        let disarms = self.space.disarms();
        let is_repairing = self.repair.is_some();
        let checks_watches_ms = self.stale_watches.left_ms(cx.now);
        http::json(&Status {
            disarms,
            is_repairing,
            checks_watches_ms,
            ..status::describe(&self.process, cx)
        })
    }

    /// Handles a request at [`messages::process::SIGHTING_PATH`]: a peer asks this member to find out which process answers at
    /// the peer's own URLs, to detect a duplicate of itself. The response appears later in [`Upkeep::outputs`].
    pub fn on_indirect_check(&mut self, id: peer::RequestId, request: &HttpRequest, cx: &Context<'_>) {
        self.identity.relay.on_request(id, request, cx, &mut self.out);
    }

    /// Answers the query of a peer that is repairing its corrupt files, at [`repair::PATH`].
    pub fn answer_repair_query(&mut self, request: &HttpRequest, cx: &mut Context<'_>) -> HttpResponse {
        let can_offer = self.may_serve() && cx.member.is_published() && !self.is_outvoted();
        let description = status::describe(&self.process, cx);
        self.support.answer(request, self.repair.as_ref().map(Repair::step), can_offer, description, cx)
    }

    /// Passes a peer's HTTP response to all background checks. Each check ignores it unless `token` belongs to a request
    /// of its own.
    pub fn on_response(&mut self, token: u64, response: &Response, cx: &mut Context<'_>) {
        self.identity.on_response(token, response, &self.process, cx, &mut self.out);
        self.late_leader.on_response(token, response, cx);
        self.go_checks.on_response(token, response, cx, &mut self.out);
        self.corruption.on_response(token, response, cx, &mut self.out);
        self.space.on_response(token, response, &mut self.out);
        self.stale_watches.on_response(token, response, cx);

        if let Some(repair) = &mut self.repair {
            repair.on_response(token, response, cx, &mut self.out);
        }
        if let Some(hashes) = &mut self.hashes {
            hashes.on_response(token, response);
        }
        if let Some(check) = &mut self.prior_run {
            check.on_response(token, response, cx.member, cx.now);
        }
        if let Some(restored) = &mut self.restored {
            restored.on_response(token, response, cx);
        }
    }

    /// Passes a hash of the local keys to the background check that asked for it. `tag` identifies that check (see
    /// [`InternalRequester`]).
    pub fn on_own_hash(&mut self, tag: u64, hash: HashKv, cx: &mut Context<'_>) {
        match (InternalRequester::from_token(tag), &mut self.hashes, &mut self.restored) {
            (Some(InternalRequester::CorruptionCheck), _, _) => {
                self.corruption.on_own_hash(hash, cx, &mut self.out)
            }
            (Some(InternalRequester::SelfCheck), Some(hashes), _) => hashes.on_own_hash(hash, cx),
            (Some(InternalRequester::RestoreCheck), _, Some(restored)) => restored.on_own_hash(hash),
            // The check that asked for the hash has ended meanwhile.
            _ => {}
        }
    }

    /// Takes the result of one step of the scrub, in which a background thread has verified the checksums of a range of
    /// database pages.
    pub fn on_slice(&mut self, slice: backend::Slice, now: Time) {
        self.scrub.on_slice(slice, now);
    }

    pub fn handover(&self) -> &Handover {
        &self.handover
    }

    /// The number of leadership transfers that this member has started since startup because of a problem with its disk,
    /// its data or its network.
    pub fn handovers(&self) -> u64 {
        self.handover.attempts() + self.late_leader.attempts()
    }

    /// Takes the progress of the scan that finds the largest key prefixes of a nearly full database. A background thread
    /// runs the scan in short steps, and returns it here after each.
    pub fn on_usage_slice(&mut self, walk: Box<mvcc::UsageWalk>, cx: &mut Context<'_>) {
        self.space.on_usage_slice(walk, cx);
    }

    pub fn on_disk_space(&mut self, measured: DiskSpace) {
        self.space.on_disk_space(measured, &mut self.out);
    }

    pub fn space(&self) -> &SpaceMonitor {
        &self.space
    }

    /// The time since the background checksum verification (scrub) last finished a pass over all pages of the database.
    pub fn scrub_age_ms(&self) -> u64 {
        self.scrub.age_ms()
    }

    /// The requests and responses to peers, and the events, that the background checks have queued. The caller must drain them.
    #[inline]
    pub fn outputs(&mut self) -> &mut Outputs {
        &mut self.out
    }
}
