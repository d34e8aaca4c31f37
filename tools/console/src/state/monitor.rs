//! Surveys the cluster in the background, for all pages together.
//!
//! A survey costs each member a `/metrics` page, so it is rare. A `Status` call to each member, every second, follows
//! the revision and notices a death or an election. Those calls go on during a survey, which waits for a member that hangs.
//!
//! Browsers poll the console, so more tabs need neither more surveys nor long-lived connections. A tab polls the cluster
//! only for an open key, its lease, the table of callers, an empty tree of keys, or a part that has failed.

use std::{
    cell::{Cell, Ref, RefCell},
    collections::VecDeque,
    future::pending,
    rc::Rc,
    time::Duration,
};

use client::{Login, endpoint::Endpoint};
use doctor::{Beat, Depth, Observer, Options, Report, Survey, diagnose, repair_step, survey::Member};
use jiff::Timestamp;
use tokio::time::{Instant, sleep};

use super::{series::Charted, settings::Settings};

/// The pause between two `Status` calls.
const PULSE: Duration = Duration::from_secs(1);
/// Each member adds this much to the pause between surveys. That keeps their cost near half a percent of one core.
const PAUSE_PER_QUORATE: Duration = Duration::from_secs(2);
const PAUSE_PER_GO: Duration = Duration::from_secs(4);
/// The pause after a change, while no member answers, and until the charts have a line. An election takes about this long.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// The pause after a refused login. Each attempt costs a member a password hash.
const PAUSE_REFUSED: Duration = Duration::from_secs(30);
/// The time between the two readings of a thorough survey.
const OBSERVE: Duration = Duration::from_millis(500);
/// As the doctor's default: a larger database, in bytes, is not hashed.
const HASH_BYTES_MAX: u64 = 100_000_000;
const EVENTS_MAX: usize = 12;

#[derive(Clone, Default)]
pub enum Health {
    #[default]
    Unknown,
    Refused(client::Error),
    Surveyed(Rc<Diagnosis>),
}

pub struct Diagnosis {
    pub survey: Survey,
    pub report: Report,
}

pub struct Monitor {
    record: RefCell<Record>,
    wants_thorough: Cell<bool>,
}

#[derive(Default)]
pub struct Record {
    /// Grows with each change of the record.
    pub generation: i64,
    pub health: Health,
    /// True if a member has changed since the survey in `health`.
    pub is_outdated: bool,
    /// The leader's revision in its last `Status` response.
    pub revision: Option<i64>,
    pub series: Charted,
    /// The newest comes first. The texts are escaped.
    pub events: VecDeque<(Timestamp, String)>,
    pub last_thorough: Option<Timestamp>,
    /// With the token that the surveys use. It may still work when no leader can give a new one.
    pub login: Login,
    /// The cluster's ID and revision, as the last leader has reported them.
    position: Option<Position>,
    /// The ID of the cluster that was last reached through a given endpoint, if all of them were its members.
    own_cluster: Option<u64>,
    /// The alarms of the last survey that had an answer.
    alarms: Vec<&'static str>,
    /// The Unix time of the last repair that is among the events.
    last_repair: f64,
}

#[derive(Clone, Copy)]
struct Position {
    cluster_id: u64,
    revision: i64,
}

impl Health {
    pub fn survey(&self) -> Option<&Survey> {
        if let Health::Surveyed(diagnosis) = self { Some(&diagnosis.survey) } else { None }
    }

    /// False if no member answers, since a proxy's endpoint may still work.
    pub fn lacks_leader(&self) -> bool {
        self.survey().is_some_and(|survey| survey.answering().next().is_some() && !survey.has_leader())
    }
}

fn is_among<'a>(endpoint: &str, mut urls: impl Iterator<Item = &'a String>) -> bool {
    urls.any(|url| Endpoint::parse(url).address == Endpoint::parse(endpoint).address)
}

fn is_reached_through(survey: &Survey, given: &[String]) -> bool {
    survey.answering().any(|(_, answer)| is_among(&answer.endpoint, given.iter()))
}

impl Monitor {
    pub fn new() -> Monitor {
        Monitor { record: RefCell::default(), wants_thorough: Cell::new(true) }
    }

