//! A member does not work for calls that have ended.

use crate::cluster::{Cluster, FOLLOWER, LEADER, Process};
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
    let (method, body) = (Rpc::Range as usize, bytes::Bytes::from(range.encode_to_vec()));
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
    assert_eq!(ids.map(|id| cluster.message_counts.contains_key(&id)), [false, true]);
}

#[test]
fn a_read_whose_deadline_has_passed_is_not_executed() {
    let mut cluster = Cluster::start();
    let ranges =
        |cluster: &Cluster| cluster.processes[FOLLOWER].server.member().state().mvcc().operations().ranges;
    let (before, range) = (ranges(&cluster), pb::RangeRequest { key: "k".into(), ..Default::default() });
    let with_timeout = |ms| Metadata { timeout: Some(Duration::from_millis(ms)), ..Metadata::default() };
    cluster.follower_is_cut_off = true;
    let [short, long] =
        [50, 3000].map(|ms| cluster.send_with(FOLLOWER, with_timeout(ms), "Range", range.encode_to_vec()));
    assert_eq!(cluster.response::<()>(short).unwrap_err(), "context deadline exceeded");
    cluster.follower_is_cut_off = false;
    cluster.response::<()>(long).unwrap();
    assert_eq!(ranges(&cluster), before + 1);
}
