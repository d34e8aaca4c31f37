//! The memory of watches: shared events, large revisions in chunks, and the limit on watchers; and their end at a stop. All times are simulated.

use crate::{
    links::Links,
    memory::{FAST, WRITER, fill, list, start},
};
use call::{CallId, Purpose};
use proto::{
    etcdserverpb::{self as pb, watch_request::RequestUnion},
    method::Rpc,
};

/// The keys of a large deletion. With their values, they need two fragments.
const KEYS: usize = 2600;

fn create(start_revision: i64, fragment: bool) -> pb::WatchRequest {
    let pb::RangeRequest { key, range_end, .. } = list("k");
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision,
        fragment,
        prev_kv: true,
        ..Default::default()
    };
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

fn watch(links: &mut Links, speed: usize, request: &pb::WatchRequest) -> CallId {
    let connection = links.connect(speed);
    links.call(connection, Rpc::Watch, request)
}

/// Returns the revision of the deletion.
fn delete_all(links: &mut Links) -> i64 {
    let pb::RangeRequest { key, range_end, .. } = list("k");
    let call =
        links.call(WRITER, Rpc::DeleteRange, &pb::DeleteRangeRequest { key, range_end, prev_kv: false });
    links.finish::<pb::DeleteRangeResponse>(call, 100).unwrap()[0].header.unwrap().revision
}

/// Returns the responses after the first, and checks that they begin with the whole deletion.
fn after_deletion(links: &Links, watch: CallId) -> Vec<pb::WatchResponse> {
    let responses = links.messages::<pb::WatchResponse>(watch).split_off(1);
    let mut events = responses.iter().flat_map(|response| &response.events);
    for n in 0..KEYS {
        let previous = events.next().unwrap().prev_kv.as_ref().unwrap();
        assert_eq!((&previous.key[..], previous.value.len()), (format!("k/{n:06}").as_bytes(), 1000));
    }
    responses
}

#[test]
fn an_event_is_charged_once_for_live_and_resumed_watchers() {
    let mut links = start(16 << 20);
    let mut watches = vec![watch(&mut links, 0, &create(0, false)), watch(&mut links, 0, &create(0, false))];
    fill(&mut links, "k", 1, 500_000);
    for start_revision in [1, 2, 1] {
        watches.push(watch(&mut links, 0, &create(start_revision, false)));
        links.run(50);
    }
    assert!(watches.iter().all(|watch| links.outputs[watch].messages.len() == 2));
    assert!((500_000..510_000).contains(&links.peak), "{}", links.peak);

    watches.iter().for_each(|watch| links.set_speed(watch.connection, FAST));
    links.run(50);
    assert_eq!(links.budget.used_for(Purpose::Events), 0);
}

#[test]
fn a_large_revision_is_one_message_unless_its_client_wants_fragments() {
    let mut links = start(16 << 20);
    fill(&mut links, "k", KEYS, 1000);
    let [whole, fragmented] = [false, true].map(|fragment| watch(&mut links, 0, &create(0, fragment)));
    let revision = delete_all(&mut links);
    let resumed = watch(&mut links, 0, &create(revision, false));
    links.run(200);
    assert!(links.peak < 1 << 20, "{}", links.peak);

    // Neither a refusal nor a later event may overtake the deletion.
    links.send(whole, &create(-1, false));
    fill(&mut links, "k", 1, 1);
    [whole, fragmented, resumed].into_iter().for_each(|watch| links.set_speed(watch.connection, FAST));
    links.run(500);

    let counts =
        |watch| Vec::from_iter(after_deletion(&links, watch).iter().map(|response| response.events.len()));
    assert_eq!((counts(whole), counts(resumed)), (vec![KEYS, 0, 1], vec![KEYS, 1]));
    let flags = Vec::from_iter(after_deletion(&links, fragmented).iter().map(|response| response.fragment));
    assert_eq!(flags, [true, false, false]);
}

#[test]
fn a_stream_outlasts_a_compaction_of_its_events_for_a_bounded_time() {
    let mut links = start(16 << 20);
    fill(&mut links, "k", KEYS, 1000);
    let [paused, stopped] = [0; 2].map(|speed| watch(&mut links, speed, &create(0, false)));
    let revision = delete_all(&mut links);
    (0..2).for_each(|_| fill(&mut links, "k", 1, 1));
    links.run(310_000);
    assert_eq!(links.outputs[&stopped].end, None, "it needs no old view");

    let compaction =
        links.call(WRITER, Rpc::Compact, &pb::CompactionRequest { revision: revision + 2, physical: true });
    links.finish::<()>(compaction, 5000).unwrap();
    links.run(200);
    links.set_speed(paused.connection, FAST);
    links.run(500);
    let counts = Vec::from_iter(after_deletion(&links, paused).iter().map(|response| response.events.len()));
    assert_eq!(counts, [KEYS, 1, 1]);

    assert!(links.finish::<()>(stopped, 300_000).unwrap_err().contains("not read in time"));
}

#[test]
fn a_stop_tells_only_the_watchers_that_would_resume_below_the_compaction() {
    const QUIET: usize = 1500;
    let request = |union| pb::WatchRequest { request_union: Some(union) };
    let of = |prefix: &str, start_revision| {
        let pb::RangeRequest { key, range_end, .. } = list(prefix);
        request(RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key,
            range_end,
            start_revision,
            ..Default::default()
        }))
    };

    let mut links = start(64 << 20);
    let [quiet, early, busy, asking] =
        ["q", "e", "k", "q"].map(|prefix| watch(&mut links, FAST, &of(prefix, 0)));
    (1..QUIET).for_each(|_| links.send(quiet, &of("q", 0)));
    fill(&mut links, "e", 1, 1);
    fill(&mut links, "k", 300, 1);
    let caught_up = watch(&mut links, FAST, &of("e", 1));
    links.send(asking, &request(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})));
    links.run(100);
    // The notification for the whole stream does not cover this later watcher.
    links.send(asking, &of("q", 2));
    let future = watch(&mut links, FAST, &of("q", 100));
    links.run(100);
    let compaction = links.call(WRITER, Rpc::Compact, &pb::CompactionRequest { revision: 5, physical: true });
    links.finish::<()>(compaction, 1000).unwrap();

    let watches = [quiet, early, caught_up, asking, busy, future];
    let before = watches.map(|watch| links.outputs[&watch].messages.len());
    links.server.shut_down();
    links.run(200);
    for ((watch, before), count) in watches.into_iter().zip(before).zip([QUIET, 1, 1, 1, 0, 0]) {
        let told = links.messages::<pb::WatchResponse>(watch).split_off(before);
        assert_eq!(told.len(), count, "{watch:?}");
        assert!(
            told.iter().all(|it| it.header.unwrap().revision == 5 && it.events.is_empty() && !it.canceled)
        );
    }
}