    pub fn record(&self) -> Ref<'_, Record> {
        self.record.borrow()
    }

    pub fn health(&self) -> Health {
        self.record().health.clone()
    }

    pub fn is_checking(&self) -> bool {
        self.wants_thorough.get()
    }

    /// The hashes cost too much to compare unasked.
    pub fn ask_for_thorough(&self) {
        self.wants_thorough.set(true);
        self.record.borrow_mut().generation += 1;
    }

    pub async fn run(&self, settings: &Settings) {
        let Settings { config, shell, .. } = settings;
        let timeout = settings.timeout;
        let store = settings.store.as_ref();
        let mut observer = Observer::new(
            config,
            Options {
                timeout,
                compare_timeout: timeout / 3,
                observe: OBSERVE,
                hash_bytes_max: HASH_BYTES_MAX,
            },
        );

        let on_beat = |beat| self.record.borrow_mut().add_beat(beat);
        let mut pulse = observer.pulse(PULSE, &on_beat);
        loop {
            let depth = if self.wants_thorough.get() { Depth::Thorough } else { Depth::Quick };
            // A listing from after the survey would be ahead of a busy cluster.
            let backup = store.and_then(|store| store.facts());
            let surveyed = tokio::select! { surveyed = observer.survey(depth) => surveyed, never = &mut pulse => match never {} };
            let has_changed = std::mem::take(&mut self.record.borrow_mut().is_outdated);
            let pause = match surveyed {
                Ok(mut survey) => {
                    survey.backup = backup;
                    let pause = pause(&survey);
                    let mut report = diagnose(&survey, shell);
                    report.accept(&settings.accepted);

                    let mut record = self.record.borrow_mut();
                    record.add(Diagnosis { survey, report }, &config.endpoints);
                    record.last_thorough = Timestamp::from_second(observer.last_thorough()).ok();
                    record.login = observer.login().clone();
                    if has_changed || record.series.whole.0.len() < 3 { PAUSE_MIN } else { pause }
                }
                Err(refusal) => {
                    self.record.borrow_mut().health = Health::Refused(refusal.0);
                    PAUSE_REFUSED
                }
            };

            self.record.borrow_mut().generation += 1;
            // A request that has arrived during a quick survey stays pending.
            if depth == Depth::Thorough {
                self.wants_thorough.set(false);
            }

            pulse =
                if pause == PAUSE_REFUSED { Box::pin(pending()) } else { observer.pulse(PULSE, &on_beat) };
            let rest = async {
                let due = Instant::now() + pause;
                while !self.record().is_outdated && !self.wants_thorough.get() && Instant::now() < due {
                    sleep(PULSE / 4).await;
                }
            };
            tokio::select! { () = rest => (), never = &mut pulse => match never {} }
        }
    }
}

fn pause(survey: &Survey) -> Duration {
    let share = |(member, _): (&Member, _)| {
        if member.is_quorate() == Some(true) { PAUSE_PER_QUORATE } else { PAUSE_PER_GO }
    };
    survey.answering().map(share).sum::<Duration>().max(PAUSE_MIN)
}

impl Record {
    /// Returns the members to use if all given endpoints are members that are down or removed. A proxy is never replaced,
    /// because it may have a namespace. Nor does another cluster stand in that has taken a former member's address.
    pub fn stand_ins(&self, given: &[String]) -> Option<Vec<String>> {
        let own_cluster = self.own_cluster?;
        let survey = self.health.survey().filter(|survey| survey.cluster_id == Some(own_cluster))?;
        let are_gone = !is_reached_through(survey, given);
        let others: Vec<String> = survey.endpoints().into_iter().map(str::to_owned).collect();
        (are_gone && !others.is_empty()).then_some(others)
    }

    /// Describes the alarms that have begun or ended, and the repairs. A repair may fit between two surveys.
    fn troubles(&mut self, survey: &Survey) -> Vec<String> {
        let mut texts = Vec::new();
        if survey.answering().next().is_some() {
            let alarms: Vec<&str> =
                ["NOSPACE", "CORRUPT"].into_iter().filter(|it| !survey.alarms(it).is_empty()).collect();
            texts.extend(
                alarms
                    .iter()
                    .filter(|it| !self.alarms.contains(it))
                    .map(|it| format!("The alarm {it} is raised")),
            );
            texts.extend(
                self.alarms
                    .iter()
                    .filter(|it| !alarms.contains(it))
                    .map(|it| format!("The alarm {it} has ended")),
            );
            self.alarms = alarms;
        }

        let known = self.last_repair;
        for member in &survey.members {
            let repaired = member
                .reading()
                .and_then(|it| it.metric("quorate_last_repair_timestamp_seconds"))
                .unwrap_or(0.0);
            let Some(before) = self.health.survey() else {
                // Repairs from before the first survey are no events.
                self.last_repair = survey.now as f64;
                break;
            };

            if repaired > known {
                self.last_repair = self.last_repair.max(repaired);
                texts.push(format!("{} has repaired corrupted data", member.label()));
            } else if repair_step(survey, member).is_some() && repair_step(before, member).is_none() {
                texts.push(format!("{} has begun to repair corrupted data", member.label()));
            }
        }
        texts
    }

