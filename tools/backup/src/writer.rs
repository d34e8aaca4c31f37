//! The writer: stands by while another host writes, and otherwise ships its member's log.
//!
//! [`Writer::step`] never waits for the store. It hands such work to the [`Host`] as jobs, and reads the time from it, so
//! a test can drive the whole writer from a seed.

mod chores;
mod context;
mod lookout;
mod reports;
mod shipper;
mod upload;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use ctl::TOOL_LOGGER as LOGGER;
use follow::{Base, Probe, Tail};
use jiff::{SignedDuration, Timestamp};
use notation::hex;

pub use context::{Context, Host, Settings, Verification};
pub use reports::Reports;

use crate::{
    error::Error,
    format::{name::ChainName, payload::Mark},
};
use chores::Finding;
use context::{Job, discard};
use lookout::{Advice, Lookout, Role, STALE};
use reports::Activity;
use shipper::Shipper;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A writer lists the store less often than a standby, since it only looks for a second writer.
const STANDBY_SURVEY_INTERVAL: Duration = Duration::from_secs(10);
const WRITER_SURVEY_INTERVAL: Duration = Duration::from_secs(30);
const CHORES_INTERVAL: Duration = Duration::from_secs(3600);
const CHORES_RETRY_PAUSE: Duration = Duration::from_secs(300);
/// The pause between two snapshots doubles within these bounds until a base is whole, to spare the member.
const BASE_PAUSE_MIN: Duration = Duration::from_secs(5);
const BASE_PAUSE_MAX: Duration = Duration::from_secs(600);
/// A standby keeps this many marks, so that it can give times to the entries that it finds unshipped.
const MARKS_KEPT: usize = 3600;

pub struct Writer {
    cx: Arc<Context>,
    marks: VecDeque<Mark>,
    probe_due: Duration,
    /// The time of the last probe that succeeded.
    probed: Duration,
    /// Oldest first. There are two while a new base is on its way.
    shippers: Vec<Shipper>,
    /// `None` during a survey.
    lookout: Option<Lookout>,
    survey: Option<Job<(Lookout, Result<Advice, Error>)>>,
    survey_due: Duration,
    /// The latest time that is known to be in the store.
    horizon: Option<Timestamp>,
    /// False after a line has ended where it was resumed, as it would again.
    may_resume: bool,
    base: Option<Job<Result<(Base, Tail), Error>>>,
    base_due: Duration,
    base_pause: Duration,
    chores: Option<Job<(ChainName, Finding)>>,
    chores_due: Duration,
    /// The earliest time at which a damaged chain is replaced.
    repair_due: Duration,
    is_stopping: bool,
}

impl Writer {
    pub fn new(cx: Arc<Context>) -> Writer {
        Writer {
            cx,
            marks: VecDeque::new(),
            probe_due: Duration::ZERO,
            probed: Duration::ZERO,
            shippers: Vec::new(),
            lookout: Some(Lookout::default()),
            survey: None,
            survey_due: Duration::ZERO,
            horizon: None,
            may_resume: true,
            base: None,
            base_due: Duration::ZERO,
            base_pause: BASE_PAUSE_MIN,
            chores: None,
            chores_due: Duration::ZERO,
            repair_due: Duration::ZERO,
            is_stopping: false,
        }
    }

    /// Call this several times a second.
    pub fn step(&mut self) {
        let is_due = self.cx.host.uptime() >= self.probe_due;
        let probe = if is_due { self.probe() } else { None };
        self.ship(probe.as_ref());
        if !self.is_stopping {
            self.finish_survey();
            self.finish_base();
            self.finish_chores();
            if probe.is_some() {
                self.plan();
            }
        }
        self.cx.reports.set_writing(!self.shippers.is_empty());
    }

    /// Ships what is committed now, and nothing after it. Go on stepping until [`Writer::is_idle`].
    pub fn stop(&mut self) {
        for unfinished in self.shippers.extract_if(.., |shipper| !shipper.may_be_whole()) {
            discard(&self.cx, unfinished);
        }
        if !self.shippers.is_empty() {
            let probe = self.probe();
            self.ship(probe.as_ref());
        }
        self.close();
        self.is_stopping = true;
    }

    fn close(&mut self) {
        let now = self.cx.host.uptime();
        self.shippers.iter_mut().for_each(|shipper| shipper.close(now));
    }

    pub fn is_idle(&self) -> bool {
        self.shippers.is_empty()
    }

    fn probe(&mut self) -> Option<Probe> {
        self.probe_due = self.cx.host.uptime() + PROBE_INTERVAL;
        let probe = self.cx.member.probe();
        // The marks of a member that has restarted may be of another history.
        let has_restarted = match &probe {
            Ok(probe) => self.marks.back().is_some_and(|last| last.index > probe.commit),
            Err(error) => !matches!(error, follow::Error::Refused { .. }),
        };
        if has_restarted {
            self.marks.clear();
        }
        let Some(probe) = self.cx.check(Activity::Member, probe) else {
            // Another host may have continued the line by now, and this member may come back with another history.
            if self.cx.host.uptime() > self.probed + STALE && !self.cx.settings.is_write_only {
                self.close();
                self.survey_due = Duration::ZERO;
            }
            return None;
        };
        self.probed = self.cx.host.uptime();
        if self.marks.len() == MARKS_KEPT {
            self.marks.pop_front();
        }
        self.marks.push_back(Mark::new(probe.time, probe.commit, probe.revision));
        Some(probe)
    }

