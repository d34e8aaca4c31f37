//! The ways in which a disk lies. Each changes stored bytes behind the member's back, whether or not it runs.
//!
//! A lost write leaves the bytes of an earlier time, and a misdirected one also puts its bytes in the wrong place.

use crate::{boot, exemption::Exemption, listed::listed};
use backend::{Bucket, HashScope};
use disk::{Disk, OpenMode, sim::SimDisk, small_file};
use proto::{Message, mvccpb::KeyValue};
use seeded::Rng;
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};
use units::Index;

const SECTOR_BYTES: usize = 512;
const PAGE_BYTES: usize = 4096;
/// Bytes between the elements and the data of a page with a checksum.
const CHECKSUM_BYTES: usize = 12;

listed! {
    pub enum Lie {
        FlippedBit,
        ZeroedSector,
        Truncated,
        Deleted,
        LostWrite,
        MisdirectedWrite,
        /// Reads of one sector fail until it is written again.
        BadSector,
        /// One read fails, with an error that says nothing about the data.
        FailedRead,
        /// Reads fail like those of a bad sector for a while, on any number of machines.
        PassingReadError,
        /// One sync fails, and its bytes stay in the cache as if they were written.
        FailedSync,
        /// The whole data directory is gone.
        Emptied,
        /// A value has changed before its page got a checksum.
        WrongValue,
        /// The volume of the database goes back to an earlier state, and that of the log does not.
        OlderDatabase,
        OlderVolume,
        /// The database is as Go etcd leaves it, without checksums, and then a bit flips in some file.
        FlippedBitAfterGo,
    }
}

