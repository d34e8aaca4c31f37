//! Databases and disks that fill up.

use crate::hosts::{Host, Hosts, like_go, url};
use auto::protocol::{self, Query, Report};
use call::{HttpRequest, peer::RequestId};
use proto::etcdserverpb::{self as pb, AlarmType, alarm_request::AlarmAction};
use server::{Config, JobResult, Output, PeerEvent};
use units::MemberId;
use upkeep::{DiskSpace, Obstacle, SpaceConfig, SpaceNotice, Usage, Volume};

const QUOTA_BYTES: u64 = 2_000_000;
const VALUE_BYTES: usize = 40_000;
const DISARM_S: u64 = 20;

fn found(names: &str, reclaim_s: Option<u64>) -> Hosts {
    Hosts::found(names, |config| {
        config.member.quota_bytes = Some(QUOTA_BYTES);
        config.upkeep.space =
            SpaceConfig { disarm_after_ms: Some(DISARM_S * 1000), reclaim_ms: reclaim_s.map(|s| s * 1000) };
    })
}

fn put(hosts: &mut Hosts, host: usize, key: &str) {
    let request = pb::PutRequest {
        key: key.to_owned().into(),
        value: vec![7; VALUE_BYTES].into(),
        ..Default::default()
    };
    hosts.call(host, "Put", &request);
    hosts.step();
}

/// Writes history until the alarm is raised, which takes about five seconds.
fn fill(hosts: &mut Hosts, host: usize) {
    for _ in 0..100 {
        if !alarms(&hosts.all[host]).is_empty() {
            return;
        }
        put(hosts, host, "churn");
    }
    panic!("the database does not fill");
}

fn alarms(host: &Host) -> Vec<MemberId> {
    host.member()
        .state()
        .alarms()
        .list(AlarmType::None as i32)
        .iter()
        .map(|alarm| MemberId(alarm.member_id))
        .collect()
}

fn id(host: &Host) -> MemberId {
    host.member().settings().member_id
}

fn size(host: &Host) -> u64 {
    host.member().state().read_tx().size()
}

fn compact(hosts: &mut Hosts) {
    let revision = hosts.all[0].member().state().revision();
    hosts.call(0, "Compact", &pb::CompactionRequest { revision, physical: false });
}

fn raise(hosts: &mut Hosts, member_id: MemberId, alarm: AlarmType) {
    hosts.call(
        0,
        "Alarm",
        &pb::AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id: member_id.0,
            alarm: alarm as i32,
        },
    );
    hosts.step();
}

fn lines(host: &Host) -> Vec<(u64, Usage, &str)> {
    let mut lines = Vec::new();
    for notice in &host.space_notices {
        if let SpaceNotice::Filling { percent, usage, action, .. } = notice {
            lines.push((*percent, *usage, action.as_str()));
        }
    }
    lines
}

#[test]
fn a_compaction_is_the_only_command_that_a_full_cluster_needs() {
    let mut hosts = found("abc", None);
    fill(&mut hosts, 1);
    hosts.pass_seconds(2 * DISARM_S);
    assert!(!alarms(&hosts.all[0]).is_empty(), "the database is still full");
    assert_eq!(hosts.all[0].member().state().mvcc().compact_revision(), -1);

    compact(&mut hosts);
    hosts.until(|all| all.iter().all(|host| size(host) < QUOTA_BYTES / 4));
    hosts.pass_seconds(DISARM_S - 1);
    assert!(!alarms(&hosts.all[0]).is_empty(), "the room has not lasted long enough");
    hosts.pass_seconds(2);
    assert!(hosts.all.iter().all(|host| alarms(host).is_empty()));
    hosts.put(1, "again");
}

#[test]
fn the_warning_names_the_three_largest_prefixes() {
    let mut hosts = found("a", None);
    for key in ["/a/second/1", "/a/second/2", "/a/third/a/longer/key", "/a/fourth/1"] {
        put(&mut hosts, 0, key);
    }
    fill(&mut hosts, 0);
    hosts.pass_seconds(2);
    let Some(SpaceNotice::Filling { largest, .. }) = hosts.all[0].space_notices.first() else {
        panic!("no warning")
    };
    let names: Vec<_> = largest.iter().map(|(name, _)| name.escape_ascii().to_string()).collect();
    assert_eq!(names, ["churn", "/a/second/", "/a/third/"]);
    assert_eq!(largest[1].1 / VALUE_BYTES as u64, 2);
}

