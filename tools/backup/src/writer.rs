//! The writer: stands by while another host writes, and otherwise ships its member's log.
//!
//! [`Writer::step`] never waits for the store. It hands such work to the [`Host`] as jobs, and reads the time from it, so
//! a test can drive the whole writer from a seed.
//!
//! Every host runs a writer, and [`election`] decides which of them writes. [`Phase`] is the state. It changes on the
//! election's [`Advice`], when a base snapshot has been taken, and when a branch ends.

mod ancestry;
mod bases;
mod comparison;
mod context;
mod election;
mod health;
mod maintenance;
mod phase;
mod prober;
mod reports;
mod rounds;
mod schedule;
mod shipper;
mod upload;

use std::sync::Arc;

use follow::Probe;
use notation::hex;
use session::logging::TOOL as LOGGER;

pub use bases::SnapshotBackoff;
pub use context::{Context, Host, Recovery, Settings, Verification};
pub use reports::{Activity, Reports};

use crate::{error::Error, format::name::ChainName};
use bases::Bases;
use context::discard;
use election::{Advice, Role};
use health::Health;
use phase::Phase;
use prober::Prober;
use rounds::ElectionRounds;
use schedule::Schedule;
use shipper::Shipper;

pub struct Writer {
    cx: Arc<Context>,
    phase: Phase,
    prober: Prober,
    rounds: ElectionRounds,
    bases: Bases,
    maintenance: Schedule,
    health: Health,
    /// False after a resumed branch has failed without progress. Resuming it would fail again, so a new chain is
    /// needed.
    may_resume: bool,
    is_stopping: bool,
}

impl Writer {
    pub fn new(cx: Arc<Context>) -> Writer {
        Writer {
            cx,
            phase: Phase::StandingBy,
            prober: Prober::default(),
            rounds: ElectionRounds::default(),
            bases: Bases::default(),
            maintenance: Schedule::default(),
            health: Health::default(),
            may_resume: true,
            is_stopping: false,
        }
    }

    /// Takes over the pause between snapshots, so that a store that refuses every base does not keep the member busy.
    pub fn with_backoff(mut self, backoff: SnapshotBackoff) -> Writer {
        self.bases.backoff = backoff;
        self
    }

    pub fn backoff(&self) -> SnapshotBackoff {
        self.bases.backoff
    }

    /// Call this several times a second.
    pub fn step(&mut self) {
        let probe = if self.prober.is_due(self.cx.host.uptime()) { self.probe() } else { None };
        self.ship(probe.as_ref());

        if !self.is_stopping {
            self.finish_round();
            self.finish_base();
            self.finish_maintenance();
            if probe.is_some() {
                self.start_jobs();
            }
        }

        self.report();
    }

    /// Ships what is committed now, and a hash of it. Go on stepping until [`Writer::is_idle`].
    pub fn stop(&mut self) {
        let unfinished = self.phase.shippers().filter(|shipper| !shipper.may_be_complete());
        self.end_branches(unfinished.map(Shipper::chain).collect());

        if !self.is_idle() {
            let probe = self.probe();
            self.ship(probe.as_ref());
            if probe.is_some() {
                for shipper in self.phase.shippers_mut() {
                    shipper.close_with_hash(&self.cx);
                }
            }
        }

        self.close();
        self.is_stopping = true;
    }

