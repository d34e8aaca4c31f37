//! A member does not work for calls that have ended, and lets no client starve another.

use crate::cluster::{Cluster, FOLLOWER, HEARTBEAT_MS, LEADER, Process};
use call::{CallId, Event, Metadata};
use member::reader::ReadDone;
use proto::{Message, etcdserverpb as pb, method::Rpc};
use server::JobResult;
use std::time::Duration;

#[test]
fn a_queued_read_is_skipped_once_its_client_has_gone() {
    let mut cluster = Cluster::start();
    // A response of this size is built on a reader thread.
    cluster.write(
        "Put",
        &pb::PutRequest { key: "k".into(), value: vec![0; 1 << 20].into(), ..Default::default() },
    );
    let range =
        pb::RangeRequest { key: "k".into(), range_end: "l".into(), serializable: true, ..Default::default() };
    let Process { server, driver, .. } = &mut cluster.processes[LEADER];
    let ids = [1, 2].map(|stream| CallId { connection: 9, stream });
    let method = Rpc::Range as usize;
    let body = bytes::Bytes::from(range.encode_to_vec());
    let call = |id| Event::Call { id, method, metadata: Metadata::default(), body: body.clone() };
    driver.client_events.extend(ids.map(call));
    server.turn(driver).unwrap();
    driver.client_events.push(Event::Closed { id: ids[0] });
    server.turn(driver).unwrap();
    driver.run_jobs().unwrap();
    let is_skipped = |result: &JobResult| match result {
        JobResult::Read(done) => Some(matches!(done, ReadDone::Skipped { .. })),
        _ => None,
    };
    assert_eq!(driver.job_results.iter().filter_map(is_skipped).collect::<Vec<_>>(), [true, false]);
    cluster.run();
    assert_eq!(ids.map(|id| cluster.messages.contains_key(&id)), [false, true]);
}

#[test]
fn an_unanswered_call_ends_at_its_deadline() {
    let mut cluster = Cluster::start();
    cluster.follower_is_cut_off = true;
    let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
    let metadata =
        Metadata { timeout: Some(Duration::from_millis(HEARTBEAT_MS * 5 / 2)), ..Metadata::default() };
    let call = cluster.send_with(FOLLOWER, metadata, "Range", range.encode_to_vec());
    // The member checks the deadlines at each heartbeat.
    for has_ended in [false, false, true] {
        cluster.processes[FOLLOWER].driver.now += HEARTBEAT_MS;
        cluster.run();
        assert_eq!(cluster.messages.contains_key(&call), has_ended);
    }
    assert_eq!(cluster.response::<()>(call).unwrap_err(), "context deadline exceeded");
}

#[test]
fn a_read_whose_deadline_has_passed_is_not_executed() {
    let mut cluster = Cluster::start();
    let ranges =
        |cluster: &Cluster| cluster.processes[FOLLOWER].server.member().state().mvcc().operations().ranges;
    let before = ranges(&cluster);
    let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
    let with_timeout = |ms| Metadata { timeout: Some(Duration::from_millis(ms)), ..Metadata::default() };
    cluster.follower_is_cut_off = true;
    let [short, long] =
        [50, 3000].map(|ms| cluster.send_with(FOLLOWER, with_timeout(ms), "Range", range.encode_to_vec()));
    assert_eq!(cluster.response::<()>(short).unwrap_err(), "context deadline exceeded");
    cluster.follower_is_cut_off = false;
    cluster.response::<()>(long).unwrap();
    assert_eq!(ranges(&cluster), before + 1);
}

#[test]
fn a_hash_ends_with_its_client_and_lets_the_next_one_begin() {
    for rpc in [Rpc::HashKv, Rpc::Hash] {
        let mut cluster = Cluster::start();
        cluster.write("Hash", &());
        let Process { server, driver, .. } = &mut cluster.processes[LEADER];
        let ids = [1, 2].map(|stream| CallId { connection: 9, stream });
        let call = |id| Event::Call {
            id,
            method: rpc as usize,
            metadata: Metadata::default(),
            body: Default::default(),
        };
        driver.client_events.extend(ids.map(call));
        server.turn(driver).unwrap();
        driver.client_events.push(Event::Closed { id: ids[0] });
        server.turn(driver).unwrap();
        driver.run_jobs().unwrap();
        assert!(
            matches!(driver.job_results.back(), Some(JobResult::Read(ReadDone::Skipped { .. }))),
            "{rpc:?}"
        );
        cluster.run();
        assert_eq!(ids.map(|id| cluster.messages.contains_key(&id)), [false, true]);
    }
}

#[test]
fn a_short_list_passes_the_long_ones_of_another_client() {
    let mut cluster = Cluster::start();
    for (prefix, bytes) in (0..7).map(|n| (format!("long{n}"), 10_000)).chain([("short".into(), 3000)]) {
        let put = |n| pb::PutRequest {
            key: format!("{prefix}/{n}").into(),
            value: vec![0; bytes].into(),
            ..Default::default()
        };
        let put = |n| pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put(n))) };
        cluster.write("Txn", &pb::TxnRequest { success: (0..100).map(put).collect(), ..Default::default() });
    }
    let list = |connection, stream, key: &'static str, end: &'static str| {
        let range = pb::RangeRequest {
            key: key.into(),
            range_end: end.into(),
            serializable: true,
            ..Default::default()
        };
        let id = CallId { connection, stream };
        let body = range.encode_to_vec().into();
        Event::Call { id, method: Rpc::Range as usize, metadata: Metadata::default(), body }
    };
    let Process { server, driver, .. } = &mut cluster.processes[LEADER];
    driver
        .client_events
        .extend((0..20).map(|stream| list(8, stream, "l", "m")).chain([list(9, 0, "s", "t")]));
    let mut answered = Vec::new();
    for turn in 0..100 {
        driver.now += if turn == 1 { 200 } else { 0 };
        server.turn(driver).unwrap();
        driver.responses.drain(|id, _, _| answered.push(id.connection));
        driver.run_jobs().unwrap();
    }
    assert_eq!(answered[..2], [9, 8]);
    // The log of slow calls has the whole size of a list, and not that of its first chunk.
    let (slow, _) = server.with_api(|api, _| api.take_slow());
    assert_eq!(
        slow.last().map(|call| (call.response_rows, call.response_bytes / 1_000_000)),
        Some((Some(700), 7))
    );
}
