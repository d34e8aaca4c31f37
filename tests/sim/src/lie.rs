//! The ways in which a disk lies. Each changes stored bytes behind the member's back, whether or not it runs.
//!
//! A lost write leaves the bytes of an earlier time, and a misdirected one also puts its bytes in the wrong place.

use crate::boot;
use backend::HashScope;
use disk::{Disk, OpenMode, sim::SimDisk, small_file};
use seeded::Rng;
use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

const SECTOR_BYTES: usize = 512;
const PAGE_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lie {
    FlippedBit,
    ZeroedSector,
    Truncated,
    Deleted,
    LostWrite,
    MisdirectedWrite,
    /// Reads of one sector fail until it is written again.
    BadSector,
    /// One read fails.
    FailedRead,
    FailedSync,
    /// The volume of the database goes back to an earlier state, and that of the log does not.
    OlderDatabase,
    OlderVolume,
}

impl Lie {
    pub const ALL: [Lie; 11] = [
        Lie::FlippedBit,
        Lie::ZeroedSector,
        Lie::Truncated,
        Lie::Deleted,
        Lie::LostWrite,
        Lie::MisdirectedWrite,
        Lie::BadSector,
        Lie::FailedRead,
        Lie::FailedSync,
        Lie::OlderDatabase,
        Lie::OlderVolume,
    ];
}

/// The kinds of damage that leave no timely evidence. A run ends without a violation when one of them takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exemption {
    /// A whole volume went back, and the member votes before it meets anyone who knows better.
    OlderVolume,
    /// The log's last write is damaged, which looks like a torn end, and the member votes.
    LastWrite,
    /// A page in use is stale, but has a valid checksum.
    StalePage,
}

/// A change to one file.
#[derive(Debug)]
pub struct Harm {
    pub path: PathBuf,
    pub at: usize,
    /// Set if the damage may be of a kind that leaves no evidence.
    pub exemption: Option<Exemption>,
}

fn read(disk: &SimDisk, path: &Path) -> io::Result<Vec<u8>> {
    Ok(small_file::read(disk, path)?.unwrap_or_default())
}

fn files(disk: &SimDisk, dir: &Path, suffixes: &[&str]) -> Vec<PathBuf> {
    let names = disk.list(dir).unwrap_or_default().into_iter();
    names
        .filter(|name| suffixes.iter().any(|suffix| name.ends_with(suffix)))
        .map(|name| dir.join(name))
        .collect()
}

fn segments(disk: &SimDisk) -> Vec<PathBuf> {
    files(disk, &boot::layout().wal_dir, &[".wal"])
}

/// Chooses a file, most often one that the next start needs.
fn choose_file(disk: &SimDisk, draw: &mut Rng) -> Option<PathBuf> {
    let layout = boot::layout();
    let candidates = match draw.below(10) {
        0..=3 => Vec::from_iter(segments(disk).pop()),
        4 => segments(disk),
        5..=8 => files(disk, &layout.snap_dir, &["db"]),
        _ => files(disk, &layout.snap_dir, &[".snap", ".snap.db"]),
    };
    draw.try_pick(&candidates).cloned()
}

/// The length of a file without the zeroes at its end.
fn used_len(disk: &SimDisk, path: &Path) -> io::Result<usize> {
    let file = disk.open(path, OpenMode::Read)?;
    // A database grows in steps of many megabytes. Its first large run of zeroes is its end.
    let (mut chunk, mut offset, mut used) = (vec![0; 32 * PAGE_BYTES], 0, 0);
    while let count = file.read_at(&mut chunk, offset as u64)?
        && let Some(last) = chunk[..count].iter().rposition(|byte| *byte != 0)
    {
        (used, offset) = (offset + last + 1, offset + count);
    }
    Ok(used)
}

fn read_range(disk: &SimDisk, path: &Path, range: Range<usize>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; range.len()];
    if disk.exists(path)? {
        disk.open(path, OpenMode::Read)?.read_at(&mut bytes, range.start as u64)?;
    }
    Ok(bytes)
}

/// The offset at which the last write of a segment begins: that of its last sync point.
fn last_write(segment: &[u8]) -> usize {
    let is_sync_point = |at: &usize| {
        let frame = &segment[*at..segment.len().min(at + 32)];
        frame.windows(10).any(|field| field[..2] == [0x1a, 8] && field[2..] == (*at as u64).to_le_bytes())
    };
    (0..segment.len()).step_by(8).rev().find(is_sync_point).unwrap_or(0)
}

