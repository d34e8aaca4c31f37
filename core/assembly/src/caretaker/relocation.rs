//! Updates the peer URLs of a member under `auto` that has started with its data at a new address.
//!
//! The registered URLs stay if the member still answers there. They are also left alone after they have matched once,
//! because an operator may run `member update` ahead of a restart.

use super::{
    Context, Event,
    step::{Step, StepKind, placeholder_urls},
};
use crate::{
    Auto, LOOKUP_TIMEOUTS, Urls,
    round::{Answer, Round},
};
use state::member::Change;

#[derive(Debug, Default)]
pub(super) struct Relocation {
    is_settled: bool,
    round: Option<Round>,
    next_round_ms: u64,
    proposed: Option<Step>,
}

impl Relocation {
    pub fn round_mut(&mut self) -> Option<&mut Round> {
        self.round.as_mut()
    }

    pub fn tick(&mut self, auto: &Auto, cx: &mut Context<'_>) {
        let (query, members) = (cx.query(), cx.member.state().members());
        let Some(own) = members.get(query.member_id).filter(|_| cx.member.is_published()) else { return };
        cx.out.events.extend(self.proposed.take_if(|step| step.has_taken_effect(members)).map(Event::Step));
        self.is_settled |= own.peer_urls == auto.peer_urls;
        if self.is_settled && own.peer_urls != placeholder_urls(own.id) {
            return;
        }
        if self.round.is_none() && cx.now_ms >= self.next_round_ms {
            self.next_round_ms = cx.now_ms + LOOKUP_TIMEOUTS * auto.election_ms;
            let hosts = [&own.peer_urls, &auto.peer_urls].into();
            self.round = Some(cx.out.requests.start_round(hosts, &query, auto.election_ms));
        }
        let Some(round) = self.round.take_if(|round| round.is_complete()) else { return };
        let answers_at = |urls: &Urls| matches!(round.answers.get(urls), Some(Answer::Member(report)) if report.member_id == own.id);
        let is_free =
            members.validate(&Change::Update { id: own.id, peer_urls: auto.peer_urls.clone() }).is_ok();
        // The default of --initial-advertise-peer-urls is no address for peers.
        let is_default = auto.peer_urls == ["http://localhost:2380"];
        self.is_settled = is_default || answers_at(&own.peer_urls);
        if !self.is_settled && is_free && answers_at(&auto.peer_urls) {
            let step = Step { peer_urls: auto.peer_urls.clone(), ..Step::new(StepKind::Relocate, own) };
            if step.conf_change().is_some_and(|change| cx.member.propose_change(change).is_ok()) {
                self.proposed = Some(step);
            }
        }
    }
}
