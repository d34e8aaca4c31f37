//! In-memory nodes: the part of a tree that a write transaction has changed.
//!
//! Items do not own their keys and values; they point into a page that was read or into an arena of inserted data. A
//! changed leaf therefore costs 16 bytes per item, and a value is copied once into the arena and once into its page.
//! A value that would fill a page of its own is shared with its owner instead of being copied into the arena.
//!
//! Invariants: items and children are in strictly ascending key order, except that the key of a branch's first child
//! may be above the least key under it; all children of a branch are at the same depth.

use crate::{
    file::LARGE_BYTES,
    page::{BUCKET_FLAG, ELEMENT, PAGE_HEADER, Page},
};
use bytes::Bytes;

/// Bytes of the first arena chunk. Each further chunk is twice as large as the previous one, up to [`CHUNK_MAX`].
const CHUNK_MIN: usize = 4 << 10;
/// Maximum bytes of an arena chunk, unless a single item needs more.
const CHUNK_MAX: usize = 1 << 20;

/// The pages and arena chunks that hold the keys and values of nodes.
#[derive(Debug, Default)]
pub struct Sources {
    list: Vec<Source>,
    /// Index of the arena chunk that is being filled.
    chunk: Option<u32>,
    next_chunk_bytes: usize,
}

#[derive(Debug)]
enum Source {
    Page(Bytes),
    Chunk(Vec<u8>),
    /// A single item, whose value does not follow its key in memory.
    Shared {
        key: Box<[u8]>,
        value: Bytes,
    },
}

/// The position of a key in memory: the index of a page or an arena chunk in [`Sources`], and a byte offset in it.
#[derive(Clone, Copy, Debug, Default)]
pub struct At {
    source: u32,
    offset: u32,
}

/// A key and its value. The key starts at `at`, and [`Sources`] finds the value from there.
#[derive(Clone, Copy, Debug)]
pub struct Item {
    pub at: At,
    pub value_len: u32,
    pub key_len: u16,
    pub flags: u16,
}

impl Item {
    /// Encoded size in bytes.
    pub fn size(self) -> usize {
        ELEMENT + usize::from(self.key_len) + self.value_len as usize
    }

    pub fn is_bucket(self) -> bool {
        u32::from(self.flags) & BUCKET_FLAG != 0
    }
}

impl Sources {
    fn add(&mut self, source: Source) -> u32 {
        self.list.push(source);
        u32::try_from(self.list.len() - 1).expect("fewer than 2^32 pages change in a transaction")
    }

    /// Copies a key and its value into the arena. The caller has validated their lengths.
    pub fn copy(&mut self, key: &[u8], value: &[u8], flags: u32) -> Item {
        let len = key.len() + value.len();
        let source = match self.chunk {
            Some(index) if self.room(index) >= len => index,
            _ => self.add_chunk(len),
        };
        let Source::Chunk(chunk) = &mut self.list[source as usize] else {
            unreachable!("the index of a chunk")
        };

        let offset = chunk.len() as u32;
        chunk.extend_from_slice(key);
        chunk.extend_from_slice(value);
        Item {
            at: At { source, offset },
            value_len: value.len() as u32,
            key_len: key.len() as u16,
            flags: flags as u16,
        }
    }

    /// Like [`Sources::copy`], but shares a large value.
    pub fn share(&mut self, key: &[u8], value: &Bytes) -> Item {
        if value.len() <= LARGE_BYTES {
            return self.copy(key, value, 0);
        }

        let source = self.add(Source::Shared { key: key.into(), value: value.clone() });
        Item {
            at: At { source, offset: 0 },
            value_len: value.len() as u32,
            key_len: key.len() as u16,
            flags: 0,
        }
    }

    /// Bytes still unused in an arena chunk.
    fn room(&self, chunk: u32) -> usize {
        match &self.list[chunk as usize] {
            Source::Chunk(chunk) => chunk.capacity() - chunk.len(),
            Source::Page(_) | Source::Shared { .. } => 0,
        }
    }

