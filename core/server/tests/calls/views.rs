//! The memory and the pages that a large response holds for its client. All times are simulated.

use crate::{
    links::Links,
    memory::{FAST, WRITER, fill, list, start},
};
use call::{CallId, Purpose};
use proto::{
    etcdserverpb::{self as pb, watch_request::RequestUnion},
    method::Rpc,
};

#[test]
fn a_frozen_list_gives_up_its_view_before_the_quota_is_full() {
    const QUOTA_BYTES: u64 = 6_500_000;

    for (budget_bytes, fits) in [(128 << 20, true), (8 << 20, false)] {
        let mut links = Links::start_with(budget_bytes, |config| {
            config.member.quota_bytes = Some(QUOTA_BYTES);
            config.member.free_bytes_min = None;
        });
        assert_eq!(links.connect(FAST), WRITER);
        let write = |links: &mut Links, part| fill(links, &format!("k/{part}"), 50, 3900);
        (0..20).for_each(|part| write(&mut links, part));
        links.run(1000);

        let connection = links.connect(0);
        let frozen = links.call(connection, Rpc::Range, &list("k"));
        for part in 0..20 {
            write(&mut links, part);
            let revision = links.server.member().state().revision();
            links.call(WRITER, Rpc::Compact, &pb::CompactionRequest { revision, physical: false });
            links.run(300);
        }
        assert!(links.server.member().state().read_tx().size() < QUOTA_BYTES * 9 / 10);

        links.set_speed(connection, FAST);
        let listed = links.finish::<pb::RangeResponse>(frozen, 1000).map(|responses| responses[0].kvs.len());
        assert_eq!(listed.ok(), fits.then_some(1000));
    }
}

const CROWDED_QUOTA_BYTES: u64 = 3_600_000;

/// A compaction rewrites all of this database, and the quota has no room for both versions.
fn crowded() -> Links {
    let mut links =
        Links::start_with(4 << 20, |config| config.member.quota_bytes = Some(CROWDED_QUOTA_BYTES));
    assert_eq!(links.connect(FAST), WRITER);
    // Each leaf has one row that stays, and some that go.
    for n in 0..600 {
        fill(&mut links, &format!("k/{n}"), 1, 3000);
        fill(&mut links, "hot", 12, 1);
    }
    links.run(1000);
    links
}

#[test]
fn a_frozen_list_outlasts_a_compaction_before_its_revision() {
    outlast_compaction(1);
}

#[test]
fn a_frozen_list_outlasts_a_compaction_at_its_revision() {
    outlast_compaction(0);
}

fn outlast_compaction(later_writes: usize) {
    let mut links = crowded();
    let revision = links.server.member().state().revision();
    fill(&mut links, "hot", later_writes, 1);
    let connection = links.connect(0);
    let call = links.call(connection, Rpc::Range, &list("k"));
    links.run(50);

    let compaction = links.call(WRITER, Rpc::Compact, &pb::CompactionRequest { revision, physical: true });
    links.finish::<()>(compaction, 5000).unwrap();
    assert!(links.server.member().state().read_tx().size() < CROWDED_QUOTA_BYTES);

    links.set_speed(connection, FAST);
    assert_eq!(links.finish::<pb::RangeResponse>(call, 1000).unwrap()[0].kvs.len(), 600);
}

/// Compacts at the current revision, and lets five seconds pass in which the file must stay below the quota.
fn compact_within_quota(links: &mut Links) -> CallId {
    let revision = links.server.member().state().revision();
    let compaction = links.call(WRITER, Rpc::Compact, &pb::CompactionRequest { revision, physical: true });
    for _ in 0..50 {
        links.run(100);
        assert!(links.server.member().state().read_tx().size() < CROWDED_QUOTA_BYTES);
    }
    compaction
}

