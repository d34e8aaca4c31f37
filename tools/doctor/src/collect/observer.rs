//! Takes one survey after another.
//!
//! The connections, the token and the members' addresses outlive a survey. So a later one costs the cluster little, and
//! still finds the members when the given endpoints or the leader are gone.

use std::{convert::Infallible, time::Duration};

use client::{CallOptions, Config, EtcdError, Login};
use futures_util::future::{LocalBoxFuture, join_all};
use messages::limits::Use;
use proto::etcdserverpb::StatusResponse;
use tokio::time::{Instant, sleep};

use super::{
    LoginRefused, Options, add_notes, complete, differences, discover, handshake, log_in,
    probe::{Probe, Probes},
    proof, roles, with_known, witness,
};
use crate::{
    checks::nearly_full,
    survey::{Answer, CallError, Member, Survey},
};

/// The least time between two logins, or two thorough surveys, that nobody has asked for. Both cost the members much.
const COSTLY_PAUSE: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Two readings, the hashes and the certificates.
    Thorough,
    /// One reading, which is compared with that of the survey before. The hashes and certificates are those of the last
    /// thorough survey. It becomes thorough by itself if a member has started or come back since that one.
    Quick,
}

/// The outcome of one call of [`Observer::pulse`].
#[derive(Clone, Copy, Debug)]
pub struct Beat {
    /// True if the member is silent, or has another leader or other alarms than in the survey.
    pub has_changed: bool,
    /// `None` unless the member is the leader.
    pub revision: Option<i64>,
}

pub struct Observer {
    /// With the password, if there is one. A client with a password cannot be built without a leader.
    config: Config,
    options: Options,
    /// With a token in place of the password.
    probes: Probes,
    last: Survey,
    /// The probes that answered in the last survey, and the times of their last readings.
    answered: Vec<(Probe, Instant)>,
    thorough: Survey,
    /// True if a member has started or come back since `thorough`.
    is_outdated: bool,
    last_login: Option<Instant>,
}

impl Observer {
    #[must_use]
    pub fn new(config: &Config, options: Options) -> Observer {
        let config = Config { logger: session::logging::SILENT, disable_retries: true, ..config.clone() };
        let login = if has_password(&config) { Login::Anonymous } else { config.login.clone() };
        let probes = Probes::new(Config { login, ..config.clone() });
        Observer {
            config,
            options,
            probes,
            last: Survey::default(),
            answered: Vec::new(),
            thorough: Survey::default(),
            is_outdated: false,

            last_login: None,
        }
    }

    /// The Unix time of the last thorough survey.
    #[must_use]
    pub fn last_thorough(&self) -> i64 {
        self.thorough.now
    }

    /// The login of the surveys: a token, in place of a password.
    #[must_use]
    pub fn login(&self) -> &Login {
        &self.probes.config.login
    }

