//! Measures lists of all keys on a running member whose database has left the kernel's page cache.

use super::calls;
use super::site::{AGED_KEYS, Site};
use super::storage;
use super::table::Figure;
use crate::request::path;
use crate::response::{field, fields};
use kit::Member;
use prost::Message;
use proto::etcdserverpb as pb;
use std::time::{Duration, Instant};
use std::{io, process::Command};

/// The longest wait for a response. A list that reads one page at a time takes minutes on the small volume.
const TIMEOUT: Duration = Duration::from_secs(600);
/// The number of the field of a `RangeResponse` that holds the keys.
const KVS: u64 = 2;

const LISTS: [(&str, usize); 3] = [
    ("cold list, first Range", path::RANGE),
    ("cold list, second Range", path::RANGE),
    ("cold list, RangeStream", path::RANGE_STREAM),
];

pub fn run(site: &Site) -> io::Result<Vec<Figure>> {
    let (volume, mut member) = site.aged_member(site.server)?;
    storage::settle(site, &volume, &mut member)?;
    site.wait_for_others();

    let mut figures = Vec::new();
    for (name, method) in LISTS {
        volume.set_caps(None);
        evict(&member)?;
        volume.set_caps(site.host.caps);

        let before = volume.counters();
        figures.push(Figure::new(format!("{name}, s"), list(&member, method)?.as_secs_f64()));
        let after = volume.counters();

        let bytes = after.read_bytes - before.read_bytes;
        if bytes == 0 {
            return Err(io::Error::other(format!("{name}: nothing was read from the device")));
        }
        eprintln!(
            "{}, {name}: {} has read {} MB in {} operations",
            site.host.name,
            site.server.program.display(),
            bytes / 1_000_000,
            after.operations - before.operations
        );
    }
    Ok(figures)
}

/// Removes the database from the kernel's page cache, by overwriting it with its own bytes in direct I/O.
///
/// `POSIX_FADV_DONTNEED` would skip the pages that Go etcd has mapped. A direct write also removes those.
fn evict(member: &Member) -> io::Result<()> {
    let file = member.data.join("member/snap/db");
    let file = file.display();
    let mut copy = Command::new("dd");
    copy.args([format!("if={file}"), format!("of={file}")]);
    copy.args(["bs=1M", "iflag=direct", "oflag=direct", "conv=notrunc,fsync", "status=none"]);

    // The member must not write between the read of a block and its write.
    member.pause()?;
    let status = copy.status()?;
    member.resume()?;
    status.success().then_some(()).ok_or_else(|| io::Error::other(format!("{copy:?}: {status}")))
}

/// Returns the time that one request for all keys takes.
fn list(member: &Member, method: usize) -> io::Result<Duration> {
    let mut driver = calls::connect(member)?;
    driver.stall_timeout = TIMEOUT;
    let request = pb::RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
    // A `RangeStreamResponse` has its `RangeResponse` in field 1.
    let nesting: &[u64] = if method == path::RANGE_STREAM { &[1] } else { &[] };

    let begun = Instant::now();
    let mut keys = 0;
    driver.connections[0].call_with_response(method, &request.encode_to_vec(), 0);
    while driver.done.is_empty() {
        driver.turn(TIMEOUT, &mut |_, message| {
            keys += fields(field(message, nesting).bytes).filter(|field| field.number == KVS).count() as u64;
        })?;
    }
    let time = begun.elapsed();

    // The member's start has put one more key.
    if keys != AGED_KEYS + 1 {
        return Err(io::Error::other(format!("a list has {keys} keys instead of {}", AGED_KEYS + 1)));
    }
    Ok(time)
}
