//! Delays the stop of the local member until that is safe, for `--quorate-stop-wait`.
//!
//! The member asks the leader for permission to stop, as `quorate member stoppable` does. It stops without permission
//! if staying would help nobody: it is a learner, the cluster has no leader, or every running voter has been told to
//! stop. A Go leader cannot give permission, so under a Go leader the member stops if all other voters answer and are
//! not stopping. Quorate voters must also have caught up; a Go follower does not report that on its peer port.
//!
//! The wait begins with a stop signal. It also ends when the time is up, or when an operator lets the member go. The
//! member waits by itself because a Kubernetes `preStop` hook has no credentials to ask the cluster.

use super::{Context, policy::UNREACHABLE_TIMEOUTS};
use crate::{
    protocol::{MemberReport, Verdict},
    round::{Answer, Round},
};
use state::member::Member;
use units::{Index, MemberId, Time, quorum};

/// After a stop signal, a member normally waits for the leader's permission to stop. It stops without permission after
/// this many election timeouts without a leader. An election takes up to two.
const LEADERLESS_TIMEOUTS: u64 = 5;

#[derive(Debug, Default)]
pub(super) struct StopGuard {
    deadline: Time,
    /// When the member last had a leader, or else when it received the stop signal.
    led_at: Time,
    /// The poll in flight that asks the other voters whether they are stopping too.
    round: Option<Round>,
    next_round_at: Time,
    /// The local applied index at the start of the latest poll of the voters.
    applied_at_last_round: Option<Index>,
    /// The local applied index at the start of the second-to-last poll of the other voters. A voter that has applied this
    /// index counts as caught up.
    caught_up_index: Option<Index>,
    /// True while a request for permission to stop awaits the leader's answer.
    is_asking: bool,
    /// The leader's last reason for refusing the stop. It is kept so that the same reason is not logged twice in a row.
    refusal: String,
    is_released: bool,
}

impl StopGuard {
    pub fn new(wait_ms: u64, now: Time) -> StopGuard {
        log::info!(
            "received a stop signal; serving until this member is safe to stop, or until a second signal"
        );
        StopGuard { deadline: now.saturating_add(wait_ms), led_at: now, ..StopGuard::default() }
    }

    pub fn is_released(&self) -> bool {
        self.is_released
    }

    pub fn round_mut(&mut self) -> Option<&mut Round> {
        self.round.as_mut()
    }

    /// Returns true if the caller must ask the leader for permission to stop, and pass the answer to [`StopGuard::on_verdict`].
    pub fn tick(&mut self, cx: &mut Context<'_>) -> bool {
        if self.is_released {
            return false;
        }
        if cx.seen.live_leader(cx.member).is_some() {
            self.led_at = cx.now;
        }

        let local = cx.member.state().members().get(cx.member.settings().member_id);
        let round = self.round.take_if(|round| round.is_complete());
        if local.is_none_or(|local| local.is_learner) {
            self.release("this member has no vote");
        } else if round.as_ref().is_some_and(|round| all_stop(round, cx)) {
            self.release("no other voter stays running");
        } else if let Some(round) = &round
            && let Some(index) = self.caught_up_index
            && all_stay_under_go(round, index, cx)
        {
            self.release("the leader is Go etcd, and all other voters run");
        } else if cx.now >= self.led_at + LEADERLESS_TIMEOUTS * cx.election_ms() {
            self.release("the cluster has no leader");
        } else if cx.now >= self.deadline {
            log::warn!(
                reason = self.refusal,
                action = "start the members that are down, and this one again as soon as you can",
                see = "docs/members.md#stop-a-member-safely";
                "stopping although that is not safe, because --quorate-stop-wait has passed"
            );
            self.is_released = true;
        } else if self.round.is_none() && cx.now >= self.next_round_at {
            let query = cx.query();
            let timeout_ms = cx.election_ms();
            let hosts: Vec<_> = running_peers(cx).map(|voter| voter.peer_urls.clone()).collect();
            self.round = Some(cx.out.requests.start_round(hosts.iter().collect(), &query, timeout_ms));
            self.next_round_at = cx.now + timeout_ms;
            self.caught_up_index = self.applied_at_last_round;
            self.applied_at_last_round = Some(cx.member.applied_index());

            let must_ask = !self.is_asking;
            self.is_asking = true;
            return must_ask;
        }
        false
    }

    pub fn on_verdict(&mut self, verdict: Verdict) {
        self.is_asking = false;
        match verdict {
            _ if self.is_released => {}
            Verdict::Yes(reason) => self.release(&reason),
            Verdict::No(reason) | Verdict::UnknownMember(reason) if reason != self.refusal => {
                log::warn!(
                    reason,
                    action = "start the members that are down, or wait until they have caught up",
                    see = "docs/members.md#stop-a-member-safely";
                    "this member is not safe to stop yet"
                );
                self.refusal = reason;
            }
            _ => {}
        }
    }

    pub fn release(&mut self, reason: &str) {
        log::info!(reason; "this member may stop");
        self.is_released = true;
    }
}

/// The other voters with which this member has contact.
fn running_peers<'a>(cx: &'a Context<'_>) -> impl Iterator<Item = &'a Member> {
    cx.member.state().members().voters().filter(|voter| {
        voter.id != cx.member.settings().member_id
            && cx.seen.silent_ms(voter.id) < UNREACHABLE_TIMEOUTS * cx.election_ms()
    })
}

/// True if every other running voter reports that it is stopping. A voter that does not answer counts as not stopping.
fn all_stop(round: &Round, cx: &Context<'_>) -> bool {
    let report = |voter: &Member| round.member(cx.member.settings().cluster_id, voter.id);
    running_peers(cx).all(|voter| report(voter).is_some_and(|report| report.is_stopping))
}

/// True if the leader is Go etcd and the local member is safe to stop: the other voters are a quorum, have all
/// answered, and are not stopping. Quorate voters must also have applied `index`.
fn all_stay_under_go(round: &Round, index: Index, cx: &Context<'_>) -> bool {
    let leader = cx.member.consensus().status().leader;
    let members = cx.member.state().members();
    let settings = cx.member.settings();
    let is_go = |voter: &Member| matches!(round.answers.get(&voter.peer_urls), Some(Answer::Go));
    let stays = |voter: &Member| {
        let report = round.member(settings.cluster_id, voter.id);
        is_go(voter) || report.is_some_and(|report| keeps_following(report, leader, index))
    };

    let voters = members.voters().count();
    members.get(leader).is_some_and(is_go)
        && voters > quorum(voters)
        && members.voters().filter(|voter| voter.id != settings.member_id).all(stays)
}

/// True if the reporting voter is neither starting nor stopping, follows `leader`, and has applied the entry at `index`.
fn keeps_following(report: &MemberReport, leader: MemberId, index: Index) -> bool {
    !report.is_stopping && !report.is_starting && report.leader == leader && report.applied_index >= index
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_alone_does_not_make_a_voter_count() {
        let sound =
            || MemberReport { leader: MemberId(1), applied_index: Index(9), ..MemberReport::default() };
        assert!(keeps_following(&sound(), MemberId(1), Index(9)));
        for report in [
            MemberReport { applied_index: Index(8), ..sound() },
            MemberReport { leader: MemberId::NONE, ..sound() },
            MemberReport { is_starting: true, ..sound() },
            MemberReport { is_stopping: true, ..sound() },
        ] {
            assert!(!keeps_following(&report, MemberId(1), Index(9)), "{report:?}");
        }
    }
}