#[test]
fn a_compaction_without_a_quota_is_followed_by_a_defragmentation() {
    let mut hosts = Hosts::found("a", |config| config.member.free_bytes_min = Some(100_000));
    (0..20).for_each(|_| put(&mut hosts, 0, "churn"));
    compact(&mut hosts);
    hosts.until(|all| size(&all[0]) < 5 * VALUE_BYTES as u64);
}

#[test]
fn only_a_client_defragments_if_that_is_switched_off() {
    let mut hosts = Hosts::found("a", |config| {
        config.member.quota_bytes = Some(QUOTA_BYTES);
        config.member.free_bytes_min = None;
    });
    fill(&mut hosts, 0);
    hosts.pass_seconds(2);
    assert!(lines(&hosts.all[0])[0].2.contains("then run `etcdctl defrag`"));

    let full = size(&hosts.all[0]);
    compact(&mut hosts);
    hosts.pass_seconds(60);
    assert!(size(&hosts.all[0]) >= full);

    hosts.call(0, "Defragment", &pb::DefragmentRequest {});
    hosts.until(|all| size(&all[0]) < QUOTA_BYTES / 4);
}

#[test]
fn no_alarm_ends_if_disarming_is_switched_off() {
    let mut hosts = Hosts::found("ab", |_| {});
    let follower = id(&hosts.all[1]);
    raise(&mut hosts, follower, AlarmType::Nospace);
    raise(&mut hosts, MemberId(7), AlarmType::Nospace);
    hosts.pass_seconds(70);
    assert_eq!(alarms(&hosts.all[0]), [MemberId(7), follower]);
    let stays =
        [MemberId(7), follower].map(|id| SpaceNotice::AlarmStays { id, obstacle: Obstacle::SwitchedOff });
    for Host { space_notices, .. } in &hosts.all {
        assert_eq!(space_notices.len(), 2);
        assert!(stays.iter().all(|notice| space_notices.contains(notice)));
    }
}

#[test]
fn the_leader_disarms_only_the_nospace_alarms_of_non_members() {
    let mut hosts = found("abc", None);
    let dead = id(&hosts.all[2]);
    hosts.kill(2);
    for (id, alarm) in
        [(MemberId(7), AlarmType::Nospace), (dead, AlarmType::Nospace), (MemberId(8), AlarmType::Corrupt)]
    {
        raise(&mut hosts, id, alarm);
    }
    hosts.pass_seconds(2 * DISARM_S);
    assert_eq!(alarms(&hosts.all[1]), [dead, MemberId(8)]);
    let stays = SpaceNotice::AlarmStays { id: dead, obstacle: Obstacle::Unreachable };
    assert_eq!(
        hosts.all[0].space_notices,
        [SpaceNotice::Disarming { id: MemberId(7), is_member: false }, stays.clone()]
    );
    assert_eq!(hosts.all[1].space_notices, [stays]);
}

#[test]
fn the_alarm_of_a_go_member_stays_and_is_reported() {
    let mut hosts = Hosts::found("abc", |config| {
        config.upkeep.space.disarm_after_ms =
            if config.upkeep.process.number == 2 { None } else { Some(1000) };
    });
    hosts.all[2].interceptor = like_go;
    let go = id(&hosts.all[2]);
    raise(&mut hosts, go, AlarmType::Nospace);
    hosts.pass_seconds(30);
    assert_eq!(alarms(&hosts.all[0]), [go]);
    assert_eq!(
        hosts.all[0].space_notices,
        [SpaceNotice::AlarmStays { id: go, obstacle: Obstacle::GoMember }]
    );
}

#[test]
fn each_threshold_has_one_line_with_the_parts_of_the_database() {
    let mut hosts = found("a", None);
    (0..10).for_each(|key| put(&mut hosts, 0, &key.to_string()));
    fill(&mut hosts, 0);
    hosts.pass_seconds(5);
    let lines = lines(&hosts.all[0]);
    assert_eq!(lines.iter().map(|line| line.0).collect::<Vec<_>>(), [80, 90, 100]);
    for (percent, usage, action) in &lines {
        assert!((430_000..500_000).contains(&usage.data_bytes), "{usage:?}");
        assert!(
            usage.data_bytes + usage.history_bytes + usage.free_bytes >= QUOTA_BYTES * percent.min(&95) / 100
        );
        // The database grows by 400 kB a second.
        assert!(usage.full_in_ms.is_some_and(|ms| ms < 2000), "{usage:?}");
        assert!(*percent == 80 || action.starts_with("run `etcdctl compact "), "{action}");
    }
    assert!(lines[0].1.full_in_ms > lines[1].1.full_in_ms);
}