    pub fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::StandingBy)
    }

    /// True after [`Writer::stop`] if at most the hash is missing.
    pub fn has_shipped_all(&self) -> bool {
        self.phase.shippers().all(Shipper::has_shipped_all)
    }

    fn probe(&mut self) -> Option<Probe> {
        let probe = self.prober.probe(&self.cx);
        // Another host may have continued the branch by now, and this member may come back with another history.
        if self.prober.has_lost_member(self.cx.host.uptime()) && !self.cx.settings.is_write_only {
            self.close();
            self.rounds.request_now();
        }
        probe
    }

    fn ship(&mut self, probe: Option<&Probe>) {
        let cx = &self.cx;
        self.phase.link_chains();
        let may_complete = self.phase.may_complete_base();

        let mut ended = Vec::new();
        for shipper in self.phase.shippers_mut() {
            match shipper.step(cx, probe, may_complete) {
                Ok(has_news) => {
                    if has_news {
                        self.maintenance.request_now();
                        self.rounds.request_now();
                        self.bases.reset_pause();
                        self.may_resume = true;
                    }
                    if shipper.is_finished(cx.host.uptime()) {
                        ended.push(shipper.chain());
                    }
                }
                Err(error) => {
                    // A restore of the cluster always ends the chain.
                    let is_restored =
                        matches!(error, Error::Follow(follow::Error::Lost(follow::Lost::Diverged(_))));
                    log::log!(
                        target: LOGGER, if is_restored { log::Level::Info } else { log::Level::Warn },
                        chain:% = shipper.chain(), reason:% = error;
                        "stopped writing this chain; the backup continues by itself, if necessary from a new base snapshot"
                    );
                    if cx.settings.is_write_only && shipper.is_complete() {
                        cx.reports.on_gap(shipper.tip(), &error.to_string());
                    }
                    self.may_resume = !shipper.is_stuck(probe);
                    self.rounds.request_now();
                    ended.push(shipper.chain());
                }
            }
        }

        self.end_branches(ended);
        if let Phase::HandingOver { old, new, .. } = &mut self.phase
            && new.is_complete()
        {
            old.close_with_hash(&self.cx);
        }
    }

    fn close(&mut self) {
        for shipper in self.phase.shippers_mut() {
            shipper.close(self.cx.host.uptime());
        }
    }

    fn end_branches(&mut self, chains: Vec<ChainName>) {
        for chain in chains {
            discard(&self.cx, self.phase.remove(chain));
        }
    }

    fn stand_by(&mut self) {
        self.bases.cancel(&self.cx);
        self.end_branches(self.phase.shippers().map(Shipper::chain).collect());
        self.may_resume = true;
        self.rounds.request_soon(self.cx.host.uptime());
    }

    fn role(&self) -> Role {
        // During a handover, the old chain represents this host until the new one is complete.
        match self.phase.shippers().max_by_key(|shipper| shipper.is_complete()) {
            Some(shipper) => Role::Writer { chain: shipper.chain(), is_complete: shipper.is_complete() },
            None => Role::Standby { may_resume: self.may_resume && self.bases.is_idle() },
        }
    }

    fn start_jobs(&mut self) {
        self.rounds.start_if_due(&self.cx, self.role());
        self.maintenance.start_if_due(&self.cx, &self.phase);

        if let Phase::Writing(shipper) = &self.phase
            && shipper.wants_successor(&self.cx)
        {
            self.bases.start_if_due(&self.cx, self.rounds.foreign_chain(), !shipper.is_sound());
        }
    }

    fn finish_round(&mut self) {
        let Some(advice) = self.rounds.finish() else { return };
        let outcome = advice.and_then(|advice| self.act_on(advice));
        if self.cx.check(Activity::Listing, outcome).is_none() {
            self.rounds.request_soon(self.cx.host.uptime());
        }
    }

    fn act_on(&mut self, advice: Advice) -> Result<(), Error> {
        let now = self.cx.host.uptime();
        match advice {
            Advice::Wait => {}
            Advice::StandBy => self.stand_by(),
            Advice::Yield(chain) => {
                self.stand_by();
                return Err(Error::Occupied(chain.to_string()));
            }
            Advice::KeepWriting { chain, chain_health, is_base_wanted } => {
                self.health.on_listed(chain, now);
                if let Some(shipper) = self.phase.shipper_of(chain) {
                    self.health.on_checked(&self.cx, shipper, chain_health);
                    if is_base_wanted {
                        shipper.request_successor(now);
                    }
                }
            }
            // The election round ran in the background, and this host may have begun to write meanwhile.
            Advice::ResumeChain(_) | Advice::StartChain if !self.is_idle() => {}
            Advice::ResumeChain(resumption) => {
                let shipper = Shipper::resume(&self.cx, *resumption, self.prober.marks());
                log::info!(target: LOGGER, chain:% = shipper.chain(); "continuing the chain");
                self.phase.add(shipper);
            }
            Advice::StartChain => self.bases.start_if_due(&self.cx, self.rounds.foreign_chain(), false),
        }
        Ok(())
    }

    fn finish_base(&mut self) {
        let Some(taken) = self.bases.finish(&self.cx) else { return };
        if matches!(taken, Err(Error::Contradicted)) {
            self.step_down();
        }

        let Some(new_chain) = self.cx.check(Activity::Snapshot, taken) else { return };
        let follow::Base { revision, bytes, origin, .. } = new_chain.base;
        let shipper = Shipper::start(&self.cx, new_chain, self.prober.marks());
        log::info!(
            target: LOGGER, chain:% = shipper.chain(), revision, bytes, member:% = hex(origin.member_id);
            "beginning a chain"
        );
        self.phase.add(shipper);
    }

    /// Stops writing, because this member's data differs from its peers' and must not become a base. Another host then
    /// finds the branch stale, and takes over. If none does, this host resumes.
    fn step_down(&mut self) {
        // Hosts that may not list the store never stand by for each other.
        if self.is_idle() || self.cx.settings.is_write_only {
            return;
        }

        let now = self.cx.host.uptime();
        self.close();
        self.rounds.suspend(now);
        self.bases.postpone(now);
    }

    fn finish_maintenance(&mut self) {
        if let Some((chain, chain_health)) = self.maintenance.finish(self.cx.host.uptime())
            && let Some(shipper) = self.phase.shipper_of(chain)
        {
            self.health.on_checked(&self.cx, shipper, chain_health);
        }
    }

    fn report(&mut self) {
        self.cx.reports.set_writing(!self.is_idle());
        let Some(shipper) = self.phase.shippers().rfind(|shipper| shipper.is_complete()) else { return };

        if self.health.on_tip(shipper.tip().digest, self.cx.host.uptime()) {
            self.rounds.request_now();
        }
        self.health.report(&self.cx, shipper);
    }
}
