//! The last check before a repair gives up a member's files.

use crate::repair_files::{flags, open};
use call::peer;
use data_dir::{Admission, Damage, DataDir, Part, Progress};
use disk::sim::SimDisk;
use member::restart::{self, Bootstrap};
use start::Refusal;
use std::sync::Arc;
use units::{Index, MemberId, Term};

/// Starts member 1 of cluster 7 after this admission. Returns whether it has given up its files.
fn gives_up_files(change: fn(&mut Admission)) -> bool {
    let files = DataDir { disk: Arc::new(SimDisk::new()), layout: flags().layout };
    let joining = Bootstrap::Join { member_id: MemberId(1), cluster_id: 7 };
    restart::open(&files, Default::default(), Default::default(), Some(joining)).unwrap();

    let members = [1, 2].map(|id| peer::Member { id: MemberId(id), ..Default::default() }).into();
    let mut admission =
        Admission { member_id: MemberId(1), cluster_id: 7, term: Term(2), barrier: Some(Index(9)), members };
    change(&mut admission);
    let damage = Damage { part: Part::Log, evidence: "a hole".into(), is_failed_read: false };
    files.advance(Progress::Admitted(damage, admission), 0).unwrap();
    let is_refused = matches!(open(&files, flags(), 0), Err(Refusal::WrongAdmission { .. }));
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
