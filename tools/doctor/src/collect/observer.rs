//! Takes one survey after another.
//!
//! The connections, the token and the members' addresses outlive a survey. So a later one costs the cluster little, and
//! still finds the members when the given endpoints or the leader are gone.

use client::{CallOptions, Code, Config, Login};
use futures_util::future::join_all;
use proto::etcdserverpb::StatusResponse;
use tokio::time::Instant;

use super::{
    LoginRefused, Options, add_notes, complete, discover, handshake, log_in,
    probe::{NEEDS_LOGIN, Probe, Probes},
    with_known, witness,
};
use crate::survey::{Answer, Member, Survey};

const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
const OLD_TOKEN: &str = "etcdserver: revision of auth store is old";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Two readings, the hashes and the certificates.
    Thorough,
    /// One reading, which is compared with that of the survey before. The hashes and certificates are that survey's too.
    Quick,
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
}

impl Observer {
    #[must_use]
    pub fn new(config: &Config, options: Options) -> Observer {
        let config = Config { logger: ctl::SILENT_LOGGER, disable_retries: true, ..config.clone() };
        let login = if has_password(&config) { Login::Anonymous } else { config.login.clone() };
        let probes = Probes::new(Config { login, ..config.clone() });
        Observer { config, options, probes, last: Survey::default(), answered: Vec::new() }
    }

    /// Asks the configured endpoints, and the members that their member list names.
    ///
    /// # Errors
    /// A member has refused the password, or all the token. Every other failure is a fact in the survey.
    pub async fn survey(&mut self, depth: Depth) -> Result<Survey, LoginRefused> {
        let known: Vec<Member> = self.last.members.iter().map(Member::as_listed).collect();
        let mut blank = Survey::default();
        let logs_in = depth == Depth::Thorough || self.last.login_error.is_some();
        if logs_in {
            self.log_in(&known, &mut blank).await?;
        }
        let mut survey = blank.clone();
        let mut answered = discover(&mut survey, &self.probes, &known, self.options).await;
        let needs_token = !logs_in && has_password(&self.config) && lacks_token(&survey);
        if needs_token {
            self.log_in(&known, &mut blank).await?;
        }
        // If all time out, this process may have been the slow one, and the other rounds have nothing to do.
        let hangs =
            answered.is_empty() && survey.silent.iter().flat_map(|it| &it.silence).any(|it| it.is_hanging);
        if hangs || needs_token && blank.login_error.is_none() {
            survey = blank;
            answered = discover(&mut survey, &self.probes, &known, self.options).await;
        }
        let is_refused = |(_, answer): (&Member, &Answer)| {
            answer.first.status.as_ref().is_err_and(|it| it.ends_with(INVALID_TOKEN))
        };
        if !answered.is_empty() && !has_password(&self.config) && survey.answering().all(is_refused) {
            return Err(LoginRefused(client::Error::etcd(Code::Unauthenticated, INVALID_TOKEN)));
        }
        if depth == Depth::Thorough {
            complete(&mut survey, &answered, &self.probes.config, self.options).await;
            answered.iter_mut().for_each(|(_, at)| *at += self.options.observe);
        } else {
            self.continue_last(&mut survey, &answered).await;
        }
        survey.now = jiff::Timestamp::now().as_second();
        survey.own_certificate = handshake::own_certificate(&self.config, survey.now);
        self.probes.keep_only(answered.iter().map(|(probe, _)| probe.clone()).collect());
        (self.last, self.answered) = (survey.clone(), answered);
        Ok(survey)
    }

    /// True if a member that answered the last survey is silent now, or has another leader or other alarms. It costs each
    /// member one `Status` call.
    pub async fn has_changed(&self) -> bool {
        let call = CallOptions::with_timeout(self.options.timeout / 3);
        let gist = |status: &StatusResponse| (status.leader, status.is_learner, status.errors.clone());
        let differs = async |(probe, _): &(Probe, Instant)| {
            let answer = self.last.answering().find(|(_, answer)| answer.endpoint == probe.endpoint);
            let Some(Ok(before)) = answer.map(|(_, answer)| &answer.last.status) else { return false };
            probe.status(call).await.as_ref().ok().map(gist) != Some(gist(before))
        };
        join_all(self.answered.iter().map(differs)).await.contains(&true)
    }

    /// Keeps the old token if no member can give a new one.
    async fn log_in(&mut self, known: &[Member], survey: &mut Survey) -> Result<(), LoginRefused> {
        let mut config = Config { endpoints: with_known(&self.config, known), ..self.config.clone() };
        log_in(&mut config, survey).await?;
        if has_password(&self.config) && survey.login_error.is_none() {
            self.probes = Probes::new(Config { login: config.login, ..self.config.clone() });
        }
        Ok(())
    }

    /// Adds the notes, and takes from the last survey all that a quick one does not ask for.
    async fn continue_last(&self, survey: &mut Survey, answered: &[(Probe, Instant)]) {
        let has_notes = survey.members.iter().any(|member| member.is_quorate() == Some(true));
        if let Some(witness) = witness(survey, answered).filter(|_| has_notes) {
            let notes = witness.notes(CallOptions::with_timeout(self.options.timeout / 3)).await;
            add_notes(survey, notes.unwrap_or_default());
        }
        survey.needs_user = survey.needs_user.or(self.last.needs_user);
        let time = |all: &[(Probe, Instant)], endpoint: &str| {
            all.iter().find(|(probe, _)| probe.endpoint == endpoint).map(|(_, at)| *at)
        };
        for member in survey.members.iter_mut().chain(&mut survey.silent) {
            let mut before = self.last.members.iter().chain(&self.last.silent);
            let Some(before) = before.find(|it| (it.id, &it.name) == (member.id, &member.name)) else {
                continue;
            };
            member.handshakes = before.handshakes.clone();
            let Some(answer) = &mut member.answer else { continue };
            answer.hash = Err("it has started since the hashes were compared".into());
            let started = "process_start_time_seconds";
            // A restart resets the counters, and may have replaced the data.
            if let Some(old) =
                before.answer.as_ref().filter(|old| old.last.metric(started) == answer.last.metric(started))
                && let Some((now, then)) =
                    time(answered, &answer.endpoint).zip(time(&self.answered, &old.endpoint))
            {
                (answer.first, answer.interval) = (old.last.clone(), now.duration_since(then));
                answer.hash = old.hash.clone();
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
    refusals
        .chain(&survey.list_error)
        .any(|it| [INVALID_TOKEN, OLD_TOKEN, NEEDS_LOGIN].iter().any(|end| it.ends_with(end)))
}
