//! Updates the registered peer URLs of a member in `auto` mode that has started with its data at a new address.
//!
//! The registered URLs are kept if the member still answers there. They are also left alone once they have matched the
//! advertised ones, because an operator may run `member update` ahead of a restart. The exception is a sole voter at a
//! URL such as `localhost`, which a restore registers by default. That URL is replaced, since no other host can use it.
//!
//! A member proposes the update itself once it has caught up. It may never catch up, because snapshots go to the registered
//! URLs. So a starting member also sends its URLs to the leader, which makes the same checks and proposes the update for it.

use super::{
    Context, Event,
    obstacle::Obstacle,
    step::{Step, StepKind, placeholder_urls},
};
use crate::{
    Auto, LOOKUP_TIMEOUTS, Urls,
    round::{Answer, Round},
};
use notation::Url;
use state::{
    Membership,
    member::{Member, peer_urls},
};
use std::{collections::BTreeMap, net::IpAddr};
use units::{MemberId, Time};

/// True if every URL is `localhost`, a loopback address or an unspecified address, which no other host can dial.
pub(super) fn are_local(urls: &[String]) -> bool {
    let is_local = |url: Url| {
        url.host() == "localhost"
            || url.host().parse().is_ok_and(|ip: IpAddr| ip.is_loopback() || ip.is_unspecified())
    };
    urls.iter().all(|url| Url::parse(url).is_ok_and(is_local))
}

/// Refuses a joining host on another machine if the local member is registered only at loopback URLs, because that host
/// could not dial the local member.
pub(super) fn check_reachable(local: &member::Member, applicant: &[String]) -> Result<(), Obstacle> {
    match local.state().members().get(local.settings().member_id) {
        Some(own) if are_local(&own.peer_urls) && !are_local(applicant) => {
            Err(Obstacle::LeaderLocal { name: own.name_or_id(), urls: own.peer_urls.clone() })
        }
        _ => Ok(()),
    }
}

#[derive(Debug, Default)]
pub(super) struct Relocation {
    /// True once the local member's registered URLs are known to be right.
    is_settled: bool,
    /// The peer URLs that members advertise, by member ID, where they differ from the URLs registered in the membership.
    advertised: BTreeMap<MemberId, Urls>,
    round: Option<Round>,
    next_round_at: Time,
    proposed: Option<Step>,
}

impl Relocation {
    pub fn round_mut(&mut self) -> Option<&mut Round> {
        self.round.as_mut()
    }

    /// Records the peer URLs that member `id` advertises, if they are valid and differ from its registered ones.
    pub fn on_advertised_urls(&mut self, id: MemberId, urls: Urls, members: &Membership) {
        // Ignore the default of --initial-advertise-peer-urls, which no peer can dial.
        if members.get(id).is_some_and(|member| member.attributes.is_auto && member.peer_urls != urls)
            && urls != ["http://localhost:2380"]
            && peer_urls(&urls).as_ref() == Ok(&urls)
        {
            self.advertised.insert(id, urls);
        }
    }

    pub fn tick(&mut self, auto: &Auto, cx: &mut Context<'_>) {
        let query = cx.query();
        let members = cx.member.state().members();
        let Some(own) = members.get(query.member_id) else { return };
        if !cx.member.is_published() {
            return;
        }

        if let Some(step) = self.proposed.take_if(|step| step.has_taken_effect(members)) {
            cx.out.events.push(Event::Step(step));
        }

        self.is_settled |= own.peer_urls == auto.peer_urls;
        if !self.is_settled || own.peer_urls == placeholder_urls(own.id) {
            self.on_advertised_urls(own.id, auto.peer_urls.clone(), members);
        }

        if self.round.is_none() && !self.advertised.is_empty() && cx.now >= self.next_round_at {
            self.next_round_at = cx.now + LOOKUP_TIMEOUTS * auto.election_ms;
            let registered = self.advertised.keys().filter_map(|id| Some(&members.get(*id)?.peer_urls));
            let hosts = registered.chain(self.advertised.values()).collect();
            self.round = Some(cx.out.requests.start_round(hosts, &query, auto.election_ms));
        }

        let Some(round) = self.round.take_if(|round| round.is_complete()) else { return };
        // Whether member `id` has answered the status query at `urls`; `None` if no query was sent to those URLs.
        let answers_at = |id: MemberId, urls: &Urls| {
            Some(matches!(round.answers.get(urls)?, Answer::Member(report) if report.member_id == id))
        };
        let is_sole_voter = members.voters().map(|voter| voter.id).eq([own.id]);
        let stays = |member: &Member| {
            let is_useless = is_sole_voter && member.id == own.id && are_local(&member.peer_urls);
            Some(answers_at(member.id, &member.peer_urls)? && !is_useless)
        };
        self.is_settled |= stays(own) == Some(true);

        let step = std::mem::take(&mut self.advertised).into_iter().find_map(|(id, peer_urls)| {
            let member = members.get(id)?;
            let has_moved = answers_at(id, &peer_urls)? && !stays(member)?;
            if !has_moved {
                return None;
            }

            let has_address =
                |other: &&Member| other.id != id && other.peer_urls.iter().any(|url| peer_urls.contains(url));
            match members.iter().find(has_address) {
                // Another member is still registered at the moved member's new address, so that other member has died or
                // moved too. Peer URLs must be unique, so first give the other member a placeholder URL.
                Some(owner) => owner.attributes.is_auto.then(|| Step::new(StepKind::Vacate, owner)),
                None => Some(Step { peer_urls, ..Step::new(StepKind::Relocate, member) }),
            }
        });

        if let Some(change) = step.as_ref().and_then(Step::conf_change)
            && cx.member.propose_change(change).is_ok()
        {
            self.proposed = step;
        }
    }
}
