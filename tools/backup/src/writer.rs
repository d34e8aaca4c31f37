//! The writer: stands by while another host writes, and otherwise ships its member's log.
//!
//! [`Writer::step`] never waits for the store. It hands such work to the [`Host`] as jobs, and reads the time from it, so
//! a test can drive the whole writer from a seed.

mod chores;
mod context;
mod descent;
mod lookout;
mod reports;
mod shipper;
mod upload;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use ctl::TOOL_LOGGER as LOGGER;
use follow::Probe;
use notation::hex;

pub use context::{Context, Host, Settings, Verification};
pub use reports::{Activity, Reports};

use crate::{
    error::Error,
    format::{
        name::{ChainName, Digest, Note},
        payload::Mark,
    },
};
use chores::{Finding, Own};
use context::{Job, discard};
use descent::Founding;
use lookout::{Advice, Lookout, Role, STALE};
use shipper::Shipper;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A writer lists the store less often than a standby, since it only checks its chain, and looks for a second writer.
const STANDBY_SURVEY_INTERVAL: Duration = Duration::from_secs(10);
const WRITER_SURVEY_INTERVAL: Duration = Duration::from_secs(30);
const CHORES_INTERVAL: Duration = Duration::from_secs(3600);
const CHORES_RETRY_PAUSE: Duration = Duration::from_secs(300);
/// Retention runs this often while the store is full.
const FULL_CHORES_INTERVAL: Duration = Duration::from_secs(30);
/// The metric follows the writer's chain for this long after a listing has last shown its base.
const CONFIRMATION: Duration = Duration::from_secs(45);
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
    /// The metric follows the writer's chain until this time. See [`CONFIRMATION`].
    confirmed_until: Duration,
    /// The last log object of that chain, and the time at which it was stored.
    last_stored: Option<(Digest, Duration)>,
    /// See [`Lookout::rival`].
    rival: Option<ChainName>,
    /// The marks that the older of two shippers had taken when the newer one began.
    handover_marks: usize,
    /// False after a line has ended where it was resumed, as it would again.
    may_resume: bool,
    base: Option<Job<Result<Founding, Error>>>,
    base_due: Duration,
    base_pause: Duration,
    chores: Option<Job<(ChainName, Finding)>>,
    chores_due: Duration,
    chores_begun: Option<Duration>,
    /// The time at which a chain was last found to be damaged, and to be incomplete.
    last_damage: Option<Duration>,
    last_loss: Option<Duration>,
    is_stopping: bool,
}

impl Writer {
    /// Takes over the pause between snapshots, so that a store that refuses every base does not keep the member busy.
    pub fn with_pace(self, (base_due, base_pause): (Duration, Duration)) -> Writer {
        Writer { base_due, base_pause: base_pause.max(BASE_PAUSE_MIN), ..self }
    }

