//! Surveys for the tests.

use std::time::Duration;

use client::metrics::Metrics;
use proto::etcdserverpb as pb;

use crate::{
    arguments::Arguments,
    survey::{Answer, Hash, Member, PortState, Position, Reading, Silence, Survey, Variables},
};

pub const NOW: i64 = 1_000_000;

pub fn arguments(line: &str) -> Arguments {
    Arguments(line.split_whitespace().map(str::to_owned).collect())
}

/// The metrics of a Go member that started a minute ago, and is connected to the members 1 to 5. Lines of `extra` win.
fn metrics(extra: &str) -> Metrics {
    let peers = (1..=5).map(|id| format!("etcd_network_active_peers{{Remote=\"{id}\"}} 1\n"));
    let usual = "etcd_server_go_version{server_go_version=\"go1\"} 1\nprocess_start_time_seconds 999940\n\
                 etcd_server_leader_changes_seen_total 1\netcd_debugging_mvcc_compact_revision 0\n\
                 etcd_debugging_mvcc_keys_total 99\n";
    let peers: String = if extra.contains("active_peers") { String::new() } else { peers.collect() };
    Metrics::parse(&format!("{extra}\n{usual}{peers}"))
}

/// A healthy cluster of `m1`, `m2` and so on, which `m1` leads. Each has a quota of 1 MB.
pub fn cluster(size: u64) -> Survey {
    let member = |id: u64| {
        let status = pb::StatusResponse {
            header: Some(pb::ResponseHeader { cluster_id: 7, member_id: id, revision: 100, raft_term: 2 }),
            version: "3.7.5".into(),
            leader: 1,
            raft_index: 9000,
            raft_applied_index: 9000,
            db_size: 1000,
            db_size_in_use: 1000,
            db_size_quota: 1_000_000,
            ..Default::default()
        };
        let last =
            Reading { status: Ok(status), metrics: Ok(metrics("")), variables: Ok(Variables::default()) };
        let hash = Ok(Hash { revision: 100, compact_revision: 0, value: 5 });
        let endpoint = format!("localhost:{id}");
        let interval = Duration::from_secs(1);
        let passage = Some(Ok(Duration::from_millis(200)));
        let position = Some(Position { revision: 100, indexes: 9000..=9000 });
        let answer = Some(Answer { interval, hash, passage, position, ..Answer::new(endpoint, last) });
        Member {
            id,
            name: format!("m{id}"),
            peer_urls: vec![format!("http://localhost:2{id}")],
            answer,
            ..Member::default()
        }
    };
    Survey {
        now: NOW,
        cluster_id: Some(7),
        members: (1..=size).map(member).collect(),
        needs_user: Some(false),
        ..Survey::default()
    }
}

pub fn answer(survey: &mut Survey, id: usize) -> &mut Answer {
    survey.members[id - 1].answer.as_mut().unwrap()
}

/// Changes both readings of the members `ids`.
pub fn change(survey: &mut Survey, ids: &[usize], edit: impl Fn(&mut Reading)) {
    for id in ids {
        let answer = answer(survey, *id);
        [&mut answer.first, &mut answer.last].into_iter().for_each(&edit);
    }
}

pub fn set_status(survey: &mut Survey, ids: &[usize], edit: impl Fn(&mut pb::StatusResponse)) {
    change(survey, ids, |reading| edit(reading.status.as_mut().unwrap()));
}

pub fn set_metrics(survey: &mut Survey, ids: &[usize], lines: &str) {
    change(survey, ids, |reading| reading.metrics = Ok(metrics(lines)));
}

pub fn set_flags(survey: &mut Survey, ids: &[usize], line: &str) {
    change(survey, ids, |reading| reading.variables.as_mut().unwrap().arguments = arguments(line));
}

/// Takes a member's answer away. Its peers stay connected to it.
pub fn silence(survey: &mut Survey, id: usize) {
    let member = &mut survey.members[id - 1];
    member.answer = None;
    member.silence = Some(Silence { reason: "refused".into(), port: PortState::Unreached });
}
