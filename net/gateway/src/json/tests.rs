//! Tests of the JSON translation, with expected output from Go's server.

use super::*;
use crate::schema::MessageDescriptor;
use prost_reflect::DescriptorPool;
use proto::{
    Message,
    etcdserverpb::{
        AlarmMember, AlarmResponse, HashKvResponse, PutResponse, RangeResponse, ResponseHeader, ResponseOp,
        TxnRequest, TxnResponse, compare::TargetUnion, request_op::Request, response_op::Response,
    },
    mvccpb::KeyValue,
};

fn message(name: &str) -> MessageDescriptor {
    MessageDescriptor::find(&format!(".etcdserverpb.{name}")).unwrap()
}

fn printed(name: &str, bytes: &[u8], escape: Escape) -> String {
    let mut out = Vec::new();
    print(&message(name), bytes, escape, &mut out);
    String::from_utf8(out).unwrap()
}

#[test]
fn errors_match_go() {
    for (name, text, refused) in [
        ("RangeRequest", "null", "syntax error (line 1:1): unexpected token null"),
        ("RangeRequest", "[1]", "syntax error (line 1:1): unexpected token ["),
        ("RangeRequest", r#"{"key":7}"#, "(line 1:8): invalid value for bytes field key: 7"),
        ("RangeRequest", "{\n \"ä\":1, \"limit\":{}}", "(line 2:17): invalid value for int64 field limit: {"),
        ("RangeRequest", r#"{"range_end":"","rangeEnd":""}"#, r#"(line 1:17): duplicate field "rangeEnd""#),
        (
            "RangeRequest",
            r#"{"x":{"y":["\ud800abcdef"]}}"#,
            "syntax error (line 1:12): invalid escape code \"abcdef\" in string",
        ),
        ("RangeRequest", r#"{"x":"\ud800"}"#, "unexpected EOF"),
        ("TxnRequest", r#"{"compare":{}}"#, "syntax error (line 1:12): unexpected token {"),
        ("TxnRequest", r#"{"compare":[null]}"#, "syntax error (line 1:13): unexpected token null"),
        (
            "Compare",
            r#"{"version":"1","value":""}"#,
            "(line 1:16): error parsing \"value\", oneof etcdserverpb.Compare.target_union is already set",
        ),
    ] {
        let refused = Err(format!("proto: {refused}"));
        assert_eq!(parse(text.as_bytes(), &message(name)), refused, "{text}");
    }
}

#[test]
fn a_transaction() {
    let text = r#" { "compare" : [ {"result":"GREATER", "target":0, "key":"YQ==", "version":"0"} , {} ] ,
        "x" : [ 1 , {"y" : null } ] , "failure" : null , "success":[{"requestPut":{"key":"Yg==","lease":-1e0}}] } "#;
    let bytes = parse(text.trim().as_bytes(), &message("TxnRequest")).unwrap();
    let request = TxnRequest::decode(&bytes[..]).unwrap();
    assert_eq!(request.compare.len(), 2);
    // A zero is encoded if it is a member of a oneof.
    assert_eq!(request.compare[0].target_union, Some(TargetUnion::Version(0)));
    let Some(Request::RequestPut(put)) = &request.success[0].request else { panic!("a put") };
    assert_eq!((&put.key[..], put.lease), (&b"b"[..], -1));
    assert_eq!(request.encode_to_vec(), bytes, "nothing else is in it");
}

#[test]
fn responses() {
    let alarms = vec![AlarmMember { member_id: u64::MAX, alarm: 1 }, AlarmMember { member_id: 0, alarm: 9 }];
    let alarm = AlarmResponse { header: Some(ResponseHeader::default()), alarms };
    assert_eq!(
        printed("AlarmResponse", &alarm.encode_to_vec(), Escape::Needed),
        r#"{"header":{},"alarms":[{"memberID":"18446744073709551615","alarm":"NOSPACE"},{"alarm":9}]}"#
    );
    let hash = HashKvResponse { hash: u32::MAX, hash_revision: -1, ..HashKvResponse::default() };
    let hash = printed("HashKVResponse", &hash.encode_to_vec(), Escape::Needed);
    assert_eq!(hash, r#"{"hash":4294967295,"hash_revision":"-1"}"#);
    let mut out = Vec::new();
    put_text("<\"\\\u{1}\n\u{2028}ä", Escape::Needed, &mut out);
    put_text("<\u{2028}", Escape::Html, &mut out);
    assert_eq!(String::from_utf8(out).unwrap(), "\"<\\\"\\\\\\u0001\\n\u{2028}ä\"\"\\u003c\\u2028\"");
}

/// Go prints fields in declaration order, while `Printer` prints them in the order of their numbers. The two orders
/// must agree.
#[test]
fn fields_are_declared_in_the_order_of_their_numbers() {
    let pool = DescriptorPool::decode(proto::DESCRIPTORS).unwrap();
    for message in pool.all_messages() {
        let numbers: Vec<u32> = message.fields().map(|field| field.number()).collect();
        assert!(numbers.is_sorted(), "{}: {numbers:?}", message.full_name());
    }
}

#[test]
fn a_chunked_message() {
    let kv = |n: u8| KeyValue { key: vec![n; 200].into(), version: i64::from(n), ..KeyValue::default() };
    let range = RangeResponse {
        header: Some(ResponseHeader { revision: 300, ..ResponseHeader::default() }),
        kvs: (0..3).map(kv).collect(),
        count: 3,
        ..RangeResponse::default()
    };
    let nested = |response| ResponseOp { response: Some(response) };
    let txn = TxnResponse {
        responses: vec![
            nested(Response::ResponseRange(range.clone())),
            nested(Response::ResponseRange(RangeResponse::default())),
            nested(Response::ResponsePut(PutResponse { prev_kv: Some(kv(1)), header: None })),
            ResponseOp::default(),
            nested(Response::ResponseTxn(TxnResponse { succeeded: true, ..TxnResponse::default() })),
        ],
        ..TxnResponse::default()
    };
    let bytes = txn.encode_to_vec();
    let whole = printed("TxnResponse", &bytes, Escape::Needed);
    assert!(whole.ends_with(r#""version":"1"}}},{},{"response_txn":{"succeeded":true}}]}"#), "{whole}");
    assert!(whole.contains(r#""count":"3"}},{"response_range":{}},{"response_put":{"prev_kv":{"#), "{whole}");
    for length in 1..=bytes.len() {
        let mut out = Vec::new();
        let mut printer = Printer::new(&message("TxnResponse"), bytes.len(), Escape::Needed, &mut out);
        bytes.chunks(length).for_each(|chunk| printer.push(chunk, &mut out));
        assert_eq!(String::from_utf8(out).unwrap(), whole, "pieces of {length} bytes");
    }
}

/// Translates the deepest allowed JSON in both directions, with the stack size of the gateway's thread.
#[test]
fn the_deepest_transaction() {
    let open = r#"{"success":[{"request_txn":"#;
    let close = "}]}";
    let depth = 10_000 / 3;
    let text = format!("{}{{}}{}", open.repeat(depth), close.repeat(depth));
    let work = move || {
        assert_eq!(Scanner::default().advance(text.as_bytes()), Ok(Some(text.len())));
        let bytes = parse(text.as_bytes(), &message("TxnRequest")).unwrap();
        assert!(printed("TxnRequest", &bytes, Escape::Needed) == text);
    };
    std::thread::Builder::new().stack_size(64 << 20).spawn(work).unwrap().join().unwrap();
}