    fn add_beat(&mut self, Beat { has_changed, revision }: Beat) {
        let before = (self.is_outdated, self.revision);
        self.is_outdated |= has_changed;
        self.revision = revision.or(self.revision);
        self.generation += i64::from(before != (self.is_outdated, self.revision));
    }

    fn add(&mut self, diagnosis: Diagnosis, given: &[String]) {
        let now = Timestamp::now();
        let survey = &diagnosis.survey;
        let urls = || survey.members.iter().flat_map(|member| &member.client_urls);
        if is_reached_through(survey, given) && given.iter().all(|endpoint| is_among(endpoint, urls())) {
            self.own_cluster = survey.cluster_id;
        }

        let revision = survey.leader().and_then(|leader| leader.reading()?.revision());
        let position =
            survey.cluster_id.zip(revision).map(|(cluster_id, revision)| Position { cluster_id, revision });
        let mut texts = match self.position.zip(position) {
            Some((old, new)) if old.cluster_id != new.cluster_id || new.revision < old.revision => {
                vec![format!(
                    "The cluster's data was replaced, for example by a restore: the revision is now {}, and was {}",
                    new.revision, old.revision
                )]
            }
            _ => self.health.survey().map(|before| events(before, survey)).unwrap_or_default(),
        };
        texts.extend(self.troubles(survey));
        self.position = position.or(self.position);
        self.revision = self.revision.filter(|_| position.is_some());

        for text in texts {
            self.events.push_front((now, text));
        }
        self.events.truncate(EVENTS_MAX);

        self.series.add(now, &diagnosis.survey);
        self.health = Health::Surveyed(Rc::new(diagnosis));
    }
}

/// Describes what has happened between two surveys.
fn events(before: &Survey, after: &Survey) -> Vec<String> {
    let mut events = Vec::new();
    let started = |member: &Member| member.reading()?.metric("process_start_time_seconds");
    for member in &after.members {
        let event = match before.members.iter().find(|old| old.id == member.id) {
            // The earlier survey has reached no member, so it proves no addition.
            None if before.members.is_empty() => continue,
            None => "has been added",
            Some(old) if old.answer.is_some() && member.answer.is_none() => "has stopped answering",
            Some(old) if old.answer.is_none() && member.answer.is_some() => "answers",
            Some(old) if started(old).zip(started(member)).is_some_and(|(old, new)| new > old + 1.0) => {
                "has restarted"
            }
            Some(old) if old.is_learner && !member.is_learner => "has become a voter",
            Some(_) => continue,
        };
        events.push(format!("{} {event}", member.label()));
    }

    // Without the member list, a missing member may only be silent.
    if after.list_error.is_none() {
        let gone = before.members.iter().filter(|old| after.members.iter().all(|member| member.id != old.id));
        events.extend(gone.map(|old| format!("{} has been removed", old.label())));
    }

    match after.leader_id() {
        Some(id) if before.leader_id() != Some(id) => {
            events.push(format!("{} has become the leader", after.label_of(id)))
        }
        None if before.has_leader() && !after.has_leader() && after.answering().next().is_some() => {
            events.push("The cluster has lost its leader".into());
        }
        _ => {}
    }

    events
}

#[cfg(test)]
mod tests {
    use doctor::survey::{Answer, CallError, Reading};

    use super::*;

    /// A cluster with the members a:1 and b:1, of which one answers.
    fn cluster(id: u64, answering: &str) -> Diagnosis {
        let reading = Reading {
            status: Err(CallError(client::Error::DeadlineExceeded)),
            metrics: Err(String::new()),
            variables: Err(String::new()),
        };
        let member = |endpoint: &str| Member {
            client_urls: vec![format!("http://{endpoint}")],
            answer: (endpoint == answering).then(|| Answer::new(endpoint.to_owned(), reading.clone())),
            ..Member::default()
        };
        let members = vec![member("a:1"), member("b:1")];
        Diagnosis {
            survey: Survey { cluster_id: Some(id), members, ..Survey::default() },
            report: Report::default(),
        }
    }

    #[test]
    fn only_members_of_the_given_cluster_stand_in() {
        let mut record = Record::default();
        let given = ["a:1".to_owned()];
        let mut stand_ins = |diagnosis| {
            record.add(diagnosis, &given);
            record.stand_ins(&given)
        };
        assert_eq!(stand_ins(cluster(1, "a:1")), None);
        assert_eq!(stand_ins(cluster(1, "b:1")), Some(vec!["b:1".to_owned()]));
        assert_eq!(stand_ins(cluster(2, "b:1")), None);
    }
}