    /// Asks the configured endpoints, and the members that their member list names.
    ///
    /// # Errors
    /// A member has refused the password, or all the token. Every other failure is a fact in the survey.
    pub fn survey(&mut self, depth: Depth) -> LocalBoxFuture<'_, Result<Survey, LoginRefused>> {
        // An `async fn` would be compiled again in each crate that awaits it.
        Box::pin(async move {
            let known: Vec<Member> = self.last.members.iter().map(Member::as_listed).collect();
            let mut blank = Survey::default();
            let logs_in = depth == Depth::Thorough || self.last.login_error.is_some();
            if logs_in {
                self.log_in(&known, &mut blank).await?;
            }

            let mut survey = blank.clone();
            let mut answered =
                discover(&mut survey, &self.probes, &known, self.options, depth == Depth::Thorough).await;

            let may_log_in =
                has_password(&self.config) && self.last_login.is_none_or(|at| at.elapsed() > COSTLY_PAUSE);
            let needs_token = !logs_in && may_log_in && (lacks_token(&survey) || lacks_token(&self.last));
            if needs_token {
                self.log_in(&known, &mut blank).await?;
            }

            // If all time out, this process may have been the slow one, and the other rounds have nothing to do.
            let hangs = answered.is_empty() && survey.silent.iter().any(Member::is_hanging);
            let has_new_token = needs_token && blank.login_error.is_none();
            if hangs || has_new_token {
                survey = blank;
                answered =
                    discover(&mut survey, &self.probes, &known, self.options, depth == Depth::Thorough).await;
            }

            let is_refused = |(_, answer): (&Member, &Answer)| {
                answer.first.status.as_ref().is_err_and(|it| it.0.is_unknown_token())
            };
            if !answered.is_empty() && !has_password(&self.config) && survey.answering().all(is_refused) {
                return Err(LoginRefused(client::Error::of(EtcdError::InvalidToken)));
            }

            self.is_outdated |= survey.answering().any(|(member, _)| self.earlier(member).is_none());
            let is_rested =
                jiff::Timestamp::now().as_second() - self.thorough.now > COSTLY_PAUSE.as_secs() as i64;
            let is_due = self.is_outdated && (is_rested || self.thorough.answering().next().is_none());
            let is_thorough = depth == Depth::Thorough || is_due;

            self.add_settings(&mut survey, &answered, is_thorough).await;
            proof::gather(&mut survey, &answered, self.options).await;
            if is_thorough {
                complete(&mut survey, &mut answered, &self.probes.config, self.options).await;
                survey.keys = differences::find(&survey, &answered, &self.probes.config, self.options).await;
            } else {
                survey.keys.clone_from(&self.thorough.keys);
                self.continue_last(&mut survey, &answered).await;
            }
            survey.hidden_prefixes = self.hidden_prefixes(&survey, &answered).await;

            survey.now = jiff::Timestamp::now().as_second();
            if is_thorough {
                self.thorough = survey.clone();
                self.is_outdated = false;
            }
            survey.own_certificates = handshake::own_certificates(&self.config, survey.now);

            self.probes.keep_only(answered.iter().map(|(probe, _)| probe.clone()).collect());
            self.last = survey.clone();
            self.answered = answered;
            Ok(survey)
        })
    }

    /// Settings change only with a restart, so a quick survey asks only a member that has started.
    async fn add_settings(&self, survey: &mut Survey, answered: &[(Probe, Instant)], is_thorough: bool) {
        let call = CallOptions::with_timeout(self.options.timeout / 3);
        let add = async |member: &mut Member| {
            if !is_thorough && self.earlier(member).is_some() {
                let known = self.last.members.iter().find(|known| known.id == member.id);
                member.settings = known.and_then(|known| known.settings.clone());
                member.clients = known.and_then(|known| known.clients.clone());
            } else if let Some((probe, _)) =
                answered.iter().find(|(probe, _)| probe.member == Some(member.id))
            {
                member.settings = probe.settings(call).await;
                if member.reading().is_some_and(|it| it.has_refused_a_client()) {
                    member.clients = probe.clients(call).await;
                }
            }
        };
        join_all(survey.members.iter_mut().filter(|member| member.is_quorate() == Some(true)).map(add)).await;
    }

    /// The metrics name the fullest prefixes to anybody. A report names only those that a member confirms to this user.
    async fn hidden_prefixes(&self, survey: &Survey, answered: &[(Probe, Instant)]) -> Vec<String> {
        // A user who may read the settings is root, or needs no role.
        if survey.members.iter().any(|member| member.settings.is_some()) {
            return Vec::new();
        }

        let call = CallOptions::with_timeout(self.options.timeout / 3);
        let unless_reported = async |row: Use| {
            let answers = answered.iter().map(|(probe, _)| probe.reports_limits(&row.prefix, call));
            (!join_all(answers).await.contains(&true)).then_some(row.prefix)
        };
        join_all(nearly_full(survey).map(unless_reported)).await.into_iter().flatten().collect()
    }

    /// Adds the roles to the survey that was just taken.
    pub(crate) async fn add_roles(&self, survey: &mut Survey) {
        let has_passed = |probe: &&Probe| {
            survey.answering().any(|(member, answer)| probe.member == Some(member.id) && answer.has_passed())
        };
        let mut voters: Vec<&Probe> =
            self.answered.iter().map(|(probe, _)| probe).filter(has_passed).collect();
        if voters.is_empty() {
            // Its refusal gives the reason.
            voters.extend(witness(survey, &self.answered));
        }

        let call = CallOptions { require_leader: true, ..CallOptions::with_timeout(self.options.timeout) };
        survey.roles_error = roles::gather(&voters, call, &mut survey.roles).await.err().map(CallError);
    }

    /// Sends a `Status` call after each `pause` to the members that answered the last survey, until it is dropped. No member
    /// waits for another, and a further survey may run meanwhile.
    pub fn pulse<'a>(&self, pause: Duration, on_beat: &'a dyn Fn(Beat)) -> LocalBoxFuture<'a, Infallible> {
        let timeout = self.options.timeout / 3;
        let gist = |status: &StatusResponse| (status.leader, status.is_learner, status.errors.clone());
        let follow = |(probe, _): &(Probe, Instant)| {
            let (_, answer) = self.last.answering().find(|(member, _)| probe.member == Some(member.id))?;
            let before = gist(answer.last.status.as_ref().ok()?);
            let probe = probe.clone();
            Some(async move {
                loop {
                    sleep(pause).await;
                    let status = probe.status(CallOptions::with_timeout(timeout)).await.ok();
                    let has_changed = status.as_ref().is_none_or(|status| gist(status) != before);
                    let header =
                        status.and_then(|it| it.header.filter(|header| header.member_id == it.leader));
                    on_beat(Beat { has_changed, revision: header.map(|header| header.revision) });
                }
            })
        };
        let members = join_all(self.answered.iter().filter_map(follow));
        Box::pin(async {
            let _: Vec<Infallible> = members.await;
            std::future::pending().await
        })
    }

    /// Keeps the old token if no member can give a new one.
    async fn log_in(&mut self, known: &[Member], survey: &mut Survey) -> Result<(), LoginRefused> {
        let mut config = Config { endpoints: with_known(&self.config, known), ..self.config.clone() };
        log_in(&mut config, survey).await?;
        if has_password(&self.config) && survey.login_error.is_none() {
            self.last_login = Some(Instant::now());
            self.probes = Probes::new(Config { login: config.login, ..self.config.clone() });
        }
        Ok(())
    }

    /// Returns the member's answer in the last survey, unless it has restarted since. That resets its counters.
    fn earlier(&self, member: &Member) -> Option<&Answer> {
        let (_, answer) = self.last.answering().find(|(known, _)| known.id == member.id)?;
        let [then, now] = [&answer.last, member.reading()?].map(|it| it.metric("process_start_time_seconds"));
        let is_same_process = (then.unwrap_or(0.0) - now.unwrap_or(0.0)).abs() <= 1.0;
        is_same_process.then_some(answer)
    }

    /// Adds the notes and whether a call needs a user. The rest comes from earlier surveys.
    async fn continue_last(&self, survey: &mut Survey, answered: &[(Probe, Instant)]) {
        if let Some(witness) = witness(survey, answered) {
            let call = CallOptions::with_timeout(self.options.timeout / 3);
            let has_notes = survey.members.iter().any(|member| member.is_quorate() == Some(true));
            let notes = async { if has_notes { witness.notes(call).await } else { None } };

            // Go etcd logs a warning for each call whose certificate it ignores.
            let is_logged = survey.members.iter().any(|member| member.is_quorate() == Some(false))
                && self.config.tls.as_ref().is_some_and(|tls| tls.connector.settings().has_certificate());
            let needs_user =
                async { if is_logged { None } else { witness.needs_user(&self.probes.config, call).await } };

            let (notes, needs_user) = tokio::join!(notes, needs_user);
            add_notes(survey, notes.unwrap_or_default());
            survey.needs_user = needs_user.or(self.last.needs_user);
        }

        let time = |all: &[(Probe, Instant)], id: u64| {
            all.iter().find(|(probe, _)| probe.member == Some(id)).map(|(_, at)| *at)
        };
        for member in survey.members.iter_mut().chain(&mut survey.silent) {
            let mut all = self.thorough.members.iter().chain(&self.thorough.silent);
            let checked = all.find(|it| (it.id, &it.name) == (member.id, &member.name));
            member.handshakes = checked.map(|it| it.handshakes.clone()).unwrap_or_default();

            let earlier = self.earlier(member);
            let Some(answer) = &mut member.answer else { continue };
            let hash = checked.and_then(|it| Some(it.answer.as_ref()?.hash.clone()));
            answer.hash = hash.unwrap_or(Err("it did not answer when the hashes were compared".into()));
            if let Some(old) = earlier
                && let Some((now, then)) = time(answered, member.id).zip(time(&self.answered, member.id))
            {
                answer.first = old.last.clone();
                answer.interval = now.duration_since(then);
            }
        }
    }
}

fn has_password(config: &Config) -> bool {
    matches!(config.login, Login::Password { .. })
}

/// True if a new token would have given more answers.
fn lacks_token(survey: &Survey) -> bool {
    let refusals = survey.answering().filter_map(|(_, answer)| answer.last.status.as_ref().err());
    let passages = survey.answering().filter_map(|(_, answer)| answer.passage.as_ref()?.as_ref().err());
    refusals.chain(passages).chain(&survey.list_error).any(|CallError(error)| {
        error.is_unknown_token() || error.is(EtcdError::OldAuthRevision) || error.lacks_user()
    })
}
