//! Damages the files of a member that is stopped or paused.
//!
//! Two kinds of damage are left out, because the member may serve wrong values until it compares hashes: damage to a
//! page without a checksum, and an older page with a valid checksum.

use super::blocks::{self, BLOCK, Blocks, META_PAGES};
use seeded::Rng;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// One damage in this many hits any block of its file, whether it is in use or not.
const UNAIMED_ONE_IN: usize = 10;
/// The last write to the log under this load touches at most this many blocks.
const LAST_WRITE_BLOCKS: usize = 8;
const LOG: &str = "member/wal";
const DATABASE: &str = "member/snap/db";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    FlipBit,
    ZeroBlock,
    /// A lost write: the block has the content that it had in the earlier copy.
    OlderBlock,
    /// A misdirected write: the block has the content of another one.
    OtherBlock,
    Truncate,
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// A change to one segment.
    Log(Change),
    Database(Change),
    DeleteAllSegments,
    /// The whole data directory goes back to the earlier copy.
    RollBack,
}

impl Damage {
    pub fn all() -> Vec<Damage> {
        use Change::{Delete, FlipBit, OlderBlock, OtherBlock, Truncate, ZeroBlock};
        let changes = [FlipBit, ZeroBlock, OlderBlock, OtherBlock, Truncate, Delete];
        let whole = [Damage::DeleteAllSegments, Damage::RollBack];
        changes.map(Damage::Log).into_iter().chain(changes.map(Damage::Database)).chain(whole).collect()
    }

    pub fn needs_earlier_copy(self) -> bool {
        matches!(
            self,
            Damage::RollBack | Damage::Log(Change::OlderBlock) | Damage::Database(Change::OlderBlock)
        )
    }
}

/// A damage that was done.
#[derive(Debug)]
pub struct Done {
    pub place: String,
    /// True if the files may look like those of an intact member that is merely behind.
    pub may_look_intact: bool,
}

/// A member's data directory, and the place for an earlier copy of it.
#[derive(Debug)]
pub struct Files {
    data: PathBuf,
    earlier: PathBuf,
}

impl Files {
    pub fn new(data: PathBuf) -> Files {
        Files { earlier: data.with_file_name("earlier"), data }
    }

    pub fn keep_copy(&self) -> io::Result<()> {
        if self.earlier.exists() {
            fs::remove_dir_all(&self.earlier)?;
        }
        copy(&self.data, &self.earlier)
    }

    /// Returns the log's segments in order, relative to the data directory.
    pub fn segments(&self) -> io::Result<Vec<PathBuf>> {
        let mut segments = Vec::new();
        for entry in fs::read_dir(self.data.join(LOG))? {
            segments.push(Path::new(LOG).join(entry?.file_name()));
        }
        segments.retain(|path| path.extension().is_some_and(|extension| extension == "wal"));
        segments.sort();
        Ok(segments)
    }

    /// Whether the files allow this damage. A write can be lost only if it came after the earlier copy.
    ///
    /// The member may be running, so this does not walk the database's tree.
    pub fn allow(&self, damage: Damage) -> io::Result<bool> {
        match damage {
            Damage::Log(Change::OlderBlock) => {
                let Some(last) = self.segments()?.pop() else { return Ok(false) };
                Ok(fs::read(self.data.join(&last))? != self.read_earlier(&last)?)
            }
            Damage::Database(Change::OlderBlock) => {
                let bytes = fs::read(self.data.join(DATABASE))?;
                let older = self.read_earlier(Path::new(DATABASE))?;
                Ok(META_PAGES.iter().any(|page| content(&bytes, *page) != content(&older, *page)))
            }
            _ => Ok(true),
        }
    }

    /// A file that is newer than the copy was empty.
    fn read_earlier(&self, name: &Path) -> io::Result<Vec<u8>> {
        let path = self.earlier.join(name);
        if path.exists() { fs::read(path) } else { Ok(Vec::new()) }
    }

    pub fn damage(&self, damage: Damage, random: &mut Rng) -> io::Result<Done> {
        let segments = self.segments()?;
        match damage {
            Damage::Log(change) => {
                // Only the last segment has changed since the earlier copy.
                let last = segments.len() - 1;
                let index = if change == Change::OlderBlock { last } else { random.index(segments.len()) };
                let done = self.change(&segments[index], change, random)?;
                let place = format!("segment {} of {}{}", index + 1, segments.len(), done.place);
                Ok(Done { place, may_look_intact: done.may_look_intact && index == last })
            }
            Damage::Database(change) => {
                let done = self.change(Path::new(DATABASE), change, random)?;
                Ok(Done { place: format!("db{}", done.place), may_look_intact: false })
            }
            Damage::DeleteAllSegments => {
                segments.iter().try_for_each(|segment| fs::remove_file(self.data.join(segment)))?;
                Ok(Done { place: format!("{} files", segments.len()), may_look_intact: false })
            }
            Damage::RollBack => {
                fs::remove_dir_all(&self.data)?;
                fs::rename(&self.earlier, &self.data)?;
                Ok(Done { place: "all files".to_owned(), may_look_intact: true })
            }
        }
    }

    /// Changes a file in place, so that a running member sees it. `may_look_intact` says whether its end was hit.
    fn change(&self, name: &Path, change: Change, random: &mut Rng) -> io::Result<Done> {
        let path = self.data.join(name);
        let bytes = fs::read(&path)?;
        let file = File::options().write(true).open(&path)?;
        let is_database = name == Path::new(DATABASE);
        let Blocks { checked, unchecked } =
            if is_database { blocks::of_database(&bytes) } else { blocks::of_segment(&bytes) };
        let mut targets = checked.clone();
        let mut older = Vec::new();
        if change == Change::OlderBlock {
            older = self.read_earlier(name)?;
            targets.retain(|block| {
                let content = content(&older, *block);
                content != self::content(&bytes, *block)
                    && !(is_database && blocks::is_page_of(&content, *block))
            });
        } else if random.index(UNAIMED_ONE_IN) == 0 {
            targets = (0..bytes.len() / BLOCK).filter(|block| !unchecked.contains(block)).collect();
        }
        if targets.is_empty() {
            return Err(io::Error::other(format!("{} has no block to damage", path.display())));
        }
        let block = targets[random.index(targets.len())];
        let start = block * BLOCK;
        let within = random.index(BLOCK);
        let write = |content: &[u8]| file.write_all_at(content, start as u64);
        match change {
            Change::FlipBit => {
                let mut content = content(&bytes, block);
                content[within] ^= 1 << random.index(8);
                write(&content)?;
            }
            Change::ZeroBlock => write(&[0; BLOCK])?,
            Change::OlderBlock => write(&content(&older, block))?,
            Change::OtherBlock => write(&content(&bytes, checked[random.index(checked.len())]))?,
            Change::Truncate => file.set_len((start + within) as u64)?,
            Change::Delete => {
                fs::remove_file(&path)?;
                return Ok(Done { place: String::new(), may_look_intact: true });
            }
        }
        let usage = if checked.contains(&block) { "" } else { " (unused)" };
        let is_at_end = change == Change::Truncate || block + LAST_WRITE_BLOCKS >= checked.len();
        Ok(Done { place: format!(", block {block}{usage}"), may_look_intact: is_at_end })
    }
}

/// Returns a block of a file. Bytes beyond the end of the file are zeroes.
fn content(file: &[u8], block: usize) -> Vec<u8> {
    let mut content: Vec<u8> = file.iter().skip(block * BLOCK).take(BLOCK).copied().collect();
    content.resize(BLOCK, 0);
    content
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return fs::copy(from, to).map(|_| ());
    }
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        copy(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}
