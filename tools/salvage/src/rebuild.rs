//! Writes a new database with the last version of each key. It has no history, so that no watcher can miss a lost event.
//! Members and alarms are left out: the result founds a new cluster.

use std::collections::BTreeMap;

use backend::{Bucket, Buffer, Committer, meta, row_key::RowKey};
use bolt::{
    Error, Result,
    loose::{Page, Pages},
};
use bytes::Bytes;
use mvcc::KeyValueRef;

use crate::{
    finds::{Finds, rows_in, value},
    report::{Report, TableSummary},
    rows::{Place, Rows},
    tables::{self, Condition},
};

/// Bytes of rows in one commit, which are held in memory.
const BATCH_BYTES: usize = 16 << 20;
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
    let live = live_rows(rows, revision, &mut reader)?;
    for row in live.iter().copied() {
        let place = rows.places[&row];
        let value = reader.read(row, place)?;
        let kv = KeyValueRef::decode(&value)?;

        report.keys += 1;
        report.unchecked_keys += u64::from(finds.nodes[&place.page].written.is_none());
        let may_be_compacted = rows.compacted.is_none_or(|compacted| row.main < compacted);
        if may_be_compacted && (!place.is_attached || is_compacting) {
            report.maybe_deleted.push(kv.key.to_vec());
        }
        if kv.lease != 0 && !leases.contains_key(&kv.lease.to_be_bytes()[..]) {
            report.without_lease.push(kv.key.to_vec());
        }

        bytes += value.len();
        buffer.put_row(row, Bytes::copy_from_slice(&value));
        if bytes >= BATCH_BYTES {
            commit(&mut buffer, target)?;
            bytes = 0;
        }
    }

    // A restore takes the revision from the last row, so a deletion at the end stays.
    let last = rows.places.iter().rfind(|(row, _)| row.main <= revision);
    if let Some((row, place)) = last.filter(|(row, _)| live.last() != Some(row)) {
        buffer.put_row(*row, reader.read(*row, *place)?);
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

/// The last row of each key that exists at `revision`, in ascending order.
fn live_rows(rows: &Rows, revision: i64, reader: &mut RowReader<'_>) -> Result<Vec<RowKey>> {
    let mut live = BTreeMap::new();
    for (row, place) in rows.places.iter().take_while(|(row, _)| row.main <= revision) {
        let value = reader.read(*row, *place)?;
        let key = KeyValueRef::decode(&value)?.key;
        if row.tombstone || key.is_empty() {
            live.remove(key);
        } else {
            live.insert(key.to_vec(), *row);
        }
    }

    let mut live: Vec<RowKey> = live.into_values().collect();
    live.sort_unstable();
    Ok(live)
}

struct RowReader<'a> {
    pages: &'a Pages,
    finds: &'a Finds,
    /// The leaf of the last row, and its ID.
    leaf: Option<(u64, Page)>,
}

impl RowReader<'_> {
    fn read(&mut self, row: RowKey, Place { page, .. }: Place) -> Result<Bytes> {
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