    fn ship(&mut self, probe: Option<&Probe>) {
        let (cx, now) = (&self.cx, self.cx.host.uptime());
        let oldest_index = self.shippers.first().map_or(0, Shipper::stored_index);
        let ended = self.shippers.extract_if(.., |shipper| match shipper.step(cx, probe, oldest_index) {
            Ok(has_news) => {
                if has_news {
                    (self.chores_due, self.base_pause, self.may_resume) = (now, BASE_PAUSE_MIN, true);
                }
                shipper.is_finished()
            }
            Err(error) => {
                log::warn!(target: LOGGER, chain:% = shipper.chain(), error:% = error; "cannot continue the chain");
                if cx.settings.is_write_only && shipper.is_whole() {
                    cx.reports.on_gap(shipper.tip(), &error.to_string());
                }
                self.may_resume = !shipper.is_stuck(probe);
                self.survey_due = now;
                true
            }
        });
        ended.for_each(|shipper| discard(cx, shipper));
        if let [old, new] = &mut self.shippers[..]
            && new.is_whole()
        {
            old.close(now);
        }
    }

    fn plan(&mut self) {
        let now = self.cx.host.uptime();
        if now >= self.survey_due
            && let Some(mut lookout) = self.lookout.take()
        {
            let (role, interval) = match self.shippers.first() {
                Some(shipper) => (Role::Writer { is_whole: shipper.is_whole() }, WRITER_SURVEY_INTERVAL),
                None => (
                    Role::Standby { may_resume: self.may_resume && self.base.is_none() },
                    STANDBY_SURVEY_INTERVAL,
                ),
            };
            self.survey_due = now + interval;
            self.survey = Some(Job::start(&self.cx, move |cx| {
                let advice = lookout.survey(cx, role);
                (lookout, advice)
            }));
        }
        let [shipper] = &self.shippers[..] else { return };
        if shipper.is_whole()
            && now >= self.chores_due
            && self.chores.is_none()
            && !self.cx.settings.is_write_only
        {
            let tip = shipper.tip();
            self.chores_due = now + CHORES_INTERVAL;
            self.chores = Some(Job::start(&self.cx, move |cx| (tip.chain, chores::run(cx, tip))));
        }
        if shipper.wants_successor(&self.cx) {
            self.start_base();
        }
    }

    fn finish_survey(&mut self) {
        let Some((lookout, advice)) = Job::finish(&mut self.survey) else { return };
        self.horizon = self.horizon.max(lookout.horizon());
        self.lookout = Some(lookout);
        match self.cx.check(Activity::Survey, advice) {
            Some(Advice::StandBy) => {
                if self.base.is_some() || !self.shippers.is_empty() {
                    discard(&self.cx, (self.base.take(), std::mem::take(&mut self.shippers)));
                }
                self.may_resume = true;
                self.survey_due = self.survey_due.min(self.cx.host.uptime() + STANDBY_SURVEY_INTERVAL);
            }
            Some(Advice::Resume(resumption)) if self.shippers.is_empty() => {
                let shipper = Shipper::resume(&self.cx, *resumption, &self.marks);
                log::info!(target: LOGGER, chain:% = shipper.chain(); "continuing the chain");
                self.shippers.push(shipper);
            }
            Some(Advice::Found) if self.shippers.is_empty() => self.start_base(),
            _ => {}
        }
    }

    fn start_base(&mut self) {
        if self.base.is_none() && self.cx.host.uptime() >= self.base_due {
            let take = |cx: &Context| Ok(Base::take(&*cx.member, &cx.log, &cx.settings.work_dir)?);
            self.base = Some(Job::start(&self.cx, take));
        }
    }

    fn finish_base(&mut self) {
        let Some(taken) = Job::finish(&mut self.base) else { return };
        self.base_due = self.cx.host.uptime() + self.base_pause;
        self.base_pause = (self.base_pause * 2).min(BASE_PAUSE_MAX);
        let Some((base, tail)) = self.cx.check(Activity::Snapshot, taken) else { return };
        let (revision, bytes, member) = (base.revision, base.bytes, hex(base.origin.member_id));
        let earliest = self.horizon.and_then(|time| time.checked_add(SignedDuration::from_millis(1)).ok());
        let started = earliest.map_or(base.time, |earliest| earliest.max(base.time));
        self.horizon = Some(started);
        let shipper = Shipper::found(&self.cx, started, base, tail, &self.marks);
        log::info!(target: LOGGER, chain:% = shipper.chain(), revision, bytes, member:% = member; "beginning a chain");
        self.shippers.push(shipper);
    }

    fn finish_chores(&mut self) {
        let now = self.cx.host.uptime();
        match (Job::finish(&mut self.chores), &mut self.shippers[..]) {
            (Some((_, Finding::Unknown)), _) => {
                self.chores_due = self.chores_due.min(now + CHORES_RETRY_PAUSE)
            }
            (Some((chain, Finding::Damaged)), [shipper]) if shipper.chain() == chain => {
                // A fault that every chain has must not cause a snapshot every few seconds.
                shipper.condemn(now.max(self.repair_due));
                if now >= self.repair_due {
                    self.repair_due = now + CHORES_INTERVAL;
                }
            }
            _ => {}
        }
    }
}
