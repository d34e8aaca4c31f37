//! Writes a new database with the last version of each key. It has no history, so that no watcher can miss a lost event.
//! Members and alarms are left out: the result founds a new cluster.

use std::collections::{BTreeMap, HashSet};

use backend::{Bucket, Buffer, Committer, meta, row_key::RowKey};
use bolt::{
    Error, Result,
    loose::{Page, Pages},
};
use bytes::Bytes;
use mvcc::KeyValueRef;
use startup::memory::Sizes;

use crate::{
    finds::{Finds, rows_in, value},
    report::{Report, TableSummary},
    rows::{Place, Rows},
    tables::{self, Condition},
};

/// The row of the bucket `auth` that says whether authentication is enabled.
const AUTH_ENABLED: &[u8] = b"authEnabled";

/// Fills `target` with the state at `revision`, which must not be compacted.
pub fn write(
    pages: &Pages,
    finds: &Finds,
    rows: &Rows,
    revision: i64,
    target: &mut Committer,
) -> Result<Report> {
    let mut report = Report::of(rows, revision);
    let mut buffer = Buffer::new(target.reader());
    let leases = copy_tables(pages, finds, &mut buffer, &mut report)?;
    for mark in [meta::SCHEDULED_COMPACT, meta::FINISHED_COMPACT] {
        meta::put_compaction_mark(&mut buffer, mark, revision);
    }

    // Pages from several moments of a compaction may have a key, and lack its deletion.
    let is_compacting =
        finds.roots.first().is_some_and(|root| root.compactions.scheduled > root.compactions.finished);
    let mut reader = RowReader { pages, finds, leaf: None };
    let mut bytes = 0;
    let bytes_max = Sizes::of_host().batch.min(disk::BACKGROUND_STEP_BYTES as usize);
    let places = &rows.places[..rows.places.partition_point(|place| place.row.main <= revision)];
    let is_live = find_live(places, &mut reader)?;
    for (place, _) in places.iter().zip(&is_live).filter(|(_, is_live)| **is_live) {
        let row = place.row;
        let value = reader.read(*place)?;
        let kv = KeyValueRef::decode(&value)?;

        report.keys += 1;
        report.unchecked_keys += u64::from(finds.nodes[&place.page.into()].written.is_none());
        let may_be_compacted = rows.compacted.is_none_or(|compacted| row.main < compacted);
        if may_be_compacted && (!place.is_attached || is_compacting) {
            report.maybe_deleted.push(kv.key.to_vec());
        }
        if kv.lease != 0 && !leases.contains_key(&kv.lease.to_be_bytes()[..]) {
            report.without_lease.push(kv.key.to_vec());
        }

        bytes += value.len();
        buffer.put_row(row, Bytes::copy_from_slice(&value));
        if bytes >= bytes_max || buffer.pending() >= backend::BATCH_CHANGES_MAX {
            commit(&mut buffer, target)?;
            bytes = 0;
        }
    }

    // A restore takes the revision from the last row, so a deletion at the end stays.
    if let (Some(last), Some(false)) = (places.last(), is_live.last()) {
        buffer.put_row(last.row, reader.read(*last)?);
    }
    commit(&mut buffer, target)?;
    Ok(report)
}

fn commit(buffer: &mut Buffer, target: &mut Committer) -> Result<()> {
    if let Some(batch) = buffer.seal() {
        target.commit_unlogged(&batch)?;
    }
    *buffer = Buffer::new(target.reader());
    Ok(())
}

/// Returns the rows of the leases.
fn copy_tables(
    pages: &Pages,
    finds: &Finds,
    buffer: &mut Buffer,
    report: &mut Report,
) -> Result<BTreeMap<Bytes, Bytes>> {
    let mut copy = |bucket| -> Result<tables::Table> {
        let table = tables::read(pages, &finds.roots, bucket)?;
        for (key, row) in &table.rows {
            buffer.put(bucket, key.clone(), row.clone());
        }
        Ok(table)
    };

    copy(Bucket::Meta)?;
    copy(Bucket::Cluster)?;
    let leases = copy(Bucket::Lease)?;
    let users = copy(Bucket::AuthUsers)?;
    let roles = copy(Bucket::AuthRoles)?;

    // Without root, nobody could administer a cluster that has authentication.
    let switch = tables::read(pages, &finds.roots, Bucket::Auth)?;
    let has_root = users.rows.contains_key(&b"root"[..]);
    let has_lost_root = users.condition == Condition::Incomplete && !has_root;
    // A switch from an older root may be from before `auth enable`.
    report.may_open_cluster = match switch.rows.get(AUTH_ENABLED) {
        Some(value) if value[..] == [1] => has_lost_root,
        _ if switch.condition == Condition::Whole => false,
        Some(_) => has_root,
        None => has_root || has_lost_root && switch.condition == Condition::Incomplete,
    };
    if !report.may_open_cluster {
        copy(Bucket::Auth)?;
    }

    report.tables = [("lease", &leases), ("user", &users), ("role", &roles)].map(|(noun, table)| {
        TableSummary { noun, count: table.rows.len() as u64, condition: table.condition }
    });
    Ok(leases.rows)
}

/// Tells for each row whether it is the last of its key, and no deletion.
fn find_live(places: &[Place], reader: &mut RowReader<'_>) -> Result<Vec<bool>> {
    let mut seen = HashSet::<Box<[u8]>>::new();
    let mut is_live = vec![false; places.len()];
    for (place, is_live) in places.iter().zip(&mut is_live).rev() {
        let value = reader.read(*place)?;
        let key = KeyValueRef::decode(&value)?.key;
        *is_live = seen.insert(key.into()) && !place.row.tombstone && !key.is_empty();
    }
    Ok(is_live)
}

struct RowReader<'a> {
    pages: &'a Pages,
    finds: &'a Finds,
    /// The leaf of the last row, and its ID.
    leaf: Option<(u64, Page)>,
}

impl RowReader<'_> {
    fn read(&mut self, Place { row, page, .. }: Place) -> Result<Bytes> {
        let page = u64::from(page);
        if self.leaf.as_ref().is_none_or(|(id, _)| *id != page) {
            self.leaf = self.pages.get(page)?.map(|leaf| (page, rows_in(leaf)));
        }

        let index = self.finds.nodes[&page].keys.partition_point(|other| *other < row);
        match &self.leaf {
            Some((_, leaf))
                if leaf.is_leaf() && index < leaf.count() && RowKey::decode(leaf.key(index)) == Some(row) =>
            {
                Ok(value(leaf, index))
            }
            _ => Err(Error::Invalid(format!(
                "page {page} has changed since it was first read; salvage a copy of the file"
            ))),
        }
    }
}
