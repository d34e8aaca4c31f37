//! The steps of taking a [`Survey`].
//!
//! The work has rounds: the member list, a first reading of every member, the proofs, and a second reading with the hashes.
//! Within a round all members are asked at once, and a round waits for a third of the timeout at most. So a member that
//! hangs takes no time from the others. If the data differs, a last round compares the keys.

mod differences;
mod handshake;
mod hashes;
mod observer;
mod probe;
mod proof;
mod roles;
mod visit;

use std::time::Duration;

use client::{CallOptions, Client, Code, Config, EtcdError, Login, endpoint::Endpoint, method};
use futures_util::future::{join_all, select_ok};
use messages::members::MemberNote;
use proto::etcdserverpb as pb;
use tokio::time::Instant;
use units::MemberId;

use crate::survey::{Answer, CallError, Member, PortState, Silence, Survey};
pub use observer::{Beat, Depth, Observer};
use probe::{Listing, Probe, Probes};
use visit::{Visit, join_ports, spread, visit};

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Three times the longest wait for one round of requests.
    pub timeout: Duration,
    /// The longest wait for the hashes, and again for the keys that differ.
    pub compare_timeout: Duration,
    /// The time between the two readings.
    pub observe: Duration,
    /// A database with more bytes in use is not hashed, because Go etcd cannot commit while it hashes. The search
    /// for keys that differ ends after as many bytes of one member.
    pub hash_bytes_max: u64,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot log in: {0}")]
pub struct LoginRefused(pub client::Error);

/// Adds the member list and the first readings. Returns each answer's probe and time. `known` are the members of an
/// earlier survey; they stand in if the given endpoints fail.
async fn discover(
    survey: &mut Survey,
    probes: &Probes,
    known: &[Member],
    options: Options,
    is_thorough: bool,
) -> Vec<(Probe, Instant)> {
    let config = &probes.config;
    let round = || CallOptions::with_timeout(options.timeout / 3);
    let given = probes.to(&config.endpoints).await;
    let asked = probes.to(&with_known(config, known)).await;

    let follow = async |asked: &[Probe]| {
        let listing = list(asked, round()).await.map(|listing| listing.with_urls_of(known));
        let is_given = |url: &&String| given.iter().any(|probe| is_same_port(&probe.endpoint, url));
        let urls = listing
            .as_ref()
            .map_or(known, |listing| &listing.members)
            .iter()
            .flat_map(|member| &member.client_urls);
        let is_safe = |url: &&String| session::check_advertised(config, url).is_ok();
        let urls: Vec<String> = urls.filter(|url| !is_given(url)).filter(is_safe).cloned().collect();
        (listing, visit(&probes.to(&urls).await, round()).await)
    };
    let (mut given_visits, (mut listing, mut advertised_visits)) =
        tokio::join!(visit(&given, round()), follow(&asked));

    // The cluster is that of most given endpoints, or else of the first, whichever has been faster with its list.
    let at = |id| given_visits.iter().filter(move |visit| visit.cluster_id() == id);
    survey.cluster_id =
        given_visits.iter().rev().filter_map(Visit::cluster_id).max_by_key(|id| at(Some(*id)).count());
    if listing.as_ref().is_ok_and(|listing| survey.cluster_id.is_some_and(|id| id != listing.cluster_id)) {
        let own: Vec<Probe> = at(survey.cluster_id).map(|visit| visit.probe.clone()).collect();
        (listing, advertised_visits) = follow(&own).await;
    }

    match listing {
        Ok(listing) => {
            survey.cluster_id = Some(listing.cluster_id);
            survey.members = listing.members;
        }
        Err(reason) => {
            survey.list_error = Some(reason);
            survey.members = known.to_vec();
        }
    }

    for member in &mut survey.members {
        if let Some(reason) =
            member.client_urls.iter().find_map(|url| session::check_advertised(config, url).err())
        {
            member.silence = Some(Silence { reason: reason.into(), port: PortState::Unreached });
        }
    }

    // A member that no visit has reached may be behind a balancer.
    let is_met = |member: &Member| {
        given_visits.iter().chain(&advertised_visits).any(|it| it.probe.member == Some(member.id))
    };
    if survey.list_error.is_some() || !survey.members.iter().all(is_met) {
        let may_be_shared = |probe: &&Probe| {
            let urls = survey.members.iter().flat_map(|member| &member.client_urls);
            probe.is_shared.get()
                || is_thorough && urls.filter(|url| is_same_port(url, &probe.endpoint)).count() != 1
        };
        let balancers = given_visits
            .iter()
            .filter(|it| it.cluster_id().is_some())
            .map(|it| &it.probe)
            .filter(may_be_shared);
        let others = join_all(balancers.map(|probe| spread(probe, probes, round))).await;
        given_visits.extend(others.into_iter().flatten());
    }

    let answered = place_all(survey, given_visits, advertised_visits);
    if survey.list_error.is_some() {
        add_known_peers(survey);
    }
    survey.members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
    answered
}