    fn add_chunk(&mut self, len: usize) -> u32 {
        self.next_chunk_bytes = (self.next_chunk_bytes * 2).clamp(CHUNK_MIN, CHUNK_MAX);
        let index = self.add(Source::Chunk(Vec::with_capacity(self.next_chunk_bytes.max(len))));
        self.chunk = Some(index);
        index
    }

    #[inline]
    pub fn bytes(&self, at: At, len: usize) -> &[u8] {
        let start = at.offset as usize;
        match &self.list[at.source as usize] {
            Source::Page(page) => &page[start..start + len],
            Source::Chunk(chunk) => &chunk[start..start + len],
            Source::Shared { key, .. } => &key[start..start + len],
        }
    }

    /// Appends the item's key and value to `out`.
    pub fn append(&self, item: Item, out: &mut Vec<u8>) {
        if let Source::Shared { key, value } = &self.list[item.at.source as usize] {
            out.extend_from_slice(key);
            out.extend_from_slice(value);
        } else {
            out.extend_from_slice(self.bytes(item.at, usize::from(item.key_len) + item.value_len as usize));
        }
    }

    pub fn key(&self, item: Item) -> &[u8] {
        self.bytes(item.at, usize::from(item.key_len))
    }

    /// Returns the item's value. It shares the page's memory if the item lies in a page, and is a copy if it lies in the arena.
    pub fn value(&self, item: Item) -> Bytes {
        let start = item.at.offset as usize + usize::from(item.key_len);
        let range = start..start + item.value_len as usize;
        match &self.list[item.at.source as usize] {
            Source::Page(page) => page.slice(range),
            Source::Chunk(chunk) => Bytes::copy_from_slice(&chunk[range]),
            Source::Shared { value, .. } => value.clone(),
        }
    }

    /// Converts a page into a mutable node.
    pub fn node(&mut self, page: &Page) -> Node {
        let source = self.add(Source::Page(page.bytes().clone()));

        if !page.is_leaf() {
            let child = |index| {
                let (key, id) = page.child(index);
                let at = At { source, offset: key.start as u32 };
                Child { at, key_len: key.len() as u16, node: Node::Page(id) }
            };
            let children = (0..page.count()).map(child).collect();
            return Node::Branch(Box::new(Branch { children, shrunk: false }));
        }

        let item = |index| {
            let element = page.element(index);
            Item {
                at: At { source, offset: element.start as u32 },
                value_len: element.value_len as u32,
                key_len: element.key_len as u16,
                flags: element.flags as u16,
            }
        };
        Node::Leaf(Box::new(Leaf { items: (0..page.count()).map(item).collect() }))
    }
}

/// A subtree of the B+tree, as a write transaction sees it.
#[derive(Debug)]
pub enum Node {
    /// An unchanged subtree: the ID of its root page in the commit from which the transaction started.
    Page(u64),
    Leaf(Box<Leaf>),
    Branch(Box<Branch>),
}

#[derive(Debug, Default)]
pub struct Leaf {
    pub items: Vec<Item>,
}

#[derive(Debug, Default)]
pub struct Branch {
    pub children: Vec<Child>,
    /// Whether this branch has lost a child in this transaction, which makes it a candidate for merging with a sibling.
    pub shrunk: bool,
}

#[derive(Debug)]
pub struct Child {
    pub at: At,
    pub key_len: u16,
    pub node: Node,
}

impl Leaf {
    /// Encoded size in bytes, as a single page without a checksum.
    pub fn size(&self) -> usize {
        PAGE_HEADER + self.items.iter().map(|item| item.size()).sum::<usize>()
    }
}

impl Branch {
    /// Encoded size in bytes, as a single page without a checksum.
    pub fn size(&self) -> usize {
        PAGE_HEADER + self.children.iter().map(Child::size).sum::<usize>()
    }
}

impl Child {
    /// Encoded size in bytes.
    pub fn size(&self) -> usize {
        ELEMENT + usize::from(self.key_len)
    }
}
