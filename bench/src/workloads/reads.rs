//! Makes the reads that a workload ends with.

use super::{
    shape::{Read, Shape},
    writes::{OBJECTS, object_key},
};
use crate::client::{Call, Client};
use crate::{
    request::path,
    response::{KeyValue, field, fields},
};
use prost::Message;
use proto::etcdserverpb::{self as pb, range_request::SortTarget};
use seeded::Rng;
use std::io;

/// Each read is repeated, so that it meets both a cold and a warm cache.
const REPEATS: usize = 3;
const GETS: usize = 1000;
/// Field numbers of `RangeResponse`.
const KVS: u64 = 2;
const MORE: u64 = 3;

pub fn run(read: Read, client: &mut Client, shape: &Shape) -> io::Result<()> {
    let mut all =
        pb::RangeRequest { key: OBJECTS[0].into(), range_end: OBJECTS[1].into(), ..Default::default() };
    match read {
        Read::Pages(limit) => all.limit = limit,
        Read::Keys => all.keys_only = true,
        Read::Count => all.count_only = true,
        Read::ByRevision => all.set_sort_target(SortTarget::Mod),
        Read::ByValue => all.set_sort_target(SortTarget::Value),
        Read::List | Read::Stream | Read::Gets => {}
    }

    let mut rng = Rng::new(shape.seed);
    (0..REPEATS).try_for_each(|_| match read {
        Read::Gets => client.complete((0..GETS).map(|_| get(shape, &mut rng)).collect()),
        Read::Pages(_) => read_pages(client, all.clone()),
        Read::Stream => client.complete(vec![(path::RANGE_STREAM, all.encode_to_vec())]),
        _ => client.complete(vec![(path::RANGE, all.encode_to_vec())]),
    })
}

fn get(shape: &Shape, rng: &mut Rng) -> Call {
    let key = object_key(shape, rng.below(shape.objects));
    (path::RANGE, pb::RangeRequest { key, ..Default::default() }.encode_to_vec())
}

fn read_pages(client: &mut Client, mut request: pb::RangeRequest) -> io::Result<()> {
    loop {
        let page = client.ask(path::RANGE, &request.encode_to_vec())?;
        if field(&page, &[MORE]).integer == 0 {
            return Ok(());
        }

        let last = fields(&page).filter(|field| field.number == KVS).last();
        let last = last.ok_or_else(|| io::Error::other("an empty page announces more keys"))?;
        request.key = [KeyValue::read(last.bytes).key, &[0]].concat().into();
    }
}
