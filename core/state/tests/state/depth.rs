//! Transactions nested as deeply as Go's decoder allows, on a stack of `STACK_BYTES`.

use crate::world::World;
use bytes::Bytes;
use prost::encoding::encode_varint;
use proto::{Message, etcdserverpb as pb, raftpb::EntryType, txn};
use state::{Options, Reply, kv::check};

/// A length-delimited field.
fn field(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![tag << 3 | 2];
    encode_varint(content.len() as u64, &mut bytes);
    bytes.extend_from_slice(content);
    bytes
}

/// A put nested in `levels` transactions.
fn nested(levels: usize) -> Bytes {
    let put = pb::PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
    let innermost = field(2, &field(2, &put.encode_to_vec()));
    (1..levels).fold(innermost, |inner, _| field(2, &field(4, &inner))).into()
}

#[test]
fn the_deepest_transaction_that_go_reads_is_applied() {
    let work = || {
        let deepest = txn::DEPTH_MAX;
        assert!(matches!(txn::decode(nested(deepest + 1)), Err(txn::Error::TooDeep)));
        let body = nested(deepest);
        let request = txn::decode(body.clone()).unwrap();
        assert_eq!(state::txn_cost(&request), 256 + 2);
        assert_eq!(check::txn(&request, deepest), Ok(()));
        drop(request);
        let mut world = World::new(Options::default());
        let applied = world.apply_data(EntryType::EntryNormal, field(6, &body).into()).unwrap();
        let Ok(Reply::Txn(response)) = applied.result else { panic!("a transaction was applied") };
        assert_eq!((applied.revision, world.state.changes().len()), (2, 1));
        assert!(crate::world::resolve(&response).body_len() > 5 * deepest);
    };
    let thread = std::thread::Builder::new().stack_size(state::STACK_BYTES);
    thread.spawn(work).unwrap().join().unwrap();
}