    /// The uptime from which the next snapshot may be taken, and the pause after it.
    pub fn pace(&self) -> (Duration, Duration) {
        (self.base_due, self.base_pause)
    }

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
            confirmed_until: Duration::ZERO,
            last_stored: None,
            rival: None,
            handover_marks: 0,
            may_resume: true,
            base: None,
            base_due: Duration::ZERO,
            base_pause: BASE_PAUSE_MIN,
            chores: None,
            chores_due: Duration::ZERO,
            chores_begun: None,
            last_damage: None,
            last_loss: None,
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
        self.report_shipped();
    }

    fn report_shipped(&mut self) {
        let Some(shipper) = self.shippers.iter().rfind(|shipper| shipper.is_whole()) else { return };
        let (now, tip) = (self.cx.host.uptime(), shipper.tip().digest);
        if self.last_stored.is_none_or(|(last, _)| last != tip) {
            // Another host may have deleted a chain that has stood still.
            if self.last_stored.is_none_or(|(_, time)| now > time + STALE) {
                (self.confirmed_until, self.survey_due) = (now, now);
            }
            self.last_stored = Some((tip, now));
        }
        if !shipper.is_sound() {
            self.cx.reports.on_shipped(None, now);
        } else if self.cx.settings.is_write_only || now < self.confirmed_until {
            self.cx.reports.on_shipped(shipper.shipped(self.cx.host.now()), now);
        }
    }

    /// Ships what is committed now, and a hash of it. Go on stepping until [`Writer::is_idle`].
    pub fn stop(&mut self) {
        for unfinished in self.shippers.extract_if(.., |shipper| !shipper.may_be_whole()) {
            discard(&self.cx, unfinished);
        }
        if !self.shippers.is_empty() {
            let probe = self.probe();
            self.ship(probe.as_ref());
            self.shippers
                .iter_mut()
                .filter(|_| probe.is_some())
                .for_each(|shipper| shipper.conclude(&self.cx));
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

    /// True after [`Writer::stop`] if at most the hash is missing.
    pub fn has_shipped_all(&self) -> bool {
        self.shippers.iter().all(Shipper::has_shipped_all)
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
        // A restart can go unnoticed, so these marks claim no revision.
        self.marks.push_back(Mark::new(probe.time, probe.commit, 0));
        Some(probe)
    }

    fn ship(&mut self, probe: Option<&Probe>) {
        let (cx, now) = (&self.cx, self.cx.host.uptime());
        // A new chain becomes whole only once the old one has gone beyond its base. The next writer continues only the new
        // chain, so the time between would be missing. The old line also proves that no restore has come in between.
        let may_complete = match &mut self.shippers[..] {
            [old, new] if old.marks_stored() > self.handover_marks => {
                new.add_note(Note::Follows(old.chain().token()));
                true
            }
            shippers => shippers.len() < 2,
        };
        let ended = self.shippers.extract_if(.., |shipper| match shipper.step(cx, probe, may_complete) {
            Ok(has_news) => {
                if has_news {
                    (self.chores_due, self.base_pause, self.may_resume) = (now, BASE_PAUSE_MIN, true);
                    self.survey_due = now;
                }
                shipper.is_finished(now)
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
            old.conclude(cx);
        }
    }

    fn plan(&mut self) {
        let now = self.cx.host.uptime();
        if now >= self.survey_due
            && let Some(mut lookout) = self.lookout.take()
        {
            let (role, interval) = match self.shippers.iter().max_by_key(|shipper| shipper.is_whole()) {
                Some(shipper) => (
                    Role::Writer { chain: shipper.chain(), is_whole: shipper.is_whole() },
                    WRITER_SURVEY_INTERVAL,
                ),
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
        self.plan_chores();
        if matches!(&self.shippers[..], [shipper] if shipper.wants_successor(&self.cx)) {
            self.start_base();
        }
    }

    /// The chores wait for a new chain to take over, unless the store refuses it.
    fn plan_chores(&mut self) {
        let now = self.cx.host.uptime();
        let (Some(shipper), refusal) = (self.shippers.last(), self.cx.reports.refusal(now)) else { return };
        let is_store_full = refusal == Some(true);
        let is_due = now >= self.chores_due
            || is_store_full && self.chores_begun.is_none_or(|begun| now >= begun + FULL_CHORES_INTERVAL);
        let is_settled = self.shippers.len() == 1 && shipper.is_whole();
        if is_due
            && (is_settled || refusal.is_some())
            && self.chores.is_none()
            && !self.cx.settings.is_write_only
        {
            let tip = shipper.is_sound().then(|| shipper.tip());
            let own = Own { chain: shipper.chain(), notes: shipper.notes().to_vec(), tip, is_store_full };
            (self.chores_due, self.chores_begun) = (now + CHORES_INTERVAL, Some(now));
            self.chores = Some(Job::start(&self.cx, move |cx| (own.chain, chores::run(cx, &own))));
        }
    }

    fn stand_by(&mut self) {
        if self.base.is_some() || !self.shippers.is_empty() {
            discard(&self.cx, (self.base.take(), std::mem::take(&mut self.shippers)));
        }
        self.may_resume = true;
        self.survey_due = self.survey_due.min(self.cx.host.uptime() + STANDBY_SURVEY_INTERVAL);
    }

    fn finish_survey(&mut self) {
        let Some((lookout, mut advice)) = Job::finish(&mut self.survey) else { return };
        let now = self.cx.host.uptime();
        self.rival = lookout.rival();
        self.lookout = Some(lookout);
        if let Ok(Advice::Yield(chain)) = advice {
            self.stand_by();
            advice = Err(Error::Occupied(chain.to_string()));
        }
        match self.cx.check(Activity::Survey, advice) {
            None => self.survey_due = self.survey_due.min(now + STANDBY_SURVEY_INTERVAL),
            Some(Advice::StandBy) => self.stand_by(),
            Some(Advice::Report { chain, finding, is_base_wanted }) => {
                self.confirmed_until = now + CONFIRMATION;
                self.on_finding(chain, finding);
                self.shippers
                    .iter_mut()
                    .filter(|shipper| is_base_wanted && shipper.chain() == chain)
                    .for_each(|shipper| shipper.retire_by(now));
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
            let rival = self.rival;
            self.base = Some(Job::start(&self.cx, move |cx| descent::found(cx, rival)));
        }
    }

    fn finish_base(&mut self) {
        let Some(taken) = Job::finish(&mut self.base) else { return };
        self.base_due = self.cx.host.uptime() + self.base_pause;
        // The listing comes before the snapshot, so its failure has cost the member nothing.
        if !matches!(taken, Err(Error::Store(_))) {
            self.base_pause = (self.base_pause * 2).min(BASE_PAUSE_MAX);
        }
        let Some(founding) = self.cx.check(Activity::Snapshot, taken) else { return };
        let base = &founding.base;
        let (revision, bytes, member) = (base.revision, base.bytes, hex(base.origin.member_id));
        self.handover_marks = self.shippers.first().map_or(0, Shipper::marks_taken);
        let shipper = Shipper::found(&self.cx, founding, &self.marks);
        log::info!(target: LOGGER, chain:% = shipper.chain(), revision, bytes, member:% = member; "beginning a chain");
        self.shippers.push(shipper);
    }

    fn finish_chores(&mut self) {
        match Job::finish(&mut self.chores) {
            Some((_, Finding::Unknown)) => {
                self.chores_due = self.chores_due.min(self.cx.host.uptime() + CHORES_RETRY_PAUSE)
            }
            Some((chain, finding)) => self.on_finding(chain, finding),
            None => {}
        }
    }

    fn on_finding(&mut self, chain: ChainName, finding: Finding) {
        // A fault that every chain has must not cause a snapshot every few seconds.
        let (last, pause, reason) = match finding {
            Finding::Sound | Finding::Unknown => return,
            Finding::Damaged => (&mut self.last_damage, CHORES_INTERVAL, "a verification has failed"),
            Finding::Incomplete => (
                &mut self.last_loss,
                CHORES_RETRY_PAUSE,
                "objects of the chain have disappeared from the store",
            ),
        };
        if let Some(shipper) =
            self.shippers.iter_mut().find(|shipper| shipper.chain() == chain && shipper.is_sound())
        {
            let now = self.cx.host.uptime();
            let due = last.replace(now).map_or(now, |last| now.max(last + pause));
            self.cx.reports.on_gap(shipper.tip(), reason);
            shipper.condemn();
            shipper.retire_by(due);
            if due > now {
                log::warn!(
                    target: LOGGER, seconds = (due - now).as_secs();
                    "the fault has come back, so the next base waits; `quorate backup new-base` ends the wait"
                );
            }
        }
    }
}
