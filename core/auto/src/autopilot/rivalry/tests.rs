//! The old cluster has the voters 1 to 3, and was recovered from member 1 at index 10.

use super::*;
use call::peer;
use units::{Index, MemberId, Term, Time};

const OLD: u64 = 0xa;
const NEW: u64 = 0xb;
const ELECTION_MS: u64 = 1000;
const LATER_MS: u64 = DISPUTE_TIMEOUTS * ELECTION_MS;

fn urls(host: u64) -> Urls {
    vec![format!("http://h{host}:1")]
}

fn entry(index: u64) -> EntryId {
    EntryId { term: Term(2), index: Index(index) }
}

fn old(member_id: u64, last: u64, committed: u64) -> MemberReport {
    let member = |id| peer::Member { id: MemberId(id), peer_urls: urls(id), ..peer::Member::default() };
    let position = Position { last: entry(last), committed: entry(committed), revision: committed as i64 };
    let members = (1..=3).map(member).collect();
    MemberReport {
        cluster_id: OLD,
        member_id: MemberId(member_id),
        members,
        position,
        ..MemberReport::default()
    }
}

fn recovered() -> MemberReport {
    let point = RecoveryPoint {
        cluster_id: OLD,
        member_id: MemberId(1),
        last: entry(10),
        old_revision: 10,
        revision: 100,
        member_ids: vec![MemberId(1), MemberId(2), MemberId(3)],
        ..RecoveryPoint::default()
    };
    let lineage = Lineage { ancestors: [(OLD, Some(point))].into(), ..Lineage::default() };
    let position = Position { revision: 107, ..Position::default() };
    MemberReport {
        cluster_id: NEW,
        member_id: MemberId(1),
        leader: MemberId(1),
        lineage,
        position,
        ..MemberReport::default()
    }
}

/// Each member answers at the address that has its number.
fn meet(rivalry: &mut Rivalry, own: &MemberReport, others: &[&MemberReport], now_ms: u64) -> Option<Rejoin> {
    let mut round = Round::default();
    round
        .answers
        .extend(others.iter().map(|&report| (urls(report.member_id.0), Answer::Member(report.clone()))));
    rivalry.evaluate(own, &round, Time(now_ms), ELECTION_MS)
}

fn with_record(report: &MemberReport, rivalry: &Rivalry) -> MemberReport {
    MemberReport { lineage: rivalry.lineage.clone(), disputes: rivalry.disputes(), ..report.clone() }
}

#[test]
fn judgements() {
    use Relation::*;
    let rival = |relation, risk| Judgement::Rival(RivalFinding { relation, risk, reports_dispute: false });
    let idle = || old(2, 10, 10);
    let leading = || MemberReport { leader: MemberId(2), ..idle() };
    let unrelated = |has_token| MemberReport { lineage: Lineage::default(), has_token, ..recovered() };
    let sibling = MemberReport { cluster_id: 0xc, ..recovered() };
    let kept = |mut report: MemberReport, loser| {
        report.lineage.defeated.insert(loser, 1);
        report
    };
    let winner = || kept(recovered(), OLD);
    let dead_winner = MemberReport { leader: MemberId::NONE, ..winner() };

    for (case, own, other, expected) in [
        ("nothing new", idle(), recovered(), rival(Successor, LossRisk::None)),
        ("a later entry", old(2, 11, 10), recovered(), rival(Successor, LossRisk::Possible)),
        ("a leader", leading(), recovered(), rival(Successor, LossRisk::HasLeader)),
        ("a later commit", old(2, 11, 11), recovered(), rival(Successor, LossRisk::Certain)),
        ("an ancestor", recovered(), old(2, 11, 11), rival(Related, LossRisk::None)),
        ("a second recovery", recovered(), sibling, rival(Related, LossRisk::Certain)),
        ("the other was kept", leading(), winner(), Judgement::Defeated),
        ("a winner without a leader", leading(), dead_winner, rival(Successor, LossRisk::HasLeader)),
        ("both were kept", kept(leading(), NEW), winner(), rival(Successor, LossRisk::Certain)),
        ("the same cluster token", idle(), unrelated(true), rival(Unrelated, LossRisk::Possible)),
        ("another cluster token", idle(), unrelated(false), Judgement::Irrelevant),
        ("both work", leading(), unrelated(true), Judgement::Irrelevant),
    ] {
        let other_id = other.cluster_id;
        let mut round = Round::default();
        round.answers.insert(urls(other.member_id.0), Answer::Member(other));
        assert_eq!(judge(&own.lineage, &own, &round, other_id), expected, "{case}");
    }
}

