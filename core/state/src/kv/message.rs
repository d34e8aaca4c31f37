//! Encodes a message of a RangeStream whose keys may not all fit into it.
//!
//! The rows are read in the order of the response, and the message ends before the first one that would exceed its size
//! limit. It always takes at least one row, so a stream advances whatever the sizes of its values are.

use super::{
    ResponseView,
    by_value::Sorter,
    chunked::Chunk,
    decode_row,
    draft::{Draft, Part, Rows},
    missing_row,
    reply::{EncodeError, KVS, KvReply, key_only, put_row, put_tail, row_len},
    response_view::copy_row,
    select,
};
use crate::Error;
use backend::RowReader;
use bytes::Bytes;
use mvcc::Revision;
use proto::{Message, put_varint};
use std::cell::RefCell;

/// The part of a batch of keys that did not fit into its message. Pass it to [`super::RangeStream::put_back`].
#[derive(Clone, Debug)]
pub struct Unsent {
    /// The number of keys that did fit.
    pub(super) sent_keys: usize,
    /// The last key that did fit.
    pub(super) last_key: Bytes,
    /// The other keys' rows, in the order of the response.
    pub(super) rows: Vec<Revision>,
    /// The value of `more` for the message that ends the batch.
    pub(super) more: bool,
    /// The value of `count` for the message that ends the batch.
    pub(super) count: i64,
}

/// Encodes the first KeyValues of the range `draft`, up to `bytes_max` of them. A sort by value may use `sort_bytes_max`.
pub(super) fn encode(
    draft: &Draft,
    view: &ResponseView,
    bytes_max: usize,
    sort_bytes_max: usize,
) -> Result<(KvReply, Option<Box<Unsent>>), EncodeError> {
    let Part::Range { rows: source, more, count } = &draft.part else {
        unreachable!("a stream's keys are selected before they are encoded")
    };
    let mut view = view.clone();
    view.is_long = true;
    let reader = RefCell::new(view.reader());
    let read = |at| Ok(copy_row(&mut reader.borrow_mut(), at)?);

    let mut rows = match source {
        Rows::Keys(keys) => keys.iter().map(|info| info.modified).collect(),
        Rows::Stored(rows) | Rows::Decoded(_, rows) => rows.clone(),
    };
    let mut more = *more;
    if let Rows::Decoded(request, _) = source
        && select::sorts_by_value(request)
    {
        let is_descending = select::is_descending(request);
        let sorter = Sorter { read: &read, is_descending, is_json: false, bytes_max: sort_bytes_max };
        let sorted = sorter.sort(&rows, select::limit(request))?;
        more = sorted.len() < rows.len();
        rows = sorted.iter().map(|row| row.at).collect();
    }

    let mut chunk = Chunk::with_capacity(bytes_max);
    for (position, at) in rows.iter().copied().enumerate() {
        let start = chunk.buffer().len();
        let room = if position == 0 { usize::MAX } else { bytes_max.saturating_sub(chunk.len()) };
        let out = chunk.buffer();
        match source {
            Rows::Keys(keys) if let Some(lease) = keys[position].lease => {
                put_row(&key_only(&keys[position], lease).encode_to_vec(), out);
            }
            Rows::Keys(_) => put_row(&without_value(read(at)?)?, out),
            Rows::Decoded(request, _) if request.keys_only => put_row(&without_value(read(at)?)?, out),
            _ => put_stored(at, room, &mut reader.borrow_mut(), out)?,
        }

        if !(1..=room).contains(&(out.len() - start)) {
            out.truncate(start);
            let last_key = Bytes::copy_from_slice(&decode_row(read(rows[position - 1])?)?.key);
            let rows = rows[position..].to_vec();
            let unsent = Unsent { sent_keys: position, last_key, rows, more, count: *count };
            return Ok((KvReply::of_chunk(draft.revision, chunk.trimmed()), Some(Box::new(unsent))));
        }
    }

    put_tail(more, *count, chunk.buffer());
    Ok((KvReply::of_chunk(draft.revision, chunk.trimmed()), None))
}

/// Reads a row straight into `out`. A row that is known to need more than `room` bytes is left unread.
fn put_stored(at: Revision, room: usize, reader: &mut RowReader<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
    let place = reader.place(at.into());
    if reader.known_len(at.into(), place).is_some_and(|len| row_len(len) > room) {
        return Ok(());
    }

    let head = |len: usize, out: &mut Vec<u8>| {
        out.push(KVS.byte());
        put_varint(len as u64, out);
    };
    reader.append(at.into(), place, out, head)?.then_some(()).ok_or_else(|| missing_row(at))
}

fn without_value(row: Bytes) -> Result<Bytes, EncodeError> {
    let mut kv = decode_row(row)?;
    kv.value.clear();
    Ok(kv.encode_to_vec().into())
}
