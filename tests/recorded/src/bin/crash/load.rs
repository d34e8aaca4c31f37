//! Writers that run until the server is killed, and a reader for verifying their keys.

use bytes::Bytes;
use kit::ledger::{Kind, Operation, Stored, value};
use prost::Message;
use proto::etcdserverpb as pb;
use recorded::transport::{Failure, unary};
use std::collections::BTreeMap;
use tonic::transport::Channel;

/// A writer deletes one in this many of its keys, right after the put.
const PUTS_PER_DELETE: u32 = 5;
/// Writer 0 compacts the store each time it has made this many puts.
const PUTS_PER_COMPACTION: u32 = 40;
/// The number of keys that the reader requests at a time.
const PAGE_KEYS: i64 = 5000;
const PREFIX: &str = "c/";
const PREFIX_END: &str = "c0";

async fn call<R: Message + Default>(channel: &Channel, path: &str, request: &impl Message) -> Option<R> {
    let body = Bytes::from(request.encode_to_vec());
    R::decode(unary(channel, path, &[], body).await.ok()?).ok()
}

/// Writes new keys until a call fails. That last call may or may not have taken effect.
pub async fn write(channel: Channel, round: u32, writer: u32, defragments: bool) -> Vec<Operation> {
    let mut operations: Vec<Operation> = Vec::new();
    for number in 0.. {
        let key = format!("{PREFIX}{round:04}/{writer:02}/{number:06}");
        let request =
            pb::PutRequest { key: key.clone().into(), value: value(&key).into(), ..Default::default() };
        let response: Option<pb::PutResponse> = call(&channel, "/etcdserverpb.KV/Put", &request).await;
        let acknowledged = response.and_then(|response| response.header).map(|header| header.revision);
        operations.push(Operation { key: key.clone(), kind: Kind::Put, acknowledged });
        let Some(revision) = acknowledged else { break };
        if number % PUTS_PER_DELETE == 0 {
            let request = pb::DeleteRangeRequest { key: key.clone().into(), ..Default::default() };
            let response: Option<pb::DeleteRangeResponse> =
                call(&channel, "/etcdserverpb.KV/DeleteRange", &request).await;
            let acknowledged = response.and_then(|response| response.header).map(|header| header.revision);
            operations.push(Operation { key, kind: Kind::Delete, acknowledged });
            if acknowledged.is_none() {
                break;
            }
        }
        if writer == 0 && number % PUTS_PER_COMPACTION == PUTS_PER_COMPACTION - 1 {
            // Failures are ignored, because neither call changes the current keys.
            let request = pb::CompactionRequest { revision, physical: false };
            let _: Option<pb::CompactionResponse> =
                call(&channel, "/etcdserverpb.KV/Compact", &request).await;
            if defragments {
                let path = "/etcdserverpb.Maintenance/Defragment";
                let _: Option<pb::DefragmentResponse> = call(&channel, path, &pb::DefragmentRequest {}).await;
            }
        }
    }
    operations
}

/// Reads the keys of all writers.
pub async fn read(channel: &Channel) -> Result<BTreeMap<String, Stored>, Failure> {
    let mut found = BTreeMap::new();
    let mut next = Bytes::from_static(PREFIX.as_bytes());
    loop {
        let request = pb::RangeRequest {
            key: next,
            range_end: Bytes::from_static(PREFIX_END.as_bytes()),
            limit: PAGE_KEYS,
            ..Default::default()
        };
        let page: pb::RangeResponse =
            call(channel, "/etcdserverpb.KV/Range", &request).await.ok_or("a range failed")?;
        for kv in &page.kvs {
            let key = String::from_utf8(kv.key.to_vec()).map_err(|e| e.to_string())?;
            let stored = Stored {
                value: kv.value.to_vec(),
                create_revision: kv.create_revision,
                mod_revision: kv.mod_revision,
                version: kv.version,
            };
            found.insert(key, stored);
        }
        match page.kvs.last() {
            Some(last) if page.more => next = [&last.key[..], b"\0"].concat().into(),
            _ => return Ok(found),
        }
    }
}

/// Returns the hash of the store at the current revision, and that revision.
pub async fn hash(channel: &Channel) -> Result<(u32, i64), Failure> {
    let response: pb::HashKvResponse =
        call(channel, "/etcdserverpb.Maintenance/HashKV", &pb::HashKvRequest::default())
            .await
            .ok_or("HashKV failed")?;
    Ok((response.hash, response.hash_revision))
}