#[test]
fn a_member_yields_only_if_no_acknowledged_write_can_be_lost() {
    let successor = MemberReport { member_id: MemberId(3), ..recovered() };
    let mut regrown = old(2, 8, 8);
    regrown.members[1..].iter_mut().for_each(|member| member.id.0 += 10);
    let mut rewritten = old(2, 8, 8);
    rewritten.position.revision = 11;
    for (case, own, third, yields) in [
        ("nothing new", old(2, 10, 9), None, true),
        ("another past with other members", regrown, None, false),
        ("another past with a higher revision", rewritten, None, false),
        ("its own commit", old(2, 11, 11), None, false),
        ("it lags behind a peer's commit", old(2, 8, 8), Some(old(3, 11, 11)), false),
        (
            "it is cut off from a leader",
            old(2, 8, 8),
            Some(MemberReport { leader: MemberId(3), ..old(3, 10, 10) }),
            false,
        ),
        ("a silent voter may have the entry", old(2, 11, 10), None, false),
        ("a majority has the entry", old(2, 11, 10), Some(old(3, 11, 10)), false),
        ("no other voter has the entry", old(2, 11, 10), Some(old(3, 10, 10)), true),
        ("the other voter has lost the data", old(2, 11, 10), Some(successor), false),
    ] {
        let recovered = recovered();
        let others: Vec<_> = [&recovered].into_iter().chain(&third).collect();
        let mut rivalry = Rivalry::default();
        assert_eq!(meet(&mut rivalry, &own, &others, 0), yields.then_some(Rejoin::Recovered), "{case}");
        if !yields {
            assert_eq!(meet(&mut rivalry, &own, &others, LATER_MS), None, "{case}");
            assert_eq!(rivalry.disputes(), [NEW], "{case}");
            assert_ne!(rivalry.sides(&own)[0].own_revisions, Some(0), "{case}");
        }
    }
}

#[test]
fn a_lasting_leader_is_remembered_but_one_that_was_paused_is_not() {
    let leading = MemberReport { leader: MemberId(2), ..old(2, 10, 10) };
    for (led_ms, outcome) in [(ELECTION_MS, Some(Rejoin::Recovered)), (LATER_MS, None)] {
        let mut rivalry = Rivalry::default();
        assert_eq!(
            [0, led_ms].map(|now_ms| meet(&mut rivalry, &leading, &[&recovered()], now_ms)),
            [None; 2]
        );
        let mut restarted = Rivalry::new(rivalry.lineage);
        assert_eq!(meet(&mut restarted, &old(2, 10, 10), &[&recovered()], 0), outcome);
    }
}

#[test]
fn a_follower_that_reaches_only_the_recovered_member_learns_of_the_dispute_there() {
    let mut serving = Rivalry::default();
    let mut new = Rivalry::new(recovered().lineage);
    meet(&mut serving, &old(3, 12, 12), &[&recovered()], 0);
    assert_eq!(meet(&mut new, &recovered(), &[&with_record(&old(3, 12, 12), &serving)], 0), None);
    let revisions: Vec<_> =
        new.sides(&recovered()).iter().map(|side| (side.cluster_id, side.own_revisions)).collect();
    assert_eq!(revisions, [(NEW, Some(7)), (OLD, Some(2))]);
    assert_eq!(meet(&mut Rivalry::default(), &old(2, 8, 8), &[&with_record(&recovered(), &new)], 0), None);
}

#[test]
fn if_both_sides_were_kept_a_third_command_decides() {
    let ours = MemberReport { leader: MemberId(2), ..old(2, 12, 12) };
    let theirs = recovered();
    let mut first = Rivalry::default();
    let mut second = Rivalry::new(theirs.lineage.clone());
    assert!(first.keep(&ours).unwrap_err().to_string().contains("no split brain"));
    meet(&mut first, &ours, &[&theirs], 0);
    assert_eq!((first.keep(&ours), second.keep(&theirs)), (Ok(vec![NEW]), Ok(vec![OLD])));
    assert!(first.disputes().is_empty());

    assert_eq!(meet(&mut first, &ours, &[&with_record(&theirs, &second)], LATER_MS), None);
    assert_eq!(meet(&mut second, &theirs, &[&with_record(&ours, &first)], LATER_MS), None);
    assert_eq!(first.disputes(), [NEW]);
    first.keep(&ours).unwrap();
    assert_eq!(meet(&mut first, &ours, &[&with_record(&theirs, &second)], LATER_MS), None);
    assert_eq!(meet(&mut second, &theirs, &[&with_record(&old(2, 12, 12), &first)], LATER_MS), None);
    assert_eq!(meet(&mut second, &theirs, &[&with_record(&ours, &first)], LATER_MS), Some(Rejoin::Defeated));
}

#[test]
fn two_recoveries_of_one_cluster_are_rivals_and_an_unrelated_cluster_is_none() {
    let mut rivalry = Rivalry::new(recovered().lineage);
    let sibling = MemberReport { cluster_id: 0xc, member_id: MemberId(2), ..recovered() };
    let unrelated = MemberReport { cluster_id: 0xd, leader: MemberId(3), ..old(3, 99, 99) };
    assert_eq!(meet(&mut rivalry, &recovered(), &[&sibling, &unrelated], 0), None);
    assert_eq!(rivalry.keep(&recovered()), Ok(vec![OLD, 0xc]));
}

