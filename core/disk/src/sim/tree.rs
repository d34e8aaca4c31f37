//! Files and directories of a simulated disk, live and durable.
//!
//! Invariant: a directory's live names are its durable names plus the unsynced changes of names, in order.
use super::*;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    path::Component,
};

/// The directory at which every path starts.
const ROOT: u64 = 0;
/// Maximum number of unsynced changes per file. Older ones become durable, as with the kernel's writeback.
const UNSYNCED_MAX: usize = 8192;

/// A name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DirEntry {
    /// The directory's inode.
    dir: u64,
    name: OsString,
}

#[derive(Clone, Debug)]
pub(super) struct Tree {
    nodes: BTreeMap<u64, Node>,
    next_inode: u64,
    /// Directory changes that are not durable yet, oldest first.
    pub(super) unsynced: Vec<NameChange>,
}

#[derive(Clone, Debug)]
enum Node {
    File(FileNode),
    Dir(DirNode),
}

#[derive(Clone, Debug, Default)]
pub(super) struct FileNode {
    pub(super) live: Content,
    pub(super) durable: Content,
    pub(super) unsynced: VecDeque<Change>,
    /// The offsets of sectors that cannot be read.
    pub(super) bad_sectors: Vec<u64>,
    /// The offset and length of each [`crate::File::prefetch`].
    pub(super) prefetched: Vec<(u64, u64)>,
    /// Number of open handles.
    pub(super) handles: u32,
    /// The locks that are held, by handle.
    locks: Vec<(u64, LockKind)>,
}

#[derive(Clone, Debug, Default)]
struct DirNode {
    live: BTreeMap<OsString, u64>,
    durable: BTreeMap<OsString, u64>,
}

/// An atomic creation, removal or rename.
#[derive(Clone, Debug)]
pub(super) struct NameChange {
    remove: Option<DirEntry>,
    /// The new name, and the inode to which it refers.
    add: Option<(DirEntry, u64)>,
}

impl NameChange {
    fn touches(&self, dir: u64) -> bool {
        self.remove.as_ref().is_some_and(|entry| entry.dir == dir)
            || self.add.as_ref().is_some_and(|(entry, _)| entry.dir == dir)
    }
}

impl FileNode {
    pub(super) fn alter(&mut self, change: Change) {
        self.live.apply(&change);
        self.unsynced.push_back(change);
        if self.unsynced.len() > UNSYNCED_MAX
            && let Some(oldest) = self.unsynced.pop_front()
        {
            self.durable.apply(&oldest);
        }
    }

    pub(super) fn sync(&mut self) {
        for change in self.unsynced.drain(..) {
            self.durable.apply(&change);
        }
    }

    /// Simulates a failed sync as on Linux: the unsynced bytes stay readable, but no later sync writes them. The file's
    /// length still becomes durable at the next sync.
    pub(super) fn fail_sync(&mut self) {
        self.unsynced.retain(|change| matches!(change, Change::SetLen(_) | Change::Reserve(_)));
        self.unsynced.push_back(Change::SetLen(self.live.len()));
    }

    /// Simulates evicting the file from the page cache: the bytes that a failed sync left readable, but never stored, disappear.
    pub(super) fn uncache(&mut self) {
        self.live = self.stored();
    }

    /// The bytes that the device has once the unsynced changes have reached it.
    pub(super) fn stored(&self) -> Content {
        let mut stored = self.durable.clone();
        for change in &self.unsynced {
            stored.apply(change);
        }
        stored
    }

    pub(super) fn try_lock(&mut self, handle: u64, kind: LockKind) -> bool {
        use LockKind::{Flock, OpenFileDescription, SharedFlock};
        let conflicts = |held| {
            matches!(
                (held, kind),
                (OpenFileDescription, OpenFileDescription)
                    | (Flock, Flock | SharedFlock)
                    | (SharedFlock, Flock)
            )
        };

        let free = !self.locks.iter().any(|(holder, held)| *holder != handle && conflicts(*held));
        if free {
            self.locks.push((handle, kind));
        }
        free
    }
}

impl Default for Tree {
    fn default() -> Tree {
        Tree {
            nodes: BTreeMap::from([(ROOT, Node::Dir(DirNode::default()))]),
            next_inode: ROOT + 1,
            unsynced: Vec::new(),
        }
    }
}

impl Tree {
    pub(super) fn find(&self, path: &Path) -> io::Result<Option<u64>> {
        let mut inode = ROOT;
        for part in path.components() {
            let name = match part {
                Component::RootDir | Component::CurDir => continue,
                Component::Normal(name) => name,
                Component::ParentDir | Component::Prefix(_) => return Err(io::ErrorKind::InvalidInput.into()),
            };

            match self.nodes.get(&inode) {
                Some(Node::Dir(dir)) => match dir.live.get(name) {
                    Some(next) => inode = *next,
                    None => return Ok(None),
                },
                _ => return Err(io::ErrorKind::NotADirectory.into()),
            }
        }
        Ok(Some(inode))
    }

    pub(super) fn find_dir(&self, path: &Path) -> io::Result<u64> {
        let inode = self.find(path)?.ok_or(io::ErrorKind::NotFound)?;
        if self.is_dir(inode) { Ok(inode) } else { Err(io::ErrorKind::NotADirectory.into()) }
    }

    /// Splits `path` into its parent directory, which must exist, and its file name.
    pub(super) fn parent_of(&self, path: &Path) -> io::Result<DirEntry> {
        let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
        let dir = self.find_dir(path.parent().unwrap_or(Path::new("")))?;
        Ok(DirEntry { dir, name: name.to_owned() })
    }

    pub(super) fn is_dir(&self, inode: u64) -> bool {
        matches!(self.nodes.get(&inode), Some(Node::Dir(_)))
    }

