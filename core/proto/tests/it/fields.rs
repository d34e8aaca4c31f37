//! Looks into encoded messages.

use proto::{
    Message as _, etcdserverpb as pb,
    fields::{bytes, number},
    mvccpb::KeyValue,
};

#[test]
fn fields_are_found_in_a_message_that_is_cut_short() {
    let kvs = vec![KeyValue { key: "key".into(), value: "value".into(), ..Default::default() }];
    let encoded = pb::RangeResponse { kvs, count: 300, ..Default::default() }.encode_to_vec();
    assert_eq!((bytes(&encoded, &[2, 5]), number(&encoded, 4)), (Some(&b"value"[..]), Some(300)));
    assert_eq!((bytes(&encoded[..6], &[2, 1]), number(&encoded[..6], 4)), (Some(&b"ke"[..]), None));
    assert_eq!((bytes(&encoded, &[4]), number(&encoded, 2), bytes(b"\xff", &[1])), (None, None, None));
}
