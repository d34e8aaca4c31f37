use super::*;
use crate::caretaker::policy::tests::inspect;

#[test]
fn the_first_member_may_stop_only_if_a_quorum_of_voters_stays() {
    let may_stop = |cluster| inspect(cluster, 9, |findings| reserve(&findings, "m1").is_ok());
    assert_eq!(["VVV", "RVV", "dVV", "VVVVd", "LVV"].map(may_stop), [true; 5]);
    assert_eq!(["V", "VVs", "VVsL", "VVL", "VVVVR", "lVV"].map(may_stop), [false; 6]);
    assert!(matches!(inspect("VVV", 9, |findings| reserve(&findings, "x")), Err(Verdict::UnknownMember(_))));
}
