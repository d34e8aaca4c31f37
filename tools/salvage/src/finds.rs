//! One pass over the file, which collects the pages of the `key` bucket and the lists of buckets.

use std::{cmp::Reverse, collections::BTreeMap};

use backend::{Bucket, meta, row_key::RowKey};
use bolt::loose::{BucketRoot, BucketValue, Page, Pages};
use bytes::Bytes;
use mvcc::KeyValueRef;
use terminal::Progress;
use units::Index;

/// A deeper tree of etcd would fit on no disk, so the pages form a loop.
pub const DEPTH_MAX: usize = 12;

/// A branch or a leaf of the `key` bucket.
#[derive(Debug)]
pub struct Node {
    /// See [`Page::written_by`].
    pub written: Option<u64>,
    /// Never empty.
    pub keys: Vec<RowKey>,
    /// Empty in a leaf.
    pub children: Vec<u64>,
}

/// A page that lists etcd's buckets. Each commit writes one.
#[derive(Debug)]
pub struct Root {
    id: u64,
    page: Page,
    /// True if it is the very page for which the meta page was written.
    is_of_meta: bool,
    index: Index,
    pub compactions: Compactions,
}

/// The revisions of the last compactions, or 0. A later commit has a greater or equal value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Compactions {
    pub scheduled: i64,
    pub finished: i64,
}

#[derive(Debug, Default)]
pub struct Finds {
    /// By page ID. An inline bucket has the ID of its root.
    pub nodes: BTreeMap<u64, Node>,
    /// The roots that know the latest compaction, the most trusted first.
    pub roots: Vec<Root>,
}

pub fn value(leaf: &Page, index: usize) -> Bytes {
    leaf.bytes().slice(leaf.element(index).value())
}

fn get(leaf: &Page, key: &[u8]) -> Option<Bytes> {
    let (index, is_found) = leaf.lower_bound(key);
    (is_found && leaf.is_leaf()).then(|| value(leaf, index))
}

pub fn bucket(root: &Page, bucket: Bucket) -> Option<BucketRoot> {
    Some(BucketValue::parse(get(root, bucket.name())?).ok()?.root)
}

impl Node {
    fn of(page: &Page, written: Option<u64>) -> Option<Node> {
        let mut keys = Vec::with_capacity(page.count());
        for index in 0..page.count() {
            keys.push(RowKey::decode(page.key(index))?);
        }
        if !page.is_leaf() {
            return Some(Node {
                written,
                keys,
                children: (0..page.count()).map(|index| page.child(index).1).collect(),
            });
        }

        // A restore that raises the revision writes a row without a key.
        let is_sound = |(index, row): (usize, &RowKey)| {
            KeyValueRef::decode(&value(page, index))
                .is_ok_and(|kv| row.tombstone || kv.key.is_empty() || kv.mod_revision == row.main)
        };
        (!keys.is_empty() && keys.iter().enumerate().all(is_sound)).then(|| Node {
            written,
            keys,
            children: Vec::new(),
        })
    }
}

impl Root {
    fn of(id: u64, page: &Page, pages: &Pages) -> Option<Root> {
        bucket(page, Bucket::Key)?;
        let rows = match bucket(page, Bucket::Meta)? {
            BucketRoot::Inline(rows) => rows,
            BucketRoot::Page(id) => pages.get(id).ok()??,
        };

        let mark = |name| get(&rows, name).and_then(|mark| RowKey::decode(&mark)).map_or(0, |mark| mark.main);
        let is_of_meta = |meta: bolt::loose::Meta| {
            meta.root == id && page.written_by().is_some_and(|txid| txid <= meta.txid)
        };
        Some(Root {
            id,
            page: page.clone(),
            is_of_meta: pages.meta.is_some_and(is_of_meta),
            index: Index(u64::from_be_bytes(get(&rows, meta::CONSISTENT_INDEX)?[..].try_into().ok()?)),
            compactions: Compactions {
                scheduled: mark(meta::SCHEDULED_COMPACT),
                finished: mark(meta::FINISHED_COMPACT),
            },
        })
    }

    pub fn bucket(&self, name: Bucket) -> Option<BucketRoot> {
        bucket(&self.page, name)
    }

    /// The ID of the top node.
    pub fn top(&self) -> u64 {
        if let Some(BucketRoot::Page(id)) = self.bucket(Bucket::Key) { id } else { self.id }
    }

    pub fn written(&self) -> Option<u64> {
        self.page.written_by()
    }

    /// Whether a page that this root leads to is certainly the one that it meant. A copy reads the meta pages first, so it
    /// can hold an outdated page only for a later root.
    pub fn proves(&self, written: Option<u64>) -> bool {
        written.is_some() && (written == self.written() || self.is_of_meta && written < self.written())
    }
}

impl Finds {
    pub fn collect(pages: &Pages) -> bolt::Result<Finds> {
        let mut finds = Finds::default();
        let mut progress = Progress::count("reading pages", pages.ids().end);
        // The IDs that the last page spans, and whether its checksum covers them.
        let mut last = 0..0;
        let mut is_checked = false;

        for id in pages.ids() {
            progress.add(1);
            if is_checked && last.contains(&id) {
                continue;
            }

            let Some(page) = pages.get(id)? else { continue };
            if last.contains(&id) {
                // This page has overwritten a value of the last one.
                finds.nodes.remove(&last.start);
            }
            last = id..id + pages.span(&page);
            is_checked = page.has_checksum();

            finds.roots.extend(Root::of(id, &page, pages));
            let written = page.written_by();
            finds.nodes.extend(Node::of(&rows_in(page), written).map(|node| (id, node)));
        }

        let latest = finds.roots.iter().map(|root| root.compactions).max();
        finds.roots.retain(|root| Some(root.compactions) == latest);
        let named = pages.meta.map(|meta| meta.root);
        finds.roots.sort_by_key(|root| Reverse((Some(root.id) == named, root.written(), root.index)));
        Ok(finds)
    }

    /// Returns the ID of a branch's child, unless another page has taken its place.
    pub fn child(&self, branch: &Node, index: usize) -> Option<u64> {
        let child = self.nodes.get(&branch.children[index])?;
        let fits = child.keys[0] == branch.keys[index]
            && branch.keys.get(index + 1).is_none_or(|next| child.keys.last() < Some(next));
        (fits && may_hold(branch.written, child.written)).then_some(branch.children[index])
    }
}

/// False if the child was written after its parent.
pub fn may_hold(parent: Option<u64>, child: Option<u64>) -> bool {
    parent.is_none() || child <= parent
}

/// The inline `key` bucket of a root, or else the page itself.
pub fn rows_in(page: Page) -> Page {
    if let Some(BucketRoot::Inline(rows)) = bucket(&page, Bucket::Key) { rows } else { page }
}
