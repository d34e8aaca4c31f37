//! A cache that recognizes repeated header blocks without decoding them. A client's calls mostly have the same fields,
//! except for the timeout.
//!
//! Blocks are compared by a cache key. The key holds the stable [`Id`] of each indexed field, the bytes of each
//! literal, and a placeholder for the timeout (the [`VOLATILE`] field). A block is not cached if it resizes the dynamic
//! table or inserts a field other than the timeout.
//!
//! The key must not contain indices into the dynamic table, because every insertion shifts them. That happens on every
//! call with a timeout from grpc-go, which inserts the timeout in the middle of the block.

use super::{
    literal::{Literal, Text, integer, is_indexed, is_size_update},
    tables::{ENTRY_OVERHEAD, Id, STATIC_ENTRIES, Tables},
};

/// Blocks cached per connection.
pub(crate) const CACHED_BLOCKS: usize = 8;
/// A block whose key has more bytes than this is not cached.
const KEY_BYTES_MAX: usize = 1024;
/// The longest [`VOLATILE`] value in a cacheable block, in encoded bytes. Valid timeouts are shorter.
const VOLATILE_BYTES_MAX: usize = 32;
/// The field that differs from call to call.
pub(crate) const VOLATILE: &[u8] = b"grpc-timeout";
/// [`VOLATILE`], Huffman coded.
const VOLATILE_CODED: &[u8] = &[0x9a, 0xca, 0xc8, 0xb2, 0x4d, 0x49, 0x4f, 0x6a, 0x7f];

const INDEXED: u8 = 1;
const LITERAL: u8 = 2;
const LITERAL_NEW_NAME: u8 = 3;
const VOLATILE_HERE: u8 = 4;

#[derive(Debug)]
pub(super) struct BlockCache {
    keys: [Vec<u8>; CACHED_BLOCKS],
    /// The slot in which the next new key is stored. Slots are overwritten in round-robin order.
    pub(super) next: usize,
    /// Key of the block scanned last.
    pub(super) key: Vec<u8>,
    /// The latest cache hit. The next block is usually identical, byte for byte.
    latest: Latest,
}

#[derive(Debug)]
struct Latest {
    block: Vec<u8>,
    /// [`Tables::generation`] at the time of the hit.
    generation: u64,
    slot: usize,
}

/// The result of scanning a cacheable block.
#[derive(Debug)]
pub(super) struct Scan<'a> {
    pub(super) volatile: Option<Literal<'a>>,
}

/// Resolves table indices while a block is scanned for its cache key. If the block inserts a timeout, the sender has
/// shifted all later dynamic indices by one. A scan does not perform the insertion, so this type undoes the shift.
struct Indices<'a> {
    tables: &'a Tables,
    /// How many dynamic table entries are certain not to be evicted when the block's timeout is inserted. `None` until
    /// the scan reaches that insertion.
    left: Option<usize>,
}

impl Indices<'_> {
    /// Returns the index that an entry had before the block's insertion. Returns `None` for the inserted entry, and for
    /// an entry that the insertion may have evicted.
    fn before(&self, index: usize) -> Option<usize> {
        match self.left {
            Some(left) if index > STATIC_ENTRIES => {
                (1..=left).contains(&(index - 1 - STATIC_ENTRIES)).then(|| index - 1)
            }
            _ => Some(index),
        }
    }

    fn id(&self, index: usize) -> Option<Id> {
        self.tables.id(self.before(index)?)
    }

    fn is_volatile(&self, index: usize) -> Option<bool> {
        let (name, _) = self.tables.get(self.before(index)?)?;
        Some(name == VOLATILE)
    }

    /// Records the insertion of the volatile field without decoding its value. Twice the encoded size is an upper bound
    /// on the decoded size, because Huffman codes have at least five bits.
    fn inserted(&mut self, value: &Text) {
        let size_max = ENTRY_OVERHEAD + VOLATILE.len() + 2 * value.text.len();
        self.left = Some(self.tables.left_after(size_max));
    }
}

