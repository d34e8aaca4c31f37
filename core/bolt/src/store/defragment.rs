//! Rewrites the file without free pages, a piece at a time, while commits go on.
//!
//! It never touches the old file, so a crash at any moment leaves the old or the new one whole under its name. What goes
//! wrong with the copy ends the copy and nothing else.

use crate::{Error, ReadTx, Result, Store, WriteTx, store::parent};
use bytes::Bytes;
use disk::{Disk, LockKind, OpenMode};
use std::{
    cmp::Ordering,
    io::ErrorKind,
    mem,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Added to the file's name for the new file; at startup such a file is an orphan.
const TARGET_SUFFIX: &str = ".tmp.defrag";
/// Bytes of a replaced file that are given back at a time.
const SHRINK_BYTES: u64 = 16 << 20;
/// What a row costs beside its bytes, as far as the size of a piece is concerned.
const ROW_BYTES: usize = 100;

/// A new file that grows until it holds all that the store holds. Every commit meanwhile is told to it.
#[derive(Debug)]
pub struct Defragmentation {
    disk: Arc<dyn Disk>,
    target: PathBuf,
    /// Or why there is none any more.
    copy: Result<Store>,
    copied: Copied,
}

/// How far a copy has got: all buckets before this one, and of this one the keys up to `key`. No key is empty.
#[derive(Debug, Default)]
pub struct Copied {
    bucket: Vec<u8>,
    key: Vec<u8>,
}

/// The file that a rewritten one has replaced. It has no name any more, but holds its space until nobody reads it.
#[derive(Debug)]
pub struct ReplacedFile(ReadTx);

impl ReplacedFile {
    /// Gives a part of its space back to the system: all at once would hold up whoever syncs a file meanwhile. True when
    /// nothing is left.
    pub fn shrink(&self) -> Result<bool> {
        let root = &self.0.root;
        if Arc::strong_count(root) > 1 || Arc::strong_count(&root.file) > 1 {
            return Ok(false);
        }
        let file = &root.file.file;
        let rest = file.len()?.saturating_sub(SHRINK_BYTES);
        file.set_len(rest)?;
        Ok(rest == 0)
    }
}

#[derive(Debug)]
pub enum Progress {
    InProgress,
    /// The store has gone on with the new file; readers taken before keep the old one.
    Done(ReplacedFile),
    /// Nothing has changed.
    Abandoned(Error),
}

impl Copied {
    /// Whether the place of this key has been passed, so that a change of it must be made in the copy, too.
    pub fn covers(&self, bucket: &[u8], key: &[u8]) -> bool {
        (bucket, key) <= (&self.bucket[..], &self.key[..])
    }
}

impl Store {
    /// Rewrites the file at one go. False when there is no room for the copy: then nothing has changed.
    pub fn defragment(&mut self) -> Result<bool> {
        let mut defragmentation = Defragmentation::begin(self, false);
        loop {
            match defragmentation.step(self)? {
                Progress::InProgress => {}
                Progress::Done(_) => return Ok(true),
                Progress::Abandoned(Error::Io(error)) if error.kind() == ErrorKind::StorageFull => {
                    return Ok(false);
                }
                Progress::Abandoned(error) => return Err(error),
            }
        }
    }
}

impl Defragmentation {
    /// `careful`: only if that leaves others as much room as it takes; without it, whatever there is may be used up.
    pub fn begin(store: &Store, reserve_space: bool) -> Defragmentation {
        let mut name = store.path.clone().into_os_string();
        name.push(TARGET_SUFFIX);
        let target = PathBuf::from(name);
        let copy = create(store, &target, reserve_space);
        Defragmentation { disk: store.disk.clone(), target, copy, copied: Copied::default() }
    }

    /// Copies the next piece; after the last one the new file takes the old one's place. An error is one of the store: it can
    /// not be used any more.
    pub fn step(&mut self, store: &mut Store) -> Result<Progress> {
        let step = match &mut self.copy {
            Ok(copy) => copy_chunk(store, copy, &mut self.copied),
            Err(error) => Err(mem::replace(error, ended())),
        };
        match step {
            Ok(false) => Ok(Progress::InProgress),
            Ok(true) => {
                let copy = mem::replace(&mut self.copy, Err(ended()))?;
                let replaced = ReplacedFile(store.reader());
                store.attempt(|store| {
                    store.disk.rename(&self.target, &store.path)?;
                    store.disk.sync_dir(parent(&store.path))?;
                    store.replace(copy);
                    Ok(())
                })?;
                Ok(Progress::Done(replaced))
            }
            Err(error) => {
                self.abandon();
                Ok(Progress::Abandoned(error))
            }
        }
    }

    /// The store has committed a change: `change` makes it in the copy, as far as that has got.
    pub fn mirror(&mut self, change: impl FnOnce(&mut WriteTx<'_>, &Copied) -> Result<()>) {
        let Ok(copy) = &mut self.copy else { return };
        let mut tx = copy.begin();
        let mirrored = change(&mut tx, &self.copied).and_then(|()| tx.commit());
        if let Err(error) = mirrored {
            self.copy = Err(error);
        }
    }

    /// Removes the copy. If that fails, the next start does it.
    pub fn abandon(&mut self) {
        self.copy = Err(ended());
        let _ = self.disk.remove_file(&self.target);
    }
}

fn ended() -> Error {
    Error::Invalid("the rewriting of the file has ended".into())
}

/// An empty file. It takes the lock that holds once it has its final name.
fn create(store: &Store, target: &Path, reserve_space: bool) -> Result<Store> {
    let emptied = store.disk.open(target, OpenMode::Truncate)?;
    if !emptied.try_lock(LockKind::Flock)? {
        return Err(Error::Locked(target.display().to_string()));
    }
    drop(emptied);
    // Each piece is made durable as a whole.
    let options =
        crate::Options { no_sync: true, page_size: store.root().meta.page_size, ..store.options.clone() };
    let mut copy = Store::open(store.disk.clone(), target, options)?;
    if reserve_space {
        copy.reserve(store.reader().size_in_use())?;
    }
    Ok(copy)
}

/// Of what the store holds now; true if that was the rest of it.
fn copy_chunk(store: &Store, copy: &mut Store, copied: &mut Copied) -> Result<bool> {
    let buckets = store.reader().buckets()?;
    if !buckets.is_sorted() {
        return Err(order_error());
    }
    let mut bytes_left = store.options.piece_bytes;
    let mut tx = copy.begin();
    for name in &buckets {
        if name[..] > copied.bucket[..] {
            *copied = Copied { bucket: name.to_vec(), key: Vec::new() };
        }
        if name[..] == copied.bucket[..] && !copy_bucket(store, &mut tx, copied, &mut bytes_left)? {
            break;
        }
    }
    tx.commit()?;
    if !store.options.no_sync {
        copy.root().file.file.sync_data()?;
    }
    Ok(bytes_left > 0)
}

/// The keys behind the last one that was copied, as long as there is room for more; true if there was.
fn copy_bucket(
    store: &Store,
    tx: &mut WriteTx<'_>,
    copied: &mut Copied,
    bytes_left: &mut usize,
) -> Result<bool> {
    let name = &copied.bucket;
    let sequence = store.root().bucket(name)?.map_or(0, |bucket| bucket.sequence);
    tx.create_bucket_with(name, sequence)?;
    let mut cursor = store.reader().cursor(name)?;
    cursor.seek(&copied.key)?;
    let mut last = Bytes::copy_from_slice(&copied.key);
    while *bytes_left > 0
        && let Some((key, value)) = cursor.next_plain()?
    {
        match key.cmp(&last) {
            Ordering::Less => return Err(order_error()),
            Ordering::Equal => continue,
            Ordering::Greater => {}
        }
        tx.put(name, &key, &value, true)?;
        *bytes_left = bytes_left.saturating_sub(key.len() + value.len() + ROW_BYTES);
        last = key;
    }
    copied.key = last.to_vec();
    Ok(*bytes_left > 0)
}

fn order_error() -> Error {
    Error::Invalid("keys do not ascend".into())
}
