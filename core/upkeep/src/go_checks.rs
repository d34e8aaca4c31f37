//! Finds out which permission checks the peers make when they apply an entry ([`ApplyChecks`]), while the cluster
//! version is below 3.7. The checks differ between patch releases of Go etcd, and all members must make the same ones.
//!
//! Go members cannot adapt, so the Quorate members adopt their checks. If no Go member answers, the Quorate members agree
//! on the checks that any of them has observed on a Go member most recently. They keep those after the last Go member has
//! left, so that a Go member can return, and so that a member that replays old entries gets the same keys.

use crate::{Context, Event, Outputs, Response, members, poll::Poll, status};
use call::peer::Versions;
use messages::{
    apply_checks::{self, ApplyChecks, Choice},
    process::{self, Status},
};
use std::cmp::Reverse;
use units::{Index, Time};

/// Election timeouts between two polls of the peers' etcd versions. A member's start triggers a poll sooner. The poll is
/// repeated because a peer may have missed the last one.
const INTERVAL_TIMEOUTS: u64 = 10;
const REPORT_INTERVAL_MS: u64 = 60_000;

#[derive(Debug)]
struct Peer {
    name: String,
    urls: Vec<String>,
    /// True once the peer has answered Quorate's status request with 404, which marks it as Go etcd.
    is_go: bool,
}

#[derive(Debug, Default)]
struct Round {
    /// The value of the counter [`member::ApplyRule::changes`] when this poll of the peers' versions began. The counter
    /// rises whenever a peer may have switched to another etcd release.
    asked_at: u64,
    /// The peers whose response is awaited.
    pending: Poll<Peer>,
    has_asked_seeds: bool,
    /// The name and version of each Go member.
    go: Vec<(String, String)>,
    /// The permission checks that each answering Go member makes when it applies an entry. They follow from its etcd release.
    fixed: Vec<ApplyChecks>,
    /// The permission checks that each of the other Quorate members has chosen to make when it applies an entry.
    choices: Vec<Choice>,
}

impl Round {
    fn ask(&mut self, peer: Peer, cx: &Context<'_>, out: &mut Outputs) {
        let path = if peer.is_go { "/version" } else { process::PATH };
        let token = status::get(&peer.urls, path, cx.member.settings().election_ms, cx, out);
        self.pending.add(peer, token);
    }

    fn has_answer(&self) -> bool {
        !self.fixed.is_empty() || !self.choices.is_empty()
    }

    /// Chooses the permission checks that this member makes when it applies an entry, to match its Go peers. If those
    /// differ, it follows the largest group, and in a tie the group with the fewest checks, which rejects fewer writes.
    /// If no Go peer has answered, it takes the checks that any Quorate member has observed on a Go member most recently.
    fn choose(&self, own: Choice, commit: Index) -> Choice {
        let known = self.choices.iter().copied().fold(own, Choice::max);
        let support = |checks: &ApplyChecks| {
            (self.fixed.iter().filter(|other| *other == checks).count(), Reverse(*checks))
        };
        match self.fixed.iter().copied().max_by_key(support) {
            Some(checks) if checks != known.checks || known.seen_at == Index::ZERO => {
                Choice { seen_at: commit.max(known.seen_at.saturating_add(1)), checks }
            }
            _ => known,
        }
    }
}

#[derive(Debug)]
pub struct GoChecks {
    /// The peer URLs from the command-line flags, by which a joining member has found the cluster. They are asked for
    /// their version if no peer in the local membership answers, because that may list only members that have since left.
    seeds: Vec<Vec<String>>,
    is_stored: bool,
    /// True if `--force-new-cluster` has acted on this data.
    was_forced: bool,
    round: Option<Round>,
    /// The value of the counter [`member::ApplyRule::changes`] when the last poll of the peers' versions began. The
    /// counter rises whenever a peer may have switched to another etcd release, which triggers a new poll.
    last_asked_at: Option<u64>,
    /// When the peers are next asked for their versions. They are asked sooner if a member starts before then.
    next_round_at: Time,
    next_report_at: Time,
}