/// The given endpoints, and those that the known members advertise.
fn with_known(config: &Config, known: &[Member]) -> Vec<String> {
    let is_new = |url: &&String| config.endpoints.iter().all(|given| !is_same_port(given, url));
    let urls = known.iter().flat_map(|member| &member.client_urls).filter(is_new);
    config
        .endpoints
        .iter()
        .chain(urls.filter(|url| session::check_advertised(config, url).is_ok()))
        .cloned()
        .collect()
}

/// Exchanges the password for one token, which all members accept. Without an answer, the survey goes on without a user.
async fn log_in(config: &mut Config, survey: &mut Survey) -> Result<(), LoginRefused> {
    let Login::Password { user: name, password } = config.login.clone() else { return Ok(()) };
    config.login = Login::Anonymous;

    let call = if config.dial_timeout.is_zero() {
        CallOptions::default()
    } else {
        CallOptions::with_timeout(config.dial_timeout)
    };
    let client = Client::connect(config.clone()).await.map_err(LoginRefused)?;

    // A learner refuses a login at once, and so does a member without a leader. The next attempt goes to the next endpoint.
    for _ in &config.endpoints {
        let request = pb::AuthenticateRequest { name: name.clone(), password: password.clone() };
        match client.call(&method::AUTHENTICATE, CallOptions { require_leader: true, ..call }, request).await
        {
            Ok(response) => {
                config.login = Login::Token(response.token);
                survey.needs_user = Some(true);
            }
            Err(error) if error.is(EtcdError::AuthNotEnabled) => survey.needs_user = Some(false),
            Err(error) if error.code() == Some(Code::InvalidArgument) => return Err(LoginRefused(error)),
            Err(error) => {
                survey.login_error = Some(format!("{error}; a login needs a leader"));
                continue;
            }
        }
        survey.login_error = None;
        break;
    }
    Ok(())
}

fn is_same_port(a: &str, b: &str) -> bool {
    Endpoint::parse(a).address == Endpoint::parse(b).address
}

/// Returns the first list from a member with a leader, or else any. A member without a leader may have an old one.
async fn list(probes: &[Probe], call: CallOptions) -> Result<Listing, CallError> {
    if probes.is_empty() {
        return Err(CallError(client::Error::Plain("no endpoint is usable".into())));
    }

    let ask = |require_leader| {
        select_ok(
            probes.iter().map(move |probe| Box::pin(probe.list(CallOptions { require_leader, ..call }))),
        )
    };
    // Both requests share one deadline, so the fallback must run while the other is awaited.
    let mut any = std::pin::pin!(futures_util::future::maybe_done(ask(false)));
    let current = tokio::select! {
        current = ask(true) => current,
        never = async { any.as_mut().await; std::future::pending().await } => never,
    };

    if let Ok((listing, _)) = current {
        return Ok(listing);
    }
    any.as_mut().await;
    any.take_output().expect("the future is done").map(|(listing, _)| listing)
}

fn place_all(survey: &mut Survey, given: Vec<Visit>, advertised: Vec<Visit>) -> Vec<(Probe, Instant)> {
    let visits = given.into_iter().map(|visit| (visit, true));
    let mut visits: Vec<_> = visits.chain(advertised.into_iter().map(|visit| (visit, false))).collect();
    join_ports(&mut visits);

    // A member's answer is that of its best endpoint: one with a status, and then one of its own.
    visits.sort_by_key(|(visit, _)| (visit.cluster_id().is_none(), visit.probe.is_shared.get()));
    visits.into_iter().filter_map(|(visit, is_given)| place(survey, visit, is_given)).collect()
}

