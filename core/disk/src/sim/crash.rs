//! Decides which unsynced changes survive a crash.
use super::*;
use seeded::Rng;

/// Bytes that reach the disk atomically.
pub const SECTOR_BYTES: usize = 512;

/// How a crash treats what was not synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// Only the process dies: the changes stay visible and unsynced.
    Killed,
    /// All unsynced changes are lost.
    DropUnsynced,
    /// All unsynced changes become durable.
    KeepUnsynced,
    /// Each change is independently kept, lost or, if it is a write, torn at sector boundaries.
    Torn { seed: u64 },
}

pub(super) fn apply(tree: &mut Tree, crash: Crash) {
    match crash {
        Crash::Killed => return,
        Crash::DropUnsynced => {}
        Crash::KeepUnsynced => {
            let names = std::mem::take(&mut tree.unsynced);
            tree.make_durable(&names);
            tree.files_mut().for_each(FileNode::sync);
        }
        Crash::Torn { seed } => {
            let mut rng = Rng::new(seed);
            let mut names = std::mem::take(&mut tree.unsynced);
            names.retain(|_| rng.below(2) == 0);
            tree.make_durable(&names);

            for file in tree.files_mut() {
                for change in std::mem::take(&mut file.unsynced) {
                    tear(&mut file.durable, &change, &mut rng);
                }
            }
        }
    }

    tree.restart();
}

/// The part of an unsynced change that survives a [`Crash::Torn`].
enum Kept {
    Nothing,
    All,
    FirstSectors,
    RandomSectors,
}

fn tear(durable: &mut Content, change: &Change, rng: &mut Rng) {
    let kept = match rng.below(4) {
        0 => Kept::Nothing,
        1 => Kept::All,
        2 => Kept::FirstSectors,
        _ => Kept::RandomSectors,
    };

    match (&kept, change) {
        (Kept::Nothing, _) => {}
        (Kept::All, _) => durable.apply(change),
        (_, Change::Write { offset, data }) => {
            let sectors = sectors_of(*offset, data.len());
            let prefix = rng.below(sectors.len() as u64 + 1) as usize;
            for (index, range) in sectors.into_iter().enumerate() {
                let survives = match kept {
                    Kept::FirstSectors => index < prefix,
                    _ => rng.below(2) == 0,
                };
                if survives {
                    durable.apply(&Change::write(&data[range.clone()], offset + range.start as u64));
                }
            }
        }
        // A change that is not a write of data, such as a truncation, is atomic. Keep it in half of the cases, and lose it
        // in the others.
        (Kept::FirstSectors, _) => durable.apply(change),
        (Kept::RandomSectors, _) => {}
    }
}

/// Splits a write at the file's sector boundaries.
fn sectors_of(offset: u64, len: usize) -> Vec<std::ops::Range<usize>> {
    let first = SECTOR_BYTES - (offset % SECTOR_BYTES as u64) as usize;
    let mut cuts: Vec<usize> = (first..len).step_by(SECTOR_BYTES).collect();
    cuts.push(len);
    let mut start = 0;
    cuts.into_iter().map(|end| std::mem::replace(&mut start, end)..end).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sectors_cover_a_write_once() {
        for (offset, len) in [(0, 512), (0, 513), (100, 412), (100, 413), (511, 2000), (0, 1)] {
            let sectors = sectors_of(offset, len);
            let mut next = 0;
            for range in sectors {
                assert_eq!(range.start, next);
                assert!(range.end > range.start);
                let border = (offset + range.end as u64).is_multiple_of(SECTOR_BYTES as u64);
                assert!(border || range.end == len);
                next = range.end;
            }
            assert_eq!(next, len);
        }
    }
}
