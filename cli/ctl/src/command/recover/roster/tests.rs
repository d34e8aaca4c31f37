//! The survivors are `m1`, `m2`, … in a cluster of five.

use super::*;
use crate::planner::choice;
use messages::log::Survivor;
use units::{Index, MemberId, Term};

/// The last members are the voters. The first survivor is the local one.
fn plan(voters: u64, logs: &[(u64, u64)], has_pending_change: bool) -> Plan {
    let peer = |id| Peer {
        id: MemberId(id),
        name: format!("m{id}"),
        peer_urls: Vec::new(),
        is_voter: id + voters > 5,
    };
    let survivor = |(member_id, &(term, index))| {
        let members = (1..=5).map(peer).collect();
        let last = EntryId { term: Term(term), index: Index(index) };
        Source::running(
            "url",
            Survivor { member_id, last, members, has_pending_change, revision: 2, ..Survivor::default() },
        )
    };
    let mut sources: Vec<Source> = (1..).map(MemberId).zip(logs).map(survivor).collect();
    sources[0].kind = Kind::Own;

    let at = choice::newest(&sources, choice::Eligible::All).unwrap();
    Plan::new(sources, at)
}

fn roster<'a>(plan: &'a Plan, lost: &str) -> Roster<'a> {
    Roster::new(plan, &[], &lost.split_whitespace().map(String::from).collect::<Vec<_>>()).unwrap()
}

#[test]
fn the_term_counts_before_the_index() {
    for (logs, best) in [([(2, 90), (3, 10)], "m2"), ([(3, 9), (3, 10)], "m2"), ([(3, 9), (3, 9)], "m1")] {
        let plan = plan(5, &logs, false);
        let roster = roster(&plan, "m3 m4 5");
        assert_eq!((roster.best().label.as_str(), roster.own_member().is_ok()), (best, best == "m1"));
    }
}

#[test]
fn only_voters_count_for_the_quorum_and_the_loss() {
    let is_lossless = |plan: Plan| {
        let roster = roster(&plan, "");
        roster.check_minority().ok().map(|()| roster.loss().contains("No acknowledged write"))
    };
    for (voters, count, expected) in
        [(5, 2, Some(false)), (5, 3, None), (4, 2, Some(false)), (4, 3, Some(true)), (1, 4, Some(false))]
    {
        let logs = vec![(2, 9); count];
        assert_eq!(is_lossless(plan(voters, &logs, false)), expected, "{voters} {count}");
        assert_ne!(is_lossless(plan(voters, &logs, true)), Some(true));
    }
}

#[test]
fn only_a_voter_proves_that_a_leader_exists() {
    for (voters, proves) in [(5, true), (4, false)] {
        let facts = Survivor { leader: MemberId(2), ..plan(voters, &[(2, 9)], false).data().facts.clone() };
        assert_eq!(running::has_leader(&facts), proves);
    }
}

#[test]
fn force_covers_only_an_unidentified_or_unresolved_process_at_a_lost_member() {
    let plan = plan(5, &[(2, 9)], false);
    for (id, occupant, expected) in [
        (2, Occupant::Unidentified, [false, true]),
        (3, Occupant::Unidentified, [false, false]),
        (2, Occupant::Unresolved(String::new()), [false, true]),
        (3, Occupant::Unresolved(String::new()), [false, false]),
        (2, Occupant::Member, [false, false]),
        (1, Occupant::OtherCluster, [false, false]),
    ] {
        let listeners = [Listener { id: MemberId(id), url: String::new(), occupant }];
        assert_eq!(
            [false, true].map(|forced| roster(&plan, "m2").check_listeners(&listeners, forced).is_ok()),
            expected
        );
    }
}

#[test]
fn printed_values_survive_the_shell() {
    assert_eq!(["/a/b", "it's $x", "a,b"].map(list_item), ["/a/b", r"'it'\''s $x'", "'\"a,b\"'"]);
}
