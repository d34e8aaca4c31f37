//! Tests the findings about a backup. The cluster has the ID 7 and the revision 100.

use ::backup::{LatestState, Prospect};

use super::*;
use crate::survey::Backup;

fn state(cluster_id: u64, revision: i64, age_seconds: i64) -> LatestState {
    LatestState {
        chain: format!("chain-{cluster_id}"),
        is_encrypted: false,
        cluster_id,
        revision,
        age_seconds,
    }
}

fn backed_up(states: &[LatestState], damage: Option<&str>) -> Survey {
    let prospect = Ok(Prospect { states: states.to_vec(), damage: damage.map(str::to_owned) });
    let backup = Some(Backup { url: "/b".into(), uses_instance_credentials: false, prospect });
    Survey { backup, ..cluster(1) }
}

#[test]
fn a_backup_ages() {
    for (age, findings) in [
        (12, &[][..]),
        (-12, &[]),
        (90, &[("backup-old", Warning)]),
        (9000, &[("backup-old", Critical)]),
        (-9000, &[("backup-future", Critical)]),
    ] {
        expect(&backed_up(&[state(7, 100, age)], None), findings);
    }
}

#[test]
fn a_restore_must_give_this_cluster() {
    expect(&backed_up(&[], None), &[("backup-missing", Critical)]);
    has(&expect(&backed_up(&[state(8, 1, 0)], None), &[("backup-missing", Critical)]), "quorate restore");
    expect(&backed_up(&[state(7, 100, 0)], Some("cut")), &[("backup-damaged", Critical)]);
}

#[test]
fn a_host_with_the_package_is_told_to_start_its_unit() {
    let survey = Survey { local_data_dir: Some("/var/lib/etcd".into()), ..backed_up(&[], None) };
    let text = expect(&survey, &[("backup-missing", Critical)]);
    has(&text, "systemctl enable --now quorate-backup");
    assert!(!text.contains("quorate backup run"), "{text}");
}

#[test]
fn the_backup_holds_writes_that_the_cluster_lacks() {
    expect(&backed_up(&[state(7, 101, 0)], None), &[("backup-ahead", Critical)]);
    expect(&backed_up(&[state(7, 100, 0), state(7, 500, 900)], None), &[("backup-ahead", Critical)]);
    let recovered = backed_up(&[state(7, 100, 0), state(6, 50, 900)], None);
    has(&expect(&recovered, &[("backup-forked", Warning)]), "chain-6");
}

#[test]
fn a_lost_cluster_is_sent_to_its_backup() {
    let mut survey = backed_up(&[state(7, 100, 0)], None);
    silence(&mut survey, 1);
    has(&expect(&survey, &[("no-answer", Critical)]), "quorate restore --data-dir DIR --from /b\n");
}

#[test]
fn the_restore_of_an_encrypted_backup_names_its_key() {
    let survey = backed_up(&[LatestState { is_encrypted: true, ..state(8, 1, 0) }], None);
    has(&expect(&survey, &[("backup-missing", Critical)]), "--from /b --identity KEY_FILE\n");
}
