//! Compares the transaction decoder with prost's, and tests deep nesting.

use bytes::Bytes;
use proptest::{collection::vec, prelude::*};
use prost::encoding::encode_varint;
use proto::{Message, etcdserverpb::TxnRequest, txn};

/// A length-delimited field.
fn field(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![tag << 3 | 2];
    encode_varint(content.len() as u64, &mut bytes);
    bytes.extend_from_slice(content);
    bytes
}

/// Generates encoded transactions with fields in any order, including unknown, mistyped and duplicated ones.
fn transactions() -> impl Strategy<Value = Vec<u8>> {
    let leaf = vec((1..5u8, vec(any::<u8>(), 0..4)), 0..3).prop_map(|fields| {
        fields.iter().flat_map(|(tag, content)| field(*tag, content)).collect::<Vec<u8>>()
    });
    leaf.prop_recursive(6, 40, 4, |inner| {
        let operation = vec((1..7u8, inner), 0..3).prop_map(|fields| {
            fields.iter().flat_map(|(tag, content)| field(*tag, content)).collect::<Vec<u8>>()
        });
        vec((1..6u8, operation), 0..4)
            .prop_map(|fields| fields.iter().flat_map(|(tag, content)| field(*tag, content)).collect())
    })
}

proptest! {
    #[test]
    fn it_reads_what_prost_reads(mut bytes in transactions(), damage in prop::option::of(any::<(usize, u8)>())) {
        if let Some((at, byte)) = damage && !bytes.is_empty() {
            let at = at % bytes.len();
            bytes[at] = byte;
        }
        let bytes = Bytes::from(bytes);
        let (ours, prosts) = (txn::decode(bytes.clone()), TxnRequest::decode(bytes));
        prop_assert_eq!(ours.as_ref().ok(), prosts.as_ref().ok(), "{:?} {:?}", ours, prosts);
    }
}

#[test]
fn it_goes_deeper_than_prost() {
    let bytes = Bytes::from((0..200).fold(Vec::new(), |inner, _| field(2, &field(4, &inner))));
    assert!(TxnRequest::decode(bytes.clone()).is_err());
    assert_eq!(txn::decode(bytes.clone()).unwrap().encode_to_vec(), bytes);
}

#[test]
fn a_response_goes_deeper_than_prost() {
    let level = |inner: Vec<u8>, _| [vec![2 << 3, 1], field(3, &field(4, &inner))].concat();
    let bytes = Bytes::from((0..200).fold(field(3, &field(2, b"")), level));
    assert_eq!(txn::decode_response(bytes.clone()).unwrap().encode_to_vec(), bytes);
}

#[test]
fn items_count_even_if_a_later_field_replaces_them() {
    let nested = field(4, &field(3, b"").repeat(txn::UNCHECKED_ITEMS_MAX));
    let replaced = [nested.clone(), field(2, b"")].concat();
    for (operation, ops) in [(nested, txn::UNCHECKED_ITEMS_MAX + 1), (replaced, 1)] {
        let bytes = Bytes::from(field(2, &operation));
        let (lengths, items) = txn::fold::<txn::Lengths>(bytes.clone()).unwrap();
        assert_eq!((lengths.ops(), items), (ops, txn::UNCHECKED_ITEMS_MAX + 1));
        assert!(!txn::is_short(&bytes));
    }
    assert!(txn::is_short(&field(2, &field(2, &field(2, &[0; 100_000]))).into()));
}
