//! Random logs with overwritten entries, received snapshots and damage.

use super::*;
use disk::{OpenMode, sim::SimDisk};
use proto::{
    etcdserverpb::Metadata,
    raftpb::{EntryType, HardState},
    walpb,
};
use seeded::Rng;
use units::{Index, MemberId, Term};
use wal::Wal;

struct Written {
    disk: SimDisk,
    /// The final log. The entry with the index 1 is at position 0.
    entries: Vec<Entry>,
    /// The index of the last received snapshot, or 0.
    received: Index,
}

fn write(draw: &mut Rng) -> Written {
    let disk = SimDisk::new();
    let metadata = Metadata { node_id: Some(1), cluster_id: Some(1) };
    let mut wal = Wal::create_sized(Arc::new(disk.clone()), "wal".as_ref(), &metadata, 1024).unwrap();
    let mut entries = Vec::new();
    let mut term = 2;
    let mut commit = 0;
    let mut received = 0;
    wal.append_state(&HardState::new(Term(term), MemberId(1), Index(commit)));

    for _ in 0..40 {
        let is_snapshot = draw.percent(2);
        if is_snapshot || draw.percent(20) {
            term += 1;
            entries.truncate(draw.between(commit, entries.len() as u64) as usize);
        }
        for _ in 0..draw.between(1, 6) {
            let data = vec![term as u8; draw.below(60) as usize];
            entries.push(Entry::new(
                EntryType::EntryNormal,
                Term(term),
                Index(entries.len() as u64 + 1),
                data.into(),
            ));
            if !is_snapshot {
                wal.append_entry(entries.last().unwrap());
            }
        }
        if is_snapshot {
            received = entries.len() as u64;
            wal.append_snapshot(&walpb::Snapshot {
                index: Some(received),
                term: Some(term),
                conf_state: None,
            });
        }
        commit = draw.between(commit.max(received), entries.len() as u64);
        wal.append_state(&HardState::new(Term(term), MemberId(1), Index(commit)));
        wal.sync().unwrap();
    }
    Written { disk, entries, received: Index(received) }
}

/// Returns true if the reader has yielded exactly the entries after `start`, and false if it has failed before the first.
fn serves(log: &Written, start: Index, bytes_max: u64) -> bool {
    let files = LogFiles { disk: Arc::new(log.disk.clone()), dir: "wal".into() };
    let last = log.entries.last().unwrap();
    let mut reader = LogReader::new(files, start, 200, Some(bytes_max));
    let expected = &log.entries[start.0 as usize..];
    let mut found = Vec::new();

    for _ in 0..1000 {
        let Ok(entries) = reader.advance(EntryId { term: last.raft_term(), index: last.raft_index() }) else {
            assert_eq!(found, []);
            return false;
        };
        found.extend(entries);
        if found.len() >= expected.len() {
            break;
        }
    }

    assert_eq!(found, expected);
    assert_eq!(reader.start_term(), Some(log.entries[start.0 as usize - 1].raft_term()));
    true
}

#[test]
fn it_yields_the_final_entries_unless_a_snapshot_is_among_them_or_they_are_too_large() {
    for seed in 0..100 {
        let mut draw = Rng::new(seed);
        let log = write(&mut draw);
        let last = log.entries.len() as u64;
        for start in [draw.between(1, last - 1), log.received.0.clamp(1, last - 1)] {
            let bytes = log.entries[start as usize..].iter().map(|entry| entry.encoded_len() as u64).sum();
            assert_eq!(serves(&log, Index(start), bytes), start >= log.received.0, "seed {seed}");
            assert!(!serves(&log, Index(start), bytes - 1), "seed {seed}");
        }
        assert!(!serves(&log, Index::ZERO, u64::MAX), "an empty log");
    }
}

#[test]
fn no_flipped_bit_yields_a_wrong_entry() {
    let mut refusals = 0;
    for seed in 0..300 {
        let mut draw = Rng::new(seed);
        let log = write(&mut draw);
        let names = wal::segment_names(&log.disk, "wal".as_ref()).unwrap();
        let path = PathBuf::from("wal").join(&names[draw.below(names.len() as u64 - 1) as usize]);
        let mut bytes = [0; 1024];
        let file = log.disk.open(&path, OpenMode::ReadWrite).unwrap();
        file.read_at(&mut bytes, 0).unwrap();

        // Every second seed hits a record's type, which no checksum covers.
        let types: Vec<_> =
            (9..1020).step_by(8).filter(|at| [bytes[at - 1], bytes[at + 1]] == [8, 16]).collect();
        let at = if seed % 2 == 0 {
            types[draw.below(types.len() as u64) as usize]
        } else {
            draw.below(1024) as usize
        };
        file.write_at(&[bytes[at] ^ (1 << draw.below(3))], at as u64).unwrap();

        refusals += usize::from(!serves(&log, Index(1), u64::MAX) && log.received == Index::ZERO);
    }
    assert!(refusals > 80, "{refusals}");
}