impl GoChecks {
    pub fn new(findings: &crate::Findings, member: &mut member::Member) -> GoChecks {
        let stored = findings.apply_checks;
        member.resume_apply_rule(stored.unwrap_or_default());
        GoChecks {
            seeds: findings.seeds.clone(),
            was_forced: findings.was_forced,
            is_stored: stored.is_some(),
            round: None,
            last_asked_at: None,
            next_round_at: Time::ZERO,
            next_report_at: Time::ZERO,
        }
    }

    pub fn tick(&mut self, cx: &mut Context<'_>, out: &mut Outputs) {
        let state = cx.member.state();
        let rule = cx.member.apply_rule();
        let is_mixed = state.may_have_older_go() && state.members().version() >= Some(state::version::V3_4);
        let is_due = self.last_asked_at != Some(rule.changes()) || cx.now >= self.next_round_at;

        if self.round.is_none() && (is_mixed || rule.holds_entry()) && is_due {
            let mut round = Round { asked_at: rule.changes(), ..Round::default() };
            for peer in members::peers(cx.member) {
                let peer = Peer { name: peer.name_or_id(), urls: peer.peer_urls.clone(), is_go: false };
                round.ask(peer, cx, out);
            }
            self.round = Some(round);
        }

        if let Some(round) = self.round.take_if(|round| round.pending.is_complete()) {
            self.conclude(round, cx, out);
        }
    }

    pub fn on_response(&mut self, token: u64, response: &Response, cx: &Context<'_>, out: &mut Outputs) {
        let Some(round) = &mut self.round else { return };
        let Some(peer) = round.pending.take(token) else { return };

        if peer.is_go {
            if let Some(Versions { server, .. }) = status::parse(response) {
                round.fixed.extend(ApplyChecks::of_go(&server));
                round.go.push((peer.name, server));
            }
        } else if let Some(status) = status::parse::<Status>(response) {
            let member::Settings { cluster_id, member_id, .. } = *cx.member.settings();
            if status.cluster_id == cluster_id && status.member_id != member_id {
                round.choices.push(status.apply_checks);
            }
        } else if response.as_ref().is_ok_and(|response| response.status == 404) {
            round.ask(Peer { is_go: true, ..peer }, cx, out);
        }
    }

    fn conclude(&mut self, mut round: Round, cx: &mut Context<'_>, out: &mut Outputs) {
        let is_ignorant = !round.has_answer() && !self.is_stored;
        if is_ignorant && !round.has_asked_seeds {
            round.has_asked_seeds = true;
            for urls in &self.seeds {
                round.ask(Peer { name: urls.join(","), urls: urls.clone(), is_go: false }, cx, out);
            }
            self.round = Some(round);
            return;
        }

        let member::Settings { member_id, election_ms, .. } = *cx.member.settings();
        let is_alone =
            self.was_forced || cx.member.state().members().voters().all(|voter| voter.id == member_id);
        let may_report = cx.now >= self.next_report_at;
        self.last_asked_at = Some(round.asked_at);
        if is_ignorant && !is_alone {
            self.next_round_at = cx.now + election_ms;
            if cx.member.apply_rule().holds_entry() && may_report {
                self.next_report_at = cx.now + REPORT_INTERVAL_MS;
                log::error!(
                    action = "start another member, or repair the network",
                    see = "docs/migrate.md#older-patch-releases";
                    "the result of the next entry depends on the release of the other members; waiting for one of them to answer"
                );
            }
            return;
        }

        self.next_round_at = cx.now + INTERVAL_TIMEOUTS * election_ms;
        let before = cx.member.apply_rule().choice;
        let choice = round.choose(before, cx.member.consensus().status().commit);
        if !self.is_stored || choice != before {
            self.is_stored = true;
            out.events.push(Event::ChecksChosen(choice));
        }
        if choice.checks != before.checks {
            log::info!(
                checks:serde = choice.checks,
                see = "docs/migrate.md#older-patch-releases";
                "applying entries with the permission checks of the Go members"
            );
        }

        let conflict =
            apply_checks::conflict(round.go.iter().map(|(name, version)| (&name[..], &version[..])));
        if let Some(advice) = &conflict
            && cx.member.state().auth().is_enabled()
            && may_report
        {
            self.next_report_at = cx.now + REPORT_INTERVAL_MS;
            log::warn!(see = "docs/migrate.md#older-patch-releases"; "{advice}");
        }

        cx.member.confirm_apply_rule(choice, conflict, round.asked_at);
    }
}
