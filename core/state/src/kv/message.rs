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
    reply::{EncodeError, KvReply, key_only, put_row, put_tail, row_len},
    response_view::copy_row,
    select,
};
use crate::Error;
use bytes::Bytes;
use mvcc::{KeyValueRef, Revision};
use proto::Message;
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
    let mut last_row = Bytes::new();
    for (position, at) in rows.iter().enumerate() {
        let fits = |len| position == 0 || chunk.len() + row_len(len) <= bytes_max;
        let row = match source {
            Rows::Keys(keys) if let Some(lease) = keys[position].lease => {
                Some(key_only(&keys[position], lease).encode_to_vec().into())
            }
            Rows::Keys(_) => Some(without_value(read(*at)?)?),
            Rows::Decoded(request, _) if request.keys_only => Some(without_value(read(*at)?)?),
            // A row that is known not to fit is left unread.
            _ if reader.borrow().known_len((*at).into()).is_some_and(|len| !fits(len)) => None,
            _ => Some(read(*at)?),
        };

        let Some(row) = row.filter(|row| fits(row.len())) else {
            let last_key = Bytes::copy_from_slice(KeyValueRef::decode(&last_row).map_err(Error::from)?.key);
            let rows = rows[position..].to_vec();
            let unsent = Unsent { sent_keys: position, last_key, rows, more, count: *count };
            return Ok((KvReply::of_chunk(draft.revision, chunk.trimmed()), Some(Box::new(unsent))));
        };
        put_row(&row, chunk.buffer());
        last_row = row;
    }

    put_tail(more, *count, chunk.buffer());
    Ok((KvReply::of_chunk(draft.revision, chunk.trimmed()), None))
}

fn without_value(row: Bytes) -> Result<Bytes, EncodeError> {
    let mut kv = decode_row(row)?;
    kv.value.clear();
    Ok(kv.encode_to_vec().into())
}