#[test]
fn a_queued_list_moves_on_to_new_views_or_makes_the_compaction_wait() {
    for later_writes in [0, 1] {
        let mut links = crowded();
        let shortage = links.budget.charge_for(Purpose::Transit, 4 << 20);
        let call = links.call(WRITER, Rpc::Range, &list("k"));
        links.run(200);
        fill(&mut links, "hot", later_writes, 1);

        let compaction = compact_within_quota(&mut links);
        assert_eq!(links.outputs[&compaction].end.is_some(), later_writes == 0);
        assert_eq!(links.outputs[&call].end, None);

        drop(shortage);
        assert_eq!(links.finish::<pb::RangeResponse>(call, 1000).unwrap()[0].kvs.len(), 600);
        links.finish::<()>(compaction, 1000).unwrap();
    }
}

#[test]
fn a_queued_list_fails_before_its_old_pages_fill_the_quota() {
    let mut links = crowded();
    let _shortage = links.budget.charge_for(Purpose::Transit, 4 << 20);
    let call = links.call(WRITER, Rpc::Range, &list("k"));
    links.run(200);

    // A compaction takes more of the room while another is queued behind it.
    for _ in 0..3 {
        fill(&mut links, "hot", 1, 1);
        compact_within_quota(&mut links);
    }
    assert!(links.finish::<pb::RangeResponse>(call, 0).unwrap_err().contains("old pages"));
    fill(&mut links, "hot", 1, 1);
}

#[test]
fn a_scan_that_waits_for_memory_holds_no_compaction_up() {
    let mut links = start(8 << 20);
    fill(&mut links, "k", 5000, 1);
    let past = links.server.member().state().revision();
    let shortage = links.budget.charge_for(Purpose::Lists, 16 << 20);

    let read = pb::RequestOp { request: Some(pb::request_op::Request::RequestRange(list("k"))) };
    let current = links.call(WRITER, Rpc::Range, &list("k"));
    let named = links.call(WRITER, Rpc::Range, &pb::RangeRequest { revision: past, ..list("k") });
    let txn = links.call(WRITER, Rpc::Txn, &pb::TxnRequest { success: vec![read], ..Default::default() });
    for revision in [past, past + 1] {
        links.run(500);
        assert!([current, named, txn].iter().all(|call| links.outputs[call].end.is_none()));
        fill(&mut links, "k/new", 1, 1);
        let compaction =
            links.call(WRITER, Rpc::Compact, &pb::CompactionRequest { revision, physical: true });
        links.finish::<()>(compaction, 1000).unwrap();
    }
    assert!(links.finish::<()>(named, 0).unwrap_err().contains("required revision has been compacted"));
    assert!(links.finish::<()>(txn, 0).unwrap_err().contains("waited for memory"));

    drop(shortage);
    let listed = &links.finish::<pb::RangeResponse>(current, 1000).unwrap()[0];
    assert_eq!((listed.kvs.len(), listed.header.unwrap().revision), (5001, past + 2));
}

#[test]
fn a_compaction_waits_for_the_job_of_a_list() {
    for has_begun_sending in [false, true] {
        let mut links = crowded();
        let connection = links.connect(0);
        let call = links.call(connection, Rpc::Range, &list("k"));
        links.run(if has_begun_sending { 50 } else { 0 });
        links.hold_jobs();
        links.set_speed(connection, FAST);
        links.run(200);

        let compaction = compact_within_quota(&mut links);
        links.release_jobs();
        assert_eq!(links.finish::<pb::RangeResponse>(call, 1000).unwrap()[0].kvs.len(), 600);
        links.finish::<()>(compaction, 1000).unwrap();
    }
}