/// The whole content of the database as a number, or `None` if it cannot be opened.
fn database_content(disk: &SimDisk) -> Option<(u32, u64)> {
    let copy: Arc<dyn Disk> = Arc::new(disk.fork());
    let root = bolt::Store::open(copy, &boot::layout().backend(), boot::bolt_options()).ok()?.reader();
    let index = backend::meta::number(&root, backend::meta::CONSISTENT_INDEX).ok()?;
    Some((backend::hash(&root, HashScope::Comparable).ok()?, index))
}

/// Damages one file. `earlier` is the disk at an earlier time. Returns `None` if there is nothing to damage.
pub fn harm_file(
    lie: Lie,
    (disk, earlier): (&SimDisk, &SimDisk),
    is_running: bool,
    draw: &mut Rng,
) -> io::Result<Option<Harm>> {
    let Some(path) = choose_file(disk, draw) else { return Ok(None) };
    let (used, is_database) = (used_len(disk, &path)?, path == boot::layout().backend());
    if used == 0 {
        return Ok(None);
    }
    let at = draw.below(used as u64) as usize;
    let unit = if is_database && lie != Lie::ZeroedSector { PAGE_BYTES } else { SECTOR_BYTES };
    let block = at / unit * unit..(at / unit + 1) * unit;
    let last_segment = (segments(disk).last() == Some(&path)).then(|| read(disk, &path)).transpose()?;
    let last_write = last_segment.map(|segment| last_write(&segment));
    let before = is_database.then(|| database_content(disk)).flatten();
    let file = disk.open(&path, OpenMode::ReadWrite)?;
    let (mut end, len) = (block.end, file.len()? as usize);
    let write = |bytes: &[u8], at: usize| file.write_at(&bytes[..bytes.len().min(len - at)], at as u64);
    let old = read_range(earlier, &path, block.clone()).unwrap_or_else(|_| vec![0; unit]);
    match lie {
        Lie::FlippedBit => {
            end = at + 1;
            write(&[read_range(disk, &path, at..end)?[0] ^ 1 << draw.below(8)], at)?;
        }
        Lie::ZeroedSector => write(&vec![0; unit], block.start)?,
        Lie::LostWrite => write(&old, block.start)?,
        Lie::MisdirectedWrite => {
            let target = draw.below(used as u64) as usize / unit * unit;
            end = end.max(target + unit);
            write(&read_range(disk, &path, block.clone())?, target)?;
            write(&old, block.start)?;
        }
        Lie::BadSector => disk.make_unreadable(&path, at as u64)?,
        Lie::Truncated | Lie::Deleted => {
            end = usize::MAX;
            if lie == Lie::Deleted { disk.remove_file(&path)? } else { file.set_len(at as u64)? }
        }
        other => unreachable!("{other:?} concerns the whole disk"),
    }
    file.sync_data()?;
    disk.sync_dir(disk::ancestors::parent(&path))?;
    let is_old_page = matches!(lie, Lie::LostWrite | Lie::MisdirectedWrite)
        && block.start >= 2 * PAGE_BYTES
        && old.starts_with(&((block.start / PAGE_BYTES) as u64).to_le_bytes());
    // A start checks the tree as a whole. A running member reads single pages.
    let is_stale = || database_content(disk).map_or(is_running, |after| Some(after) != before);
    let exemption = match last_write {
        Some(start) => (end > start).then_some(Exemption::LastWrite),
        None => (before.is_some() && is_old_page && is_stale()).then_some(Exemption::StalePage),
    };
    Ok(Some(Harm { path, at, exemption }))
}

/// Replaces the database with that of `earlier`.
pub fn restore_database(disk: &SimDisk, earlier: &SimDisk) -> io::Result<()> {
    let path = boot::layout().backend();
    let bytes = read_range(earlier, &path, 0..used_len(earlier, &path)?.next_multiple_of(PAGE_BYTES))?;
    small_file::replace(disk, &path, &bytes)?;
    let file = disk.open(&path, OpenMode::ReadWrite)?;
    file.set_len(earlier.open(&path, OpenMode::Read)?.len()?)?;
    file.sync_data()
}
