//! `--quorate-avoid-leading`.

use crate::hosts::Hosts;

#[test]
fn a_leader_hands_over_once_to_a_willing_voter_and_stays_if_there_is_none() {
    for (avoiding, leader, changes) in [(2, 2, 1), (3, 0, 0)] {
        let mut hosts = Hosts::found("abc", |config| {
            config.upkeep.avoids_leading = config.upkeep.process.number < avoiding
        });
        let term = hosts.all[0].member().consensus().status().term;
        hosts.pass_seconds(20);
        assert!(hosts.all[leader].member().consensus().is_leader(), "{avoiding}");
        assert_eq!(hosts.all[0].member().consensus().status().term, term + changes);
        let upkeep = hosts.all[0].server.upkeep();
        assert_eq!((upkeep.handover().reason(), upkeep.handovers()), (None, 0), "nothing alerts");
    }
}