impl BlockCache {
    pub(super) fn new() -> BlockCache {
        let latest = Latest { block: Vec::new(), generation: 0, slot: 0 };
        BlockCache { keys: Default::default(), next: 0, key: Vec::new(), latest }
    }

    /// The memory of the cached blocks.
    pub(super) fn bytes(&self) -> usize {
        self.keys.iter().map(Vec::capacity).sum::<usize>() + self.latest.block.capacity()
    }

    /// Returns the slot of the latest hit if the block is identical to it and the table has not changed.
    pub(super) fn find_latest(&self, block: &[u8], tables: &Tables) -> Option<usize> {
        let Latest { block: latest, generation, slot } = &self.latest;
        (*latest == block && *generation == tables.generation() && !block.is_empty()).then_some(*slot)
    }

    /// Records a hit for a block without a volatile field.
    pub(super) fn set_latest(&mut self, block: &[u8], slot: usize, tables: &Tables) {
        let latest = &mut self.latest;
        latest.block.clear();
        latest.block.extend_from_slice(block);
        latest.generation = tables.generation();
        latest.slot = slot;
    }

    /// Computes the block's key. Returns `None` if the block is uncacheable or corrupt.
    pub(super) fn scan<'a>(&mut self, block: &'a [u8], tables: &Tables) -> Option<Scan<'a>> {
        self.key.clear();
        let mut scan = Scan { volatile: None };
        let mut indices = Indices { tables, left: None };
        // Only one timeout can be substituted in a cached block, so a block with two is not cached.
        let mut timeouts = 0;

        let mut rest = block;
        while let Some(&first) = rest.first() {
            if is_indexed(first) {
                let index = integer(&mut rest, 7).ok()?;
                let Id(id) = indices.id(index)?;
                timeouts += usize::from(indices.is_volatile(index)?);
                self.key.push(INDEXED);
                self.key.extend_from_slice(&id.to_le_bytes());
                continue;
            }
            if is_size_update(first) {
                return None;
            }

            let literal = Literal::parse(&mut rest).ok()?;
            if is_volatile(&literal, &indices)? {
                timeouts += 1;
                if literal.value.text.len() > VOLATILE_BYTES_MAX {
                    return None;
                }
                if literal.insert {
                    indices.inserted(&literal.value);
                }
                scan.volatile = Some(literal);
                self.key.push(VOLATILE_HERE);
                continue;
            }

            if literal.insert {
                return None;
            }
            self.push_literal(&literal, &indices)?;
        }

        (self.key.len() <= KEY_BYTES_MAX && timeouts <= 1).then_some(scan)
    }

    fn push_literal(&mut self, literal: &Literal, indices: &Indices) -> Option<()> {
        if literal.name_index == 0 {
            self.key.push(LITERAL_NEW_NAME);
            self.push_text(&literal.name);
        } else {
            let Id(id) = indices.id(literal.name_index)?;
            self.key.push(LITERAL);
            self.key.extend_from_slice(&id.to_le_bytes());
        }
        self.push_text(&literal.value);
        Some(())
    }

    fn push_text(&mut self, text: &Text) {
        self.key.push(u8::from(text.huffman));
        self.key.extend_from_slice(&(text.text.len() as u32).to_le_bytes());
        self.key.extend_from_slice(text.text);
    }

    /// The slot of the last scanned key, if it is cached.
    pub(super) fn find(&self) -> Option<usize> {
        self.keys.iter().position(|key| !key.is_empty() && *key == self.key)
    }

    /// Stores the last scanned key in slot `next`.
    pub(super) fn remember(&mut self) {
        std::mem::swap(&mut self.keys[self.next], &mut self.key);
        // The overwritten slot may be the one that `latest` refers to.
        self.latest.block.clear();
        self.next = (self.next + 1) % CACHED_BLOCKS;
    }
}

/// Whether the literal is the [`VOLATILE`] field. Returns `None` if the index of its name cannot be resolved.
fn is_volatile(literal: &Literal, indices: &Indices) -> Option<bool> {
    match literal.name_index {
        0 if literal.name.huffman => Some(literal.name.text == VOLATILE_CODED),
        0 => Some(literal.name.text == VOLATILE),
        index => indices.is_volatile(index),
    }
}
