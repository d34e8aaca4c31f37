//! Reading and writing whole buckets other than `key`, whose rows are few and small, and reading the keys that hold rules.

use crate::{Error, Unreadable};
use backend::{Bucket, Buffer, ReadTx};
use bytes::Bytes;
use mvcc::{Collect, KeyRange, Mvcc, Scan};

/// Encodes an index, a term or a lease ID as 8 big-endian bytes. A negative lease ID is passed in two's complement.
pub(crate) fn be64(value: u64) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

/// Every row of a bucket, in key order; nothing if the bucket does not exist.
pub(crate) fn all(read_tx: &ReadTx, bucket: Bucket) -> Result<Vec<(Bytes, Bytes)>, Error> {
    let mut cursor = read_tx.cursor(bucket.name())?;
    cursor.seek(b"")?;
    let mut rows = Vec::new();
    while let Some(row) = cursor.next()? {
        rows.push(row);
    }
    Ok(rows)
}

/// Reads a key or value of `bucket` as UTF-8. Other bytes are reported as a malformed row.
pub(crate) fn text(bucket: Bucket, row: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(row).map_err(|_| Error::row(bucket, Unreadable::NotText))
}

/// The current rows of the keys under `prefix`.
pub(crate) fn under(
    mvcc: &Mvcc,
    buffer: &Buffer,
    prefix: &[u8],
) -> impl Iterator<Item = Result<Bytes, Error>> {
    let mut scan = Scan::new(KeyRange::prefix(prefix), mvcc.revision(), Collect::Rows(usize::MAX));
    while !scan.done {
        mvcc.step_scan(&mut scan, usize::MAX);
    }
    scan.hits.rows.into_iter().map(|at| mvcc.value(buffer, at).map_err(Error::from_mvcc))
}