    /// True if `inode` is an open file, or a directory with one at any depth.
    pub(super) fn has_open_file(&self, inode: u64) -> bool {
        match &self.nodes[&inode] {
            Node::File(file) => file.handles > 0,
            Node::Dir(dir) => dir.live.values().any(|child| self.has_open_file(*child)),
        }
    }

    pub(super) fn file(&mut self, inode: u64) -> &mut FileNode {
        match self.nodes.get_mut(&inode) {
            Some(Node::File(file)) => file,
            _ => panic!("an open handle keeps its file"),
        }
    }

    pub(super) fn files_mut(&mut self) -> impl Iterator<Item = &mut FileNode> {
        self.nodes.values_mut().filter_map(|node| match node {
            Node::File(file) => Some(file),
            Node::Dir(_) => None,
        })
    }

    pub(super) fn names(&self, dir: u64) -> impl Iterator<Item = &OsString> {
        match self.nodes.get(&dir) {
            Some(Node::Dir(dir)) => dir.live.keys(),
            _ => panic!("the caller found a directory"),
        }
    }

    /// The used disk space in bytes: the blocks of all files that have a directory entry or an open handle.
    pub(super) fn bytes(&self) -> u64 {
        let mut named = BTreeSet::new();
        let mut todo = vec![ROOT];
        while let Some(inode) = todo.pop() {
            named.insert(inode);
            if let Some(Node::Dir(dir)) = self.nodes.get(&inode) {
                todo.extend(dir.live.values());
            }
        }

        let bytes = |(inode, node): (&u64, &Node)| match node {
            Node::File(file) if file.handles > 0 || named.contains(inode) => file.live.bytes(),
            Node::File(_) | Node::Dir(_) => 0,
        };
        self.nodes.iter().map(bytes).sum()
    }

    pub(super) fn create_file(&mut self, entry: DirEntry) -> u64 {
        self.create(entry, Node::File(FileNode::default()))
    }

    pub(super) fn create_dir(&mut self, entry: DirEntry) {
        self.create(entry, Node::Dir(DirNode::default()));
    }

    fn create(&mut self, entry: DirEntry, node: Node) -> u64 {
        let inode = self.next_inode;
        self.next_inode += 1;
        self.nodes.insert(inode, node);
        self.link(entry, inode);
        inode
    }

    pub(super) fn link(&mut self, entry: DirEntry, inode: u64) {
        self.alter(NameChange { remove: None, add: Some((entry, inode)) });
    }

    pub(super) fn rename(&mut self, source: DirEntry, target: DirEntry, inode: u64) {
        if source != target {
            self.alter(NameChange { remove: Some(source), add: Some((target, inode)) });
        }
    }

    pub(super) fn remove(&mut self, entry: DirEntry) {
        self.alter(NameChange { remove: Some(entry), add: None });
    }

    fn alter(&mut self, change: NameChange) {
        self.set_names(&change, |dir| &mut dir.live);
        self.unsynced.push(change);
        self.sweep();
    }

    pub(super) fn sync_dir(&mut self, dir: u64) {
        let (synced, rest) = std::mem::take(&mut self.unsynced).into_iter().partition(|c| c.touches(dir));
        self.unsynced = rest;
        self.make_durable(&synced);
        self.sweep();
    }

    pub(super) fn make_durable(&mut self, changes: &Vec<NameChange>) {
        for change in changes {
            self.set_names(change, |dir| &mut dir.durable);
        }
    }

    fn set_names(
        &mut self,
        change: &NameChange,
        side: impl Fn(&mut DirNode) -> &mut BTreeMap<OsString, u64>,
    ) {
        if let Some(DirEntry { dir, name }) = &change.remove
            && let Some(Node::Dir(dir)) = self.nodes.get_mut(dir)
        {
            side(dir).remove(name);
        }

        if let Some((DirEntry { dir, name }, inode)) = &change.add
            && let Some(Node::Dir(dir)) = self.nodes.get_mut(dir)
        {
            side(dir).insert(name.clone(), *inode);
        }
    }

    pub(super) fn close(&mut self, inode: u64, handle: u64) {
        let file = self.file(inode);
        file.handles -= 1;
        file.locks.retain(|(holder, _)| *holder != handle);
        if file.handles == 0 {
            self.sweep();
        }
    }

    pub(super) fn release_handles(&mut self) {
        for file in self.files_mut() {
            file.handles = 0;
            file.locks = Vec::new();
        }
        self.sweep();
    }

    /// Makes the files and directories show only their durable contents. Called during a simulated crash, after the
    /// unsynced changes that survive have been made durable.
    pub(super) fn restart(&mut self) {
        self.unsynced.clear();
        for node in self.nodes.values_mut() {
            match node {
                Node::File(file) => {
                    file.unsynced.clear();
                    file.live = file.durable.clone();
                }
                Node::Dir(dir) => dir.live = dir.durable.clone(),
            }
        }
        self.sweep();
    }

    /// Drops the files that cannot be reached any more, not even after a crash: they have no open handle, and no current,
    /// durable or unsynced directory entry.
    fn sweep(&mut self) {
        let mut reached = BTreeSet::from([ROOT]);
        let mut todo = vec![ROOT];
        todo.extend(self.unsynced.iter().filter_map(|change| change.add.as_ref().map(|(_, inode)| *inode)));
        while let Some(inode) = todo.pop() {
            reached.insert(inode);
            if let Some(Node::Dir(dir)) = self.nodes.get(&inode) {
                todo.extend(dir.live.values().chain(dir.durable.values()).filter(|i| !reached.contains(i)));
            }
        }

        self.nodes.retain(|inode, node| {
            reached.contains(inode) || matches!(node, Node::File(file) if file.handles > 0)
        });
    }
}
