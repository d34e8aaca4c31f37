//! The last check before a repair gives up a member's files.

use call::peer;
use disk::sim::SimDisk;
use member::{
    Fault, Part,
    restart::{self, Bootstrap, Layout},
};
use std::sync::Arc;
use units::{Index, MemberId, Term};
use upkeep::repair::{self, Admission, Damage, Files, Progress, StartError, StartOptions};

/// Starts member 1 of cluster 7 after this admission. Returns whether it has given up its files.
fn gives_up_files(change: fn(&mut Admission)) -> bool {
    let layout =
        Layout { wal_dir: "d/member/wal".into(), snap_dir: "d/member/snap".into(), segment_bytes: 4096 };
    let files = Files { disk: Arc::new(SimDisk::new()), layout };
    let options = StartOptions {
        bolt: Default::default(),
        state: Default::default(),
        forces_new_cluster: false,
        repairs_max: 1,
        unix_ms: 0,
        seeds: Vec::new(),
    };
    let joining = || Ok(Bootstrap::Join { member_id: MemberId(1), cluster_id: 7 });
    let start = || repair::open(&files, &options, joining, |_| unreachable!()).map(drop);
    start().unwrap();

    let members = [1, 2].map(|id| peer::Member { id: MemberId(id), ..Default::default() }).into();
    let mut admission =
        Admission { member_id: MemberId(1), cluster_id: 7, term: Term(2), barrier: Some(Index(9)), members };
    change(&mut admission);
    let damage = Damage { part: Part::Log, evidence: "a hole".into(), is_failed_read: false };
    files.advance(Progress::Admitted(damage, admission), 0).unwrap();
    let is_refused =
        matches!(start(), Err(StartError::Fault(Fault::Start(restart::Error::WrongAdmission { .. }))));
    let has_moved = files.disk.exists(&files.layout.snap_dir.join("damaged/db")).unwrap();
    assert_ne!(is_refused, has_moved);
    has_moved
}

#[test]
fn files_are_given_up_only_for_an_admission_that_fits_them() {
    assert!(gives_up_files(|_| {}));
    assert!(!gives_up_files(|admission| admission.cluster_id = 8));
    assert!(!gives_up_files(|admission| admission.member_id = MemberId(2)));
    assert!(!gives_up_files(|admission| admission.term = Term::ZERO));
    assert!(!gives_up_files(|admission| admission.members[0].id = MemberId(3)));
    assert!(!gives_up_files(|admission| admission.members[1].is_learner = true));
}
