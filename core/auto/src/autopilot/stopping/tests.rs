use super::*;
use crate::autopilot::policy::tests::inspect;

#[test]
fn the_first_member_may_stop_only_if_a_quorum_of_voters_stays() {
    let may_stop =
        |cluster| inspect(cluster, 9, |findings| judge(&findings, "m1", StopAction::Reserve).is_ok());
    assert_eq!(["VVV", "RVV", "dVV", "VVVVd", "LVV"].map(may_stop), [true; 5]);
    assert_eq!(["V", "VVs", "VVsL", "VVL", "VVVVR", "lVV"].map(may_stop), [false; 6]);
    assert!(matches!(
        inspect("VVV", 9, |findings| judge(&findings, "x", StopAction::Reserve)),
        Err(Verdict::UnknownMember(_))
    ));
}

#[test]
fn actions_on_the_first_member() {
    use StopAction::*;
    for (cluster, action, expected) in [
        ("VVV", Leave, "Ok(Leave)"),
        ("VVs", Leave, "a quorum needs 2"),
        ("XVV", Reserve, "Ok(Leave)"),
        ("XVs", Leave, "a quorum needs 2"),
        ("VVVVX", Reserve, "m5 was allowed to leave"),
        ("VVV", DryRun, "Yes(\"m1 would be safe"),
        ("VVR", DryRun, "No(\"m3 was allowed to stop"),
        ("RVV", Cancel, "Ok(Cancel)"),
        ("xVV", Cancel, "Ok(Cancel)"),
        ("XVV", CancelLeaving, "Ok(Cancel)"),
        ("RVV", CancelLeaving, "Yes(\"m1 is not leaving"),
        ("VVR", Cancel, "Yes(\"m1 has no reservation"),
        ("Vss", Cancel, "No(\"too few"),
    ] {
        let outcome = inspect(cluster, 9, |findings| judge(&findings, "m1", action).map(|step| step.kind));
        assert!(format!("{outcome:?}").contains(expected), "{action:?} in {cluster}: {outcome:?}");
    }
}