#[test]
fn a_database_full_of_data_needs_more_than_a_compaction() {
    let mut hosts = found("a", Some(1));
    (0..60).for_each(|key| put(&mut hosts, 0, &key.to_string()));
    hosts.pass_seconds(2 * DISARM_S);
    assert!(!alarms(&hosts.all[0]).is_empty());
    let (_, usage, action) = lines(&hosts.all[0]).pop().unwrap();
    assert!(usage.history_bytes < 50_000 && action.starts_with("delete keys"), "{usage:?} {action}");
}

#[test]
fn reclaiming_refuses_no_write_while_old_history_is_left() {
    let mut hosts = found("abc", Some(2));
    let mut revisions = Vec::new();
    for step in 0..200usize {
        put(&mut hosts, 1, "churn");
        let state = hosts.all[0].member().state();
        revisions.push(state.revision());
        let two_seconds_ago = step.checked_sub(20).map_or(0, |step| revisions[step]);
        assert!(state.mvcc().compact_revision() <= two_seconds_ago);
        assert!(step > 30 || state.mvcc().compact_revision() == -1, "the database has room");
    }
    assert_eq!(revisions.last(), Some(&201));
    assert!(alarms(&hosts.all[0]).is_empty());
    let reclaims =
        |host: &Host| host.space_notices.iter().any(|n| matches!(n, SpaceNotice::Reclaiming { .. }));
    assert_eq!(hosts.all.iter().map(reclaims).collect::<Vec<_>>(), [true, false, false]);
}

#[test]
fn the_next_leader_reclaims_under_the_alarm_once_the_history_is_old() {
    let mut hosts = found("abc", Some(30));
    fill(&mut hosts, 1);
    let next = id(&hosts.all[2]);
    hosts.all[0].server.member_mut().transfer_leader(next);
    hosts.pass_seconds(20);
    assert_eq!(hosts.all[2].member().state().mvcc().compact_revision(), -1);
    hosts.until(|all| all.iter().all(|host| alarms(host).is_empty()));
    hosts.put(1, "again");
    assert!(
        !hosts.all[0].space_notices.iter().any(|notice| matches!(notice, SpaceNotice::Reclaiming { .. }))
    );
}

#[test]
fn a_follower_does_not_forward_the_decisions_of_a_leader() {
    let mut hosts = Hosts::found("abc", |_| {});
    hosts.put(0, "value");
    raise(&mut hosts, MemberId(7), AlarmType::Nospace);
    let follower = hosts.all[1].server.member_mut();
    follower.compact_as_leader(2);
    follower.disarm_no_space(MemberId(7));
    hosts.pass_seconds(1);
    assert_eq!(hosts.all[0].member().state().mvcc().compact_revision(), -1);
    assert_eq!(alarms(&hosts.all[0]), [MemberId(7)]);
}

#[test]
fn a_learner_over_its_quota_stops_no_write() {
    let mut hosts = Hosts::found("a", |_| {});
    hosts.call(0, "MemberAdd", &pb::MemberAddRequest { peer_ur_ls: vec![url("b")], is_learner: true });
    hosts.until(|all| all[0].member().state().members().len() == 2);
    let leader = hosts.all[0].member();
    let member_id = leader.state().members().iter().find(|member| member.is_learner).unwrap().id;
    hosts.join("b", member_id, |config| config.member.quota_bytes = Some(100_000));
    (0..20).for_each(|_| put(&mut hosts, 0, "churn"));
    hosts.until(|all| all[1].member().state().revision() == 21 && !lines(&all[1]).is_empty());
    assert!(size(&hosts.all[1]) > 100_000 && alarms(&hosts.all[0]).is_empty());
}

fn with_auto(config: &mut Config) {
    config.autopilot.auto = Some(auto::Auto {
        name: "a".into(),
        peer_urls: vec![url("a")],
        cluster_token: String::new(),
        verifies_peers: true,
        size: 3,
        replace_after_ms: None,
        election_ms: 1000,
        release: config.member.release,
        quota_bytes: config.member.quota_bytes,
    });
}