/// Records a visit at the member that it has reached. Returns the probe and the time if this is that member's answer.
fn place(
    survey: &mut Survey,
    Visit { probe, at, reading }: Visit,
    is_given: bool,
) -> Option<(Probe, Instant)> {
    let endpoint = probe.endpoint.clone();
    let advertises = |member: &&mut Member| member.client_urls.iter().any(|url| is_same_port(url, &endpoint));
    let reading = match reading {
        Ok(reading) => reading,
        Err(silence) => {
            let mut owners = survey.members.iter_mut().filter(advertises).peekable();
            if owners.peek().is_none() {
                let name = endpoint.clone();
                let client_urls = vec![endpoint.clone()];
                survey.silent.push(Member { name, client_urls, silence: Some(silence), ..Member::default() });
            } else {
                for owner in owners.filter(|owner| owner.answer.is_none()) {
                    owner.silence = Some(silence.clone());
                }
            }
            return None;
        }
    };

    if let Some(cluster_id) = reading.header().map(|header| header.cluster_id)
        && *survey.cluster_id.get_or_insert(cluster_id) != cluster_id
    {
        for owner in survey.members.iter_mut().filter(advertises) {
            owner.foreign_cluster = Some(cluster_id);
        }
        if is_given {
            survey.foreign.push((endpoint, cluster_id));
        }
        return None;
    }

    let id = reading.id()?;
    if is_given && survey.members.iter().all(|member| member.id != id) {
        let name = reading.variables.as_ref().ok().and_then(|variables| variables.arguments.value("name"));
        let name = name.map_or_else(
            || if probe.is_shared.get() { notation::hex(id) } else { endpoint.clone() },
            str::to_owned,
        );
        let is_learner = reading.is_learner();
        survey.members.push(Member { id, name, is_learner, ..Member::default() });
    }

    let member = survey.members.iter_mut().find(|member| member.id == id && member.answer.is_none())?;
    member.answer = Some(Answer { is_shared: probe.is_shared.get(), ..Answer::new(endpoint, reading) });
    member.silence = None;
    Some((probe, at))
}

/// Adds the members of which the metrics give only the ID, as they do since 3.6.
fn add_known_peers(survey: &mut Survey) {
    let Some(metrics) = survey.leader().into_iter().chain(&survey.members).find_map(Member::metrics) else {
        return;
    };

    let ids: Vec<u64> =
        metrics.raised("etcd_network_known_peers").filter_map(|peer| peer.id("Remote")).collect();
    for id in ids {
        if survey.members.iter().all(|member| member.id != id) {
            let silence =
                Some(Silence { reason: "its client URL is unknown".into(), port: PortState::Unreached });
            survey.members.push(Member { id, name: notation::hex(id), silence, ..Member::default() });
        }
    }
}

/// Returns a member to ask about the whole cluster: one with a leader, if there is one.
fn witness<'a>(survey: &Survey, answered: &'a [(Probe, Instant)]) -> Option<&'a Probe> {
    let (member, _) =
        survey.answering().find(|(_, answer)| answer.last.has_leader()).or(survey.answering().next())?;
    answered.iter().map(|(probe, _)| probe).find(|probe| probe.member == Some(member.id))
}

pub(crate) fn add_notes(survey: &mut Survey, notes: Vec<MemberNote>) {
    for MemberNote { id, name, note, is_replaceable, .. } in notes {
        match survey.members.iter_mut().find(|member| id == Some(MemberId(member.id))) {
            Some(member) => {
                member.note = Some(note);
                member.is_replaceable = is_replaceable;
            }
            None => survey.newcomers.push((name, note)),
        }
    }
}

/// Adds the second readings, the hashes, the handshakes, the notes, the rivals, and whether a call needs a user.
async fn complete(survey: &mut Survey, answered: &mut [(Probe, Instant)], config: &Config, options: Options) {
    let round = || CallOptions::with_timeout(options.timeout / 3);
    let known = &*survey;
    let call = round();
    let reread = async |(probe, at): &(Probe, Instant)| {
        tokio::time::sleep_until(*at + options.observe).await;
        (probe.read(round()).await, at.elapsed())
    };
    let witness = witness(known, answered);
    let disputing = answered.iter().filter(|(probe, _)| {
        let own = known.answering().find(|(member, _)| probe.member == Some(member.id));
        own.is_some_and(|(_, it)| it.last.metric("quorate_rival_clusters") > Some(0.0))
    });

    let (readings, hashes, handshakes, needs_user, notes, rivals) = tokio::join!(
        join_all(answered.iter().map(reread)),
        hashes::gather(known, answered, options),
        join_all(
            known.members.iter().chain(&known.silent).map(|member| handshake::all(member, config, call))
        ),
        async {
            if known.needs_user.is_some() {
                known.needs_user
            } else {
                witness?.needs_user(config, call).await
            }
        },
        async { witness?.notes(call).await },
        join_all(disputing.map(|(probe, _)| probe.rival_members(call))),
    );

    survey.needs_user = needs_user;
    survey.rival_members = rivals.into_iter().max_by_key(Vec::len).unwrap_or_default();
    add_notes(survey, notes.unwrap_or_default());

    for (member, handshakes) in survey.members.iter_mut().chain(&mut survey.silent).zip(handshakes) {
        member.handshakes = handshakes;
        let Some(answer) = &mut member.answer else { continue };
        let Some(at) = answered.iter().position(|(probe, _)| probe.member == Some(member.id)) else {
            continue;
        };

        if let (Ok(reading), interval) = &readings[at]
            && reading.id() == Some(member.id)
        {
            answer.last = reading.clone();
            answer.interval = *interval;
            let (_, read_at) = &mut answered[at];
            *read_at += *interval;
        }
        if let Some(hash) = hashes.get(at) {
            answer.hash = hash.clone();
        }
    }
}
