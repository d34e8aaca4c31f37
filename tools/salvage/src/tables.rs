//! Reads the buckets other than `key`. Their rows change, so only pages that a root leads to count: a free page could bring
//! back a deleted user.

use std::collections::BTreeMap;

use backend::Bucket;
use bolt::loose::{BucketRoot, Page, Pages};
use bytes::Bytes;
use proto::{Message as _, authpb, leasepb};

use crate::finds::{DEPTH_MAX, Root, may_hold, value};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    Whole,
    /// The pages fit together, but may be of another moment than the keys.
    Unproved,
    #[default]
    Incomplete,
}

#[derive(Debug, Default)]
pub struct Table {
    pub rows: BTreeMap<Bytes, Bytes>,
    pub condition: Condition,
}

/// Returns the bucket of the first root that has it whole, or else what the first root has left of it.
pub fn read(pages: &Pages, roots: &[Root], bucket: Bucket) -> bolt::Result<Table> {
    let mut remains = None;
    for root in roots {
        let is_newest = roots.iter().all(|other| other.written() <= root.written());
        let condition = if is_newest && remains.is_none() && root.proves(root.written()) {
            Condition::Whole
        } else {
            Condition::Unproved
        };

        let mut walk = Walk { pages, root, bucket, table: Table { rows: BTreeMap::new(), condition } };
        match root.bucket(bucket) {
            Some(BucketRoot::Inline(leaf)) => walk.leaf(&leaf),
            Some(BucketRoot::Page(id)) => walk.page(id, None, 0)?,
            None => walk.table.condition = Condition::Incomplete,
        }

        if walk.table.condition != Condition::Incomplete {
            return Ok(walk.table);
        }
        remains.get_or_insert(walk.table);
    }
    Ok(remains.unwrap_or_default())
}

struct Walk<'a> {
    pages: &'a Pages,
    root: &'a Root,
    bucket: Bucket,
    table: Table,
}

impl Walk<'_> {
    /// `first` is the key under which the parent lists the page.
    fn page(&mut self, id: u64, first: Option<&[u8]>, depth: usize) -> bolt::Result<()> {
        let fits = |page: &Page| {
            depth < DEPTH_MAX
                && may_hold(self.root.written(), page.written_by())
                && page.count() > 0
                && first.is_none_or(|first| page.key(0) == first)
        };
        let Some(page) = self.pages.get(id)?.filter(fits) else {
            self.table.condition = Condition::Incomplete;
            return Ok(());
        };

        if self.table.condition == Condition::Whole && !self.root.proves(page.written_by()) {
            self.table.condition = Condition::Unproved;
        }

        if page.is_leaf() {
            self.leaf(&page);
            return Ok(());
        }
        (0..page.count())
            .try_for_each(|index| self.page(page.child(index).1, Some(page.key(index)), depth + 1))
    }

    fn leaf(&mut self, leaf: &Page) {
        for index in 0..leaf.count() {
            let key = leaf.key(index);
            let row = value(leaf, index);
            let belongs = match self.bucket {
                Bucket::Lease => {
                    leasepb::Lease::decode(&row[..]).is_ok_and(|lease| lease.id.to_be_bytes() == key)
                }
                Bucket::AuthUsers => authpb::User::decode(&row[..]).is_ok_and(|user| user.name == key),
                Bucket::AuthRoles => authpb::Role::decode(&row[..]).is_ok_and(|role| role.name == key),
                _ => true,
            };

            if belongs {
                self.table.rows.insert(Bytes::copy_from_slice(key), row);
            } else {
                self.table.condition = Condition::Incomplete;
            }
        }
    }
}
