//! The data directory from which every run of `bench jobs` starts, and the results that it must give.

use super::{plan::DataSet, server::Server};
use crate::{client::Client, disk, process::Setup, request::path};
use prost::{Message, bytes::Bytes};
use proto::etcdserverpb::{self as pb, request_op};
use seeded::Rng;
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

/// The resources of ten successive keys. The events share one lease.
const KINDS: [&str; 10] = [
    "pods",
    "pods",
    "pods",
    "events",
    "secrets",
    "secrets",
    "configmaps",
    "configmaps",
    "endpoints",
    "endpoints",
];
const LEASE: pb::LeaseGrantRequest = pb::LeaseGrantRequest { id: 7, ttl: 86_400 };
/// The most transactions that write all keys once. They keep the log below 5,000 entries: with more, a learner of Go
/// etcd spins from its snapshot until the next write.
const TXNS_MAX: usize = 2600;
/// The size of the random bytes from which all values are cut. It leaves few values with the same start.
const NOISE_BYTES: usize = 1 << 20;
/// The flags of the member that writes the data. Its frequent raft snapshots leave a restart little to replay.
const FILLING_FLAGS: [&str; 4] =
    ["--unsafe-no-fsync", "--snapshot-count=20", "--max-txn-ops=10000", "--max-request-bytes=10000000"];
/// The newest segments of the log that are kept. The last raft snapshot is in one of them.
const SEGMENTS_KEPT: usize = 2;

pub struct Data {
    /// The server that has written the data.
    author: Setup,
    directory: PathBuf,
    pub keys: usize,
    pub revision: u64,
    hash: u32,
}

impl Data {
    /// Writes all keys in random order, compacts, and overwrites a random quarter of them.
    pub fn build(author: &Setup, set: DataSet, directory: &Path) -> io::Result<Data> {
        let mut server = Server::new(author, directory);
        server.member.flags.extend(FILLING_FLAGS.map(String::from));
        server.start()?;
        let mut client = server.connect()?;
        client.ask(path::LEASE_GRANT, &LEASE.encode_to_vec())?;

        let mut numbers: Vec<usize> = (0..set.keys).collect();
        let mut rng = Rng::new(0);
        write(&mut client, set, &numbers, &mut rng)?;
        server.compact(client.revision()?)?;
        Rng::new(0).shuffle(&mut numbers);
        write(&mut client, set, &numbers[..set.keys / 4], &mut rng)?;

        let revision = client.revision()?;
        let (_, hash) = server.hash()?;
        drop(client);
        server.member.stop()?;

        // As in an old cluster, the log is short and its beginning is gone.
        let mut segments = files(&directory.join("member/wal"))?;
        segments.retain(|file| file.extension().is_some_and(|extension| extension == "wal"));
        segments.iter().rev().skip(SEGMENTS_KEPT).try_for_each(fs::remove_file)?;
        Ok(Data { author: author.clone(), directory: directory.to_owned(), keys: set.keys, revision, hash })
    }

    /// Makes a copy that is both on the disk and in the kernel's page cache.
    pub fn copy_to(&self, directory: &Path) -> io::Result<()> {
        hosts::copy(&self.directory, directory)?;
        let copies = [files(&directory.join("member/wal"))?, files(&directory.join("member/snap"))?].concat();
        copies.iter().try_for_each(|file| File::open(file)?.sync_all())?;
        copies.iter().try_for_each(|file| disk::read_into_cache(file))
    }

    pub fn check_hash(&self, subject: &str, hash: u32) -> io::Result<()> {
        if hash != self.hash {
            return Err(io::Error::other(format!("{subject} has the hash {hash} instead of {}", self.hash)));
        }
        Ok(())
    }

    /// Checks that a member starts on a restored data directory, and has all the data.
    pub fn check_restored(&self, directory: &Path) -> io::Result<()> {
        let mut server = Server::new(&self.author, directory);
        server.start()?;
        self.check_hash("the restored snapshot", server.hash()?.1)
    }
}

/// Puts a random value under the key of each of `numbers`.
fn write(client: &mut Client, set: DataSet, numbers: &[usize], rng: &mut Rng) -> io::Result<()> {
    let noise: Bytes = (0..NOISE_BYTES / 8).flat_map(|_| rng.number().to_le_bytes()).collect();
    let mut put = |&number: &usize| {
        let kind = KINDS[number % KINDS.len()];
        // An odd factor gives each number a different name of 48 bits, in scattered order.
        let name = (number as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) % (1 << 48);
        let start = rng.below((NOISE_BYTES - set.value_bytes) as u64) as usize;
        let put = pb::PutRequest {
            key: format!("/registry/{kind}/team-{:03}/object-{name:012x}", name % 499).into(),
            value: noise.slice(start..start + set.value_bytes),
            lease: if kind == "events" { LEASE.id } else { 0 },
            ..Default::default()
        };
        pb::RequestOp { request: Some(request_op::Request::RequestPut(put)) }
    };

    for numbers in numbers.chunks(set.keys.div_ceil(TXNS_MAX)) {
        let txn = pb::TxnRequest { success: numbers.iter().map(&mut put).collect(), ..Default::default() };
        client.ask(path::TXN, &txn.encode_to_vec())?;
    }
    Ok(())
}

/// Returns the files in a directory, sorted by name.
fn files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths: Vec<PathBuf> =
        fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
    paths.retain(|path| path.is_file());
    paths.sort();
    Ok(paths)
}