#[test]
fn a_newcomer_whose_quota_is_too_small_is_told_why_it_is_not_admitted() {
    let mut hosts = Hosts::found("a", with_auto);
    (0..5).for_each(|_| put(&mut hosts, 0, "churn"));
    let Host { server, driver, .. } = &mut hosts.all[0];
    for (quota_bytes, is_refused) in [(100_000, true), (1_000_000, false)] {
        let query = Query {
            cluster_id: server.member().settings().cluster_id,
            applicant: Some(protocol::Host { peer_urls: vec![url("b")], name: "b".into(), nonce: 1 }),
            quota_bytes: Some(quota_bytes),
            ..Query::default()
        };
        let path = protocol::REPORT_PATH.into();
        let body = serde_json::to_vec(&query).unwrap().into();
        let request =
            HttpRequest { method: "POST".into(), path, query: String::new(), headers: Vec::new(), body };
        driver.peer_events.push(PeerEvent::Request { id: RequestId(0), request });
        server.turn(driver).unwrap();
        let report = driver.run_jobs().unwrap().into_iter().find_map(|output| match output {
            Output::Response(_, response) => serde_json::from_slice(&response.body).ok(),
            _ => None,
        });
        let Some(Report::Member(report)) = report else { panic!("{report:?}") };
        assert_eq!(report.obstacle.is_some_and(|text| text.contains("quota of 100000 bytes")), is_refused);
        assert_eq!(server.autopilot().applicant_count(), usize::from(!is_refused));
    }
}

/// Reports a disk of 1 GB for the host's log.
fn report_free_percent(hosts: &mut Hosts, host: usize, percent: u64) {
    let log = Some(disk::Space { free_bytes: percent * 10_000_000, total_bytes: 1_000_000_000 });
    hosts.all[host].driver.job_results.push_back(JobResult::DiskSpace(DiskSpace { log, database: None }));
    hosts.step();
}

#[test]
fn a_disk_is_reported_once_at_each_threshold() {
    let mut hosts = Hosts::found("a", |_| {});
    for (free, line) in
        [(50, None), (10, Some(10)), (11, None), (9, None), (4, Some(5)), (6, None), (5, None)]
            .into_iter()
            .chain([(9, None), (5, Some(5)), (13, None), (8, Some(10))])
    {
        report_free_percent(&mut hosts, 0, free);
        let logged = hosts.all[0].space_notices.pop().map(|notice| match notice {
            SpaceNotice::DiskLow { volume: Volume::Log, percent, .. } => percent,
            other => panic!("{other:?}"),
        });
        assert_eq!(logged, line, "{free}");
        assert_eq!(hosts.all[0].server.upkeep().space().disks().is_about_to_fill(), free <= 10);
    }
}

#[test]
fn a_leader_whose_disk_is_about_to_fill_hands_over_to_a_member_with_room() {
    let mut hosts = Hosts::found("abc", |_| {});
    (0..3).for_each(|host| report_free_percent(&mut hosts, host, 3));
    hosts.pass_seconds(20);
    assert_eq!(hosts.all[0].server.upkeep().handover().attempts(), 0, "no member has room");
    report_free_percent(&mut hosts, 2, 50);
    hosts.until(|all| all[2].member().consensus().is_leader());
}

#[test]
fn a_leader_only_reports_its_disk_if_handing_over_is_switched_off() {
    let mut hosts = Hosts::found("abc", |config| config.upkeep.keeps_leading = true);
    report_free_percent(&mut hosts, 0, 3);
    hosts.pass_seconds(20);
    assert!(hosts.all[0].member().consensus().is_leader());
    assert_eq!(hosts.all[0].server.upkeep().handover().reason(), Some(upkeep::Reason::FullDisk));
}

#[test]
fn a_prefix_of_live_keys_ends_no_history() {
    let mut hosts = found("a", Some(2));
    let rule =
        pb::PutRequest { key: "quorate/limits//a/".into(), value: "480kB".into(), ..Default::default() };
    hosts.call(0, "Put", &rule);
    (0..10).for_each(|n| put(&mut hosts, 0, &format!("/a/{n}")));
    (0..2).for_each(|_| put(&mut hosts, 0, "/b/k"));
    let compacted = |hosts: &mut Hosts| {
        (0..200).for_each(|_| hosts.step());
        hosts.all[0].member().state().mvcc().compact_revision() > 0
    };
    assert!(!compacted(&mut hosts));

    put(&mut hosts, 0, "/a/0");
    assert!(compacted(&mut hosts));
}