/// A change to one file.
#[derive(Debug)]
pub struct Harm {
    pub path: PathBuf,
    pub at: usize,
    /// Set if the damage may be of a kind that leaves no evidence.
    pub exemption: Option<Exemption>,
    /// True if only a comparison with other members may show the damage.
    pub changes_keys: bool,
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
    let mut chunk = vec![0; 32 * PAGE_BYTES];
    let mut offset = 0;
    let mut used = 0;
    while let count = file.read_at(&mut chunk, offset as u64)?
        && let Some(last) = chunk[..count].iter().rposition(|byte| *byte != 0)
    {
        used = offset + last + 1;
        offset += count;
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

/// The offsets at which the writes of a segment begin: those of its sync points.
fn writes(segment: &[u8]) -> impl DoubleEndedIterator<Item = usize> {
    let is_sync_point = |at: &usize| {
        let frame = &segment[*at..segment.len().min(at + 32)];
        frame.windows(10).any(|field| field[..2] == [0x1a, 8] && field[2..] == (*at as u64).to_le_bytes())
    };
    (0..segment.len()).step_by(8).filter(is_sync_point)
}

/// True if a segment that is cut here still says how long it was. It does so in its first write, if it was preallocated.
fn shows_cut(segment: &[u8], at: usize) -> bool {
    let is_preallocated = segment.len() as u64 == boot::layout().segment_bytes;
    is_preallocated && writes(segment).nth(1).is_some_and(|second| second <= at)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Content {
    hash: Option<u32>,
    index: Option<Index>,
    /// The hash of all buckets but that of the keys.
    metadata: Option<u64>,
    is_well_formed: bool,
    has_unchecked_pages: bool,
}

/// Sums up the database, or returns `None` if it cannot be opened.
fn database_content(disk: &SimDisk) -> Option<Content> {
    let copy: Arc<dyn Disk> = Arc::new(disk.fork());
    let read_tx = bolt::Store::open(copy, &boot::layout().backend(), boot::bolt_options()).ok()?.reader();
    Some(Content {
        hash: backend::hash(&read_tx, HashScope::Comparable).ok(),
        index: backend::meta::number(&read_tx, backend::meta::CONSISTENT_INDEX).ok().map(Index),
        metadata: hash_metadata(&read_tx).ok(),
        is_well_formed: read_tx.check().is_ok_and(|problems| problems.is_empty()),
        has_unchecked_pages: read_tx.unchecked_pages() > 0,
    })
}

fn hash_metadata(read_tx: &bolt::ReadTx) -> bolt::Result<u64> {
    let mut hasher = DefaultHasher::new();
    for bucket in read_tx.buckets()? {
        bucket.hash(&mut hasher);
        let mut rows = read_tx.cursor(&bucket)?;
        while let Some(row) = rows.next()?
            && bucket != Bucket::Key.name()
        {
            row.hash(&mut hasher);
        }
    }
    Ok(hasher.finish())
}

/// Changes one value in the database of a stopped member. Returns false if it has none.
pub fn change_value(disk: &SimDisk, draw: &mut Rng) -> bolt::Result<bool> {
    if !disk.exists(&boot::layout().backend())? {
        return Ok(false);
    }
    let mut store =
        bolt::Store::open(Arc::new(disk.clone()), &boot::layout().backend(), boot::bolt_options())?;
    let mut rows = store.reader().cursor(Bucket::Key.name())?;
    let mut values = Vec::new();
    while let Some((row, bytes)) = rows.next()? {
        values.extend(KeyValue::decode(bytes).ok().filter(|kv| !kv.value.is_empty()).map(|kv| (row, kv)));
    }
    let Some((row, mut kv)) = draw.try_pick(&values).cloned() else { return Ok(false) };
    kv.value = format!("wrong {}", draw.number()).into();
    let mut write = store.begin();
    write.put(Bucket::Key.name(), &row, &kv.encode_to_vec())?;
    write.commit().map(|()| true)
}

/// Damages one file. `earlier` is the disk at an earlier time. Returns `None` if there is nothing to damage.
pub fn harm_file(
    lie: Lie,
    (disk, earlier): (&SimDisk, &SimDisk),
    is_running: bool,
    draw: &mut Rng,
) -> io::Result<Option<Harm>> {
    let Some(path) = choose_file(disk, draw) else { return Ok(None) };
    let used = used_len(disk, &path)?;
    let is_database = path == boot::layout().backend();
    if used == 0 {
        return Ok(None);
    }
    let at = draw.below(used as u64) as usize;
    let unit = if is_database && lie != Lie::ZeroedSector { PAGE_BYTES } else { SECTOR_BYTES };
    let block = at / unit * unit..(at / unit + 1) * unit;
    let last_segment = (segments(disk).last() == Some(&path)).then(|| read(disk, &path)).transpose()?;
    let is_seen_cut =
        lie == Lie::Truncated && last_segment.as_ref().is_some_and(|segment| shows_cut(segment, at));
    let last_write = last_segment.map(|segment| writes(&segment).next_back().unwrap_or(0));
    let before = is_database.then(|| database_content(disk)).flatten();
    let file = disk.open(&path, OpenMode::ReadWrite)?;
    let mut end = block.end;
    let len = file.len()? as usize;
    let write = |bytes: &[u8], at: usize| file.write_at(&bytes[..bytes.len().min(len - at)], at as u64);
    let old = read_range(earlier, &path, block.clone()).unwrap_or_else(|_| vec![0; unit]);
    match lie {
        Lie::FlippedBit | Lie::FlippedBitAfterGo => {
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
    let is_changed = || database_content(disk).map_or(is_running, |after| Some(after) != before);
    let mut changes_keys = false;
    let exemption = match last_write {
        Some(start) => (end > start && !is_seen_cut).then_some(Exemption::LastWrite),
        None if before.is_some() && is_old_page => is_changed().then_some(Exemption::StalePage),
        None if before.is_some_and(|before| before.has_unchecked_pages) && end > 2 * PAGE_BYTES => {
            changes_keys = is_changed();
            let metadata = |content: Content| content.metadata;
            let after = database_content(disk).map(metadata);
            let changes_metadata = after.is_some_and(|after| Some(after) != before.map(metadata));
            (changes_keys && changes_metadata).then_some(Exemption::UncheckedMetadata)
        }
        None => None,
    };
    Ok(Some(Harm { path, at, exemption, changes_keys }))
}

/// Rewrites every branch and leaf in place as bbolt lays it out, with its data right behind its elements.
pub fn remove_checksums(disk: &SimDisk) -> io::Result<()> {
    let path = boot::layout().backend();
    if database_content(disk).is_none() {
        return Ok(());
    }
    let mut bytes = read_range(disk, &path, 0..used_len(disk, &path)?.next_multiple_of(PAGE_BYTES))?;
    let number = |bytes: &[u8]| bytes.iter().rev().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
    for id in 2..bytes.len() / PAGE_BYTES {
        let page = &mut bytes[id * PAGE_BYTES..];
        let flags = number(&page[8..10]);
        let count = number(&page[10..12]);
        let len = (number(&page[12..16]) + 1) * PAGE_BYTES;
        // An element has 16 bytes, as has the header. A leaf's element has its offset in the second word.
        let offset_at = |element: usize| 16 + 16 * element + if flags == 2 { 4 } else { 0 };
        let is_node = number(&page[..8]) == id && (1..=2).contains(&flags) && count > 0 && len <= page.len();
        if !is_node || number(&page[offset_at(0)..][..4]) != 16 * count + CHECKSUM_BYTES {
            continue;
        }
        for at in (0..count).map(offset_at) {
            let offset = number(&page[at..at + 4]).saturating_sub(CHECKSUM_BYTES) as u32;
            page[at..at + 4].copy_from_slice(&offset.to_le_bytes());
        }
        page.copy_within(16 + 16 * count + CHECKSUM_BYTES..len, 16 + 16 * count);
        page[len - CHECKSUM_BYTES..len].fill(0);
    }
    let file = disk.open(&path, OpenMode::ReadWrite)?;
    file.write_at(&bytes, 0)?;
    file.sync_data()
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

/// Deletes all segments of the log.
pub fn delete_log(disk: &SimDisk) -> io::Result<()> {
    segments(disk).iter().try_for_each(|segment| disk.remove_file(segment))?;
    disk.sync_dir(&boot::layout().wal_dir)
}

/// Damages the database so that no start can open it.
pub fn overwrite_meta_pages(disk: &SimDisk) -> io::Result<()> {
    let file = disk.open(&boot::layout().backend(), OpenMode::ReadWrite)?;
    file.write_at(&[0xff; 2 * PAGE_BYTES], 0)?;
    file.sync_data()
}