#[test]
fn after_a_recovery_without_a_point_only_a_leader_keeps_the_data() {
    let successor = MemberReport {
        cluster_id: NEW,
        member_id: MemberId(1),
        lineage: Lineage { ancestors: [(OLD, None)].into(), ..Lineage::default() },
        ..Default::default()
    };
    for (leader, outcome) in [(0, Some(Rejoin::Recovered)), (2, None)] {
        let own = MemberReport { leader: MemberId(leader), ..old(2, 12, 12) };
        assert_eq!(meet(&mut Rivalry::default(), &own, &[&successor], 0), outcome);
    }
}

#[test]
fn a_doubt_that_both_sides_report_ends_when_the_silent_voter_answers() {
    let own = old(2, 11, 10);
    let mut doubting = Rivalry::default();
    let mut new = Rivalry::new(recovered().lineage);
    for now_ms in [0, LATER_MS] {
        assert_eq!(meet(&mut doubting, &own, &[&recovered()], now_ms), None);
        assert_eq!(meet(&mut new, &recovered(), &[&with_record(&own, &doubting)], now_ms), None);
    }
    assert_eq!(new.disputes(), [OLD]);
    let others = [&with_record(&recovered(), &new), &old(3, 10, 10)];
    assert_eq!(meet(&mut doubting, &own, &others, LATER_MS), Some(Rejoin::Recovered));
    meet(&mut new, &recovered(), &[], LATER_MS + FORGET_TIMEOUTS * ELECTION_MS);
    assert!(new.disputes().is_empty());
}

#[test]
fn an_isolated_member_disputes_with_a_cluster_that_knows_nothing_of_it() {
    for (has_token, leader, size, disputes) in
        [(true, 0, 3, true), (false, 0, 3, false), (true, 3, 3, false), (true, 2, 1, true)]
    {
        let restored = MemberReport { lineage: Lineage::default(), has_token, ..recovered() };
        let mut own = MemberReport { leader: MemberId(leader), ..old(2, 8, 8) };
        own.members.truncate(size);
        let [mut isolated, mut serving] = [(); 2].map(|()| Rivalry::default());
        for now_ms in [0, LATER_MS, 2 * LATER_MS] {
            assert_eq!(meet(&mut isolated, &own, &[&restored], now_ms), None);
            assert_eq!(meet(&mut serving, &restored, &[&with_record(&own, &isolated)], now_ms), None);
        }
        assert_eq!([isolated.disputes() == [NEW], serving.disputes() == [OLD]], [disputes; 2]);

        assert_eq!(serving.sides(&restored).iter().any(|side| side.is_stranger), disputes);
        assert_eq!(serving.keep(&restored), Err(KeepRefusal::NoRival(NEW)));
    }
}

#[test]
fn a_static_member_reports_a_split_brain_where_another_would_yield() {
    let mut winner = recovered();
    winner.lineage.defeated.insert(OLD, 1);
    for other in [recovered(), winner] {
        let mut rivalry = Rivalry::never_yielding(Lineage::default());
        assert!(meet(&mut Rivalry::default(), &old(2, 10, 10), &[&other], 0).is_some());
        assert_eq!(
            [0, LATER_MS].map(|now_ms| meet(&mut rivalry, &old(2, 10, 10), &[&other], now_ms)),
            [None; 2]
        );
        assert_eq!(rivalry.disputes(), [NEW]);
    }
}

#[test]
fn a_successor_counts_at_a_registered_url_while_it_answers_and_has_not_lost() {
    let own = old(2, 11, 11);
    let holds = |rivalry: &Rivalry| rivalry.has_successor_at(OLD, |at| *at == urls(1));
    let mut rivalry = Rivalry::never_yielding(Lineage::default());
    meet(&mut rivalry, &own, &[&MemberReport { member_id: MemberId(9), ..recovered() }], 0);
    assert!(!holds(&rivalry));

    meet(&mut rivalry, &own, &[&recovered()], 0);
    meet(&mut rivalry, &own, &[], ELECTION_MS);
    assert!(holds(&rivalry), "one lost response ends nothing");
    meet(&mut rivalry, &own, &[], FORGET_TIMEOUTS * ELECTION_MS);
    assert!(!holds(&rivalry));

    let mut other = recovered();
    for their_decision in [0, 2] {
        other.lineage.defeated.insert(OLD, their_decision);
        meet(&mut rivalry, &own, &[&other], FORGET_TIMEOUTS * ELECTION_MS);
        assert!(holds(&rivalry));
        assert_eq!(rivalry.keep(&own), Ok(vec![NEW]));
        assert!(!holds(&rivalry));
    }
}

#[test]
fn a_rival_whose_hosts_have_all_joined_is_forgotten_at_once() {
    let mut new = Rivalry::never_yielding(recovered().lineage);
    let disputing = MemberReport { disputes: vec![NEW], ..old(2, 10, 10) };
    for now_ms in [0, LATER_MS] {
        meet(&mut new, &recovered(), &[&disputing], now_ms);
    }
    assert_eq!(new.disputes(), [OLD]);
    meet(&mut new, &recovered(), &[&MemberReport { member_id: MemberId(2), ..recovered() }], LATER_MS);
    assert!(new.disputes().is_empty());
}
