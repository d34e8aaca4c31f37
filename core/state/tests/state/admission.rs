//! Every admitted entry can be applied. Covers requests of every kind, with unvalidated fields or corrupted bytes.

use crate::world::World;
use bytes::Bytes;
use proptest::{collection::vec, option, prelude::*};
use proto::{Message, etcdserverpb as pb, membershippb, raftpb};
use raftpb::{EntryType, EntryType::EntryConfChange, EntryType::EntryNormal};
use state::Options;
use units::{Index, MemberId, Term};

fn entry(kind: EntryType, data: impl Into<Bytes>) -> raftpb::Entry {
    raftpb::Entry::new(kind, Term(1), Index(1), data.into())
}

fn request(build: impl FnOnce(&mut pb::InternalRaftRequest)) -> Vec<u8> {
    let header = pb::RequestHeader { id: 7, ..Default::default() };
    let mut request = pb::InternalRaftRequest { header: Some(header), ..Default::default() };
    build(&mut request);
    request.encode_to_vec()
}

fn change(kind: i32, node_id: MemberId, context: &str) -> Vec<u8> {
    let context = (!context.is_empty()).then(|| Bytes::copy_from_slice(context.as_bytes()));
    raftpb::ConfChange { id: Some(7), r#type: Some(kind), node_id: Some(node_id.0), context }.encode_to_vec()
}

/// Each of these would stop every member that applies it.
#[test]
fn entries_that_cannot_be_applied_are_refused() {
    let world = World::new(Options::default());
    let version = |ver: &str| {
        let set = membershippb::ClusterVersionSetRequest { ver: ver.into() };
        request(|r| r.cluster_version_set = Some(set))
    };
    let attributes = membershippb::ClusterMemberAttrSetRequest { member_id: 5, member_attributes: None };
    let downgrade = membershippb::DowngradeInfoSetRequest { enabled: true, ver: "soon".into() };
    let put = pb::PutRequest::default();
    let nobody = pb::InternalRaftRequest { put: Some(put.clone()), ..Default::default() };
    let long_name = pb::AuthRoleAddRequest { name: "n".repeat(32_769) };
    let delete = pb::DeleteRangeRequest { key: "a".into(), range_end: "\0".into(), prev_kv: false };
    let keep = pb::PutRequest { key: "a".into(), ignore_value: true, ..Default::default() };
    let ops =
        [pb::request_op::Request::RequestDeleteRange(delete), pb::request_op::Request::RequestPut(keep)];
    let success = ops.map(|op| pb::RequestOp { request: Some(op) }).to_vec();
    let refused = [
        (EntryNormal, request(|r| r.auth_role_add = Some(long_name))),
        (EntryNormal, request(|r| r.txn = Some(pb::TxnRequest { success, ..Default::default() }))),
        (EntryNormal, b"\xff\xff\xff".to_vec()),
        (EntryNormal, request(|_| {})),
        (EntryNormal, nobody.encode_to_vec()),
        (EntryNormal, version("9.0.0")),
        (EntryNormal, version("new")),
        (EntryNormal, request(|r| r.cluster_member_attr_set = Some(attributes))),
        (EntryNormal, request(|r| r.downgrade_info_set = Some(downgrade))),
        // A request to add a user, whose name declares more bytes than follow.
        (EntryNormal, [request(|_| {}), b"\xe2\x44\x02\x0a\x05".to_vec()].concat()),
        (EntryConfChange, b"\xff".to_vec()),
        (EntryConfChange, change(0, MemberId(5), "")),
        (EntryConfChange, change(0, MemberId(5), r#"{"id":6,"peerURLs":["http://a:1"]}"#)),
        (EntryConfChange, change(0, MemberId(5), r#"{"id":5,"peerURLs":["nonsense"]}"#)),
        (EntryConfChange, change(0, MemberId(5), r#"{"id":5,"peerURLs":null}"#)),
        (EntryConfChange, change(0, MemberId::NONE, r#"{"id":0,"peerURLs":["http://a:1"]}"#)),
        (EntryConfChange, change(9, MemberId(5), r#"{"id":5,"peerURLs":["http://a:1"]}"#)),
        (EntryType::EntryConfChangeV2, Vec::new()),
    ];
    for (kind, data) in refused {
        assert!(world.state.admits(&entry(kind, data.clone())).is_err(), "{kind:?} {data:02x?}");
    }
    let unknown = raftpb::Entry { r#type: Some(3), ..entry(EntryNormal, Vec::new()) };
    assert!(world.state.admits(&unknown).is_err());
    let admitted = [
        (EntryNormal, request(|r| r.put = Some(put))),
        (EntryNormal, version("3.7.0")),
        (EntryConfChange, change(0, MemberId(5), r#"{"id":5,"peerURLs":["http://a:1"]}"#)),
        (EntryConfChange, change(0, MemberId(5), r#"{"id":5,"peerURLs":null,"isPromote":true}"#)),
        (EntryConfChange, change(1, MemberId(5), "")),
    ];
    for (kind, data) in admitted {
        assert_eq!(world.state.admits(&entry(kind, data)), Ok(()));
    }
}

fn key() -> impl Strategy<Value = Bytes> {
    prop_oneof![Just(""), Just("\0"), Just("a"), Just("b"), Just("c")].prop_map(Bytes::from)
}

fn number() -> impl Strategy<Value = i64> {
    prop_oneof![-2i64..6, Just(i64::MIN), Just(i64::MAX)]
}

fn put() -> impl Strategy<Value = pb::PutRequest> {
    (key(), key(), number(), any::<[bool; 3]>()).prop_map(
        |(key, value, lease, [prev_kv, keep, keep_lease])| pb::PutRequest {
            key,
            value,
            lease,
            prev_kv,
            ignore_value: keep,
            ignore_lease: keep_lease,
        },
    )
}

fn delete() -> impl Strategy<Value = pb::DeleteRangeRequest> {
    let fields = (key(), key(), any::<bool>());
    fields.prop_map(|(key, range_end, prev_kv)| pb::DeleteRangeRequest { key, range_end, prev_kv })
}

fn range() -> impl Strategy<Value = pb::RangeRequest> {
    let fields = (key(), key(), number(), number(), -1..7i32, -1..7i32, any::<[bool; 2]>());
    fields.prop_map(|(key, range_end, revision, limit, sort_order, sort_target, [keys_only, count_only])| {
        pb::RangeRequest {
            key,
            range_end,
            revision,
            limit,
            sort_order,
            sort_target,
            keys_only,
            count_only,
            ..Default::default()
        }
    })
}

fn compare() -> impl Strategy<Value = pb::Compare> {
    use pb::compare::TargetUnion as T;
    let union = option::of(prop_oneof![
        number().prop_map(T::Version),
        number().prop_map(T::CreateRevision),
        number().prop_map(T::ModRevision),
        number().prop_map(T::Lease),
        key().prop_map(T::Value),
    ]);
    (-1..5i32, -1..6i32, key(), key(), union).prop_map(|(result, target, key, range_end, target_union)| {
        pb::Compare { result, target, key, range_end, target_union }
    })
}

fn txn() -> impl Strategy<Value = pb::TxnRequest> {
    use pb::request_op::Request as R;
    let leaf = Just(pb::TxnRequest::default()).boxed();
    leaf.prop_recursive(3, 12, 3, |inner| {
        let op = prop_oneof![
            put().prop_map(R::RequestPut),
            delete().prop_map(R::RequestDeleteRange),
            range().prop_map(R::RequestRange),
            inner.prop_map(R::RequestTxn),
        ];
        // Without the box, unoptimized code needs more stack for a nested case than a test's thread has.
        let op = option::of(op.boxed()).prop_map(|request| pb::RequestOp { request });
        let ops = vec(op, 0..4).boxed();
        let fields = (vec(compare(), 0..3), ops.clone(), ops);
        fields.prop_map(|(compare, success, failure)| pb::TxnRequest { compare, success, failure }).boxed()
    })
}

fn any_request() -> impl Strategy<Value = Vec<u8>> {
    type Request = pb::InternalRaftRequest;
    let filled = prop_oneof![
        3 => put().prop_map(|put| Request { put: Some(put), ..Default::default() }),
        1 => delete().prop_map(|delete| Request { delete_range: Some(delete), ..Default::default() }),
        3 => txn().prop_map(|txn| Request { txn: Some(txn), ..Default::default() }),
        1 => (number(), any::<bool>()).prop_map(|(revision, physical)| {
            Request { compaction: Some(pb::CompactionRequest { revision, physical }), ..Default::default() }
        }),
        2 => (number(), number()).prop_map(|(ttl, id)| {
            Request { lease_grant: Some(pb::LeaseGrantRequest { ttl, id }), ..Default::default() }
        }),
        1 => number().prop_map(|id| {
            Request { lease_revoke: Some(pb::LeaseRevokeRequest { id }), ..Default::default() }
        }),
        1 => (number(), number()).prop_map(|(id, remaining_ttl)| {
            let checkpoints = vec![pb::LeaseCheckpoint { id, remaining_ttl }];
            Request { lease_checkpoint: Some(pb::LeaseCheckpointRequest { checkpoints }), ..Default::default() }
        }),
        1 => (-1..4i32, 0..3u64, -1..4i32).prop_map(|(action, member_id, alarm)| {
            Request { alarm: Some(pb::AlarmRequest { action, member_id, alarm }), ..Default::default() }
        }),
    ];
    filled.prop_map(|request| {
        Request { header: Some(pb::RequestHeader { id: 7, ..Default::default() }), ..request }.encode_to_vec()
    })
}

fn any_change() -> impl Strategy<Value = Vec<u8>> {
    let context = prop_oneof![
        (0..4u64, 0..3u8, any::<[bool; 2]>()).prop_map(|(id, port, [learner, promote])| format!(
            "{{\"id\":{id},\"peerURLs\":[\"http://a:{port}\"],\"isLearner\":{learner},\"isPromote\":{promote}}}"
        )),
        Just(String::new()),
    ];
    (-1..5i32, 0..4u64, context).prop_map(|(kind, id, context)| change(kind, MemberId(id), &context))
}

/// Generates a proposal, sometimes with one corrupted byte.
fn any_proposal() -> impl Strategy<Value = (EntryType, Vec<u8>)> {
    let whole = prop_oneof![
        8 => any_request().prop_map(|data| (EntryNormal, data)),
        2 => any_change().prop_map(|data| (EntryConfChange, data)),
        1 => any_request().prop_map(|data| (EntryConfChange, data)),
    ];
    let damage = option::weighted(0.2, (any::<prop::sample::Index>(), any::<u8>()));
    (whole, damage).prop_map(|((kind, mut data), damage)| {
        if let Some((at, byte)) = damage {
            let at = at.index(data.len());
            data[at] = byte;
        }
        (kind, data)
    })
}

proptest! {
    #![proptest_config(sample::cases(30, 300))]
    #[test]
    fn admitted_entries_can_be_applied(proposals in vec(any_proposal(), 1..20)) {
        let mut world = World::new(Options::default());
        for (kind, data) in proposals {
            if world.state.admits(&entry(kind, data.clone())).is_ok() {
                let applied = world.apply_data(kind, data.clone().into());
                prop_assert!(applied.is_ok(), "{data:02x?}: {applied:?}");
            }
        }
        world.commit();
    }
}