#[test]
fn a_queued_message_of_a_stream_keeps_the_rows_of_the_streams_revision() {
    let mut links = start(64 << 20);
    fill(&mut links, "k", 100, 4000);
    let past = links.server.member().state().revision();
    fill(&mut links, "k", 100, 1);

    links.hold_jobs();
    links.call(WRITER, Rpc::Range, &pb::RangeRequest { revision: past, ..list("k") });
    let call =
        links.call(WRITER, Rpc::RangeStream, &pb::RangeRequest { revision: past, limit: -1, ..list("k") });
    links.run(200);
    let compaction =
        links.call(WRITER, Rpc::Compact, &pb::CompactionRequest { revision: past + 1, physical: true });
    links.finish::<()>(compaction, 2000).unwrap();
    links.run(200);

    links.release_jobs();
    let messages = links.finish::<pb::RangeStreamResponse>(call, 1000).unwrap();
    let kvs = messages.into_iter().flat_map(|message| message.range_response.unwrap().kvs);
    assert_eq!(kvs.filter(|kv| kv.value.len() == 4000).count(), 100);
}

#[test]
fn a_list_of_a_past_revision_keeps_the_rows_that_a_compaction_removes() {
    let mut links = start(1 << 20);
    fill(&mut links, "k", 500, 4000);
    let past = links.server.member().state().revision();
    fill(&mut links, "k", 500, 1);
    let connection = links.connect(0);
    let call = links.call(connection, Rpc::Range, &pb::RangeRequest { revision: past, ..list("k") });
    links.run(50);

    links.call(WRITER, Rpc::Compact, &pb::CompactionRequest { revision: past + 4, physical: true });
    links.run(2000);
    links.set_speed(connection, FAST);
    let kvs = &links.finish::<pb::RangeResponse>(call, 1000).unwrap()[0].kvs;
    assert_eq!(kvs.iter().filter(|kv| kv.value.len() == 4000).count(), 500);
}

#[test]
fn a_compaction_that_would_fill_the_quota_waits_for_a_list_that_is_read() {
    let mut links = crowded();
    let connection = links.connect(500);
    let call = links.call(connection, Rpc::Range, &list("k"));
    links.run(50);
    fill(&mut links, "hot", 1, 1);
    let revision = links.server.member().state().revision();
    let compaction = links.call(WRITER, Rpc::Compact, &pb::CompactionRequest { revision, physical: true });
    for _ in 0..500 {
        links.run(10);
        assert!(links.server.member().state().read_tx().size() < CROWDED_QUOTA_BYTES);
    }

    assert_eq!(links.finish::<pb::RangeResponse>(call, 0).unwrap()[0].kvs.len(), 600);
    links.finish::<()>(compaction, 1000).unwrap();
}

#[test]
fn lists_do_not_make_a_compaction_wait_for_the_pages_of_a_snapshot() {
    let mut links = crowded();
    let revision = links.server.member().state().revision();
    let frozen = links.connect(0);
    links.call(frozen, Rpc::Snapshot, &());
    links.call(frozen, Rpc::Range, &list("k"));
    links.run(50);

    let compaction = links.call(WRITER, Rpc::Compact, &pb::CompactionRequest { revision, physical: true });
    links.finish::<()>(compaction, 20_000).unwrap();
}

#[test]
fn a_frozen_watcher_loses_its_view_before_the_quota_is_full() {
    let mut links = crowded();
    let pb::RangeRequest { key, range_end, .. } = list("k");
    let delete = pb::DeleteRangeRequest { key: key.clone(), range_end: range_end.clone(), prev_kv: false };
    let create = pb::WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() };
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let frozen = links.connect(0);
    let watch = links.call(frozen, Rpc::Watch, &request);
    links.call(WRITER, Rpc::DeleteRange, &delete);
    links.run(200);

    let revision = links.server.member().state().revision();
    let compaction = links.call(WRITER, Rpc::Compact, &pb::CompactionRequest { revision, physical: true });
    links.finish::<()>(compaction, 10_000).unwrap();
    for part in 0..20 {
        fill(&mut links, &format!("new/{part}"), 30, 3000);
        links.run(300);
    }
    assert!(links.server.member().state().read_tx().size() < CROWDED_QUOTA_BYTES);

    links.set_speed(frozen, FAST);
    links.finish::<pb::WatchResponse>(watch, 1000).unwrap_err();
}
