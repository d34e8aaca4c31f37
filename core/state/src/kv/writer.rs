//! Encodes a [`Draft`] as a protobuf response, writing from the last byte to the first.
//!
//! For a large response, stored rows are skipped here; they are read when their chunk is encoded.

use super::{
    backward::{Backward, Tag},
    by_value::Sorter,
    chunked::Section,
    decode_row,
    draft::{Draft, Part, Rows},
    reply::{EncodeError, HeaderFields, KVS, KvReply, key_only, row_len},
    select,
};
use bytes::Bytes;
use mvcc::{Length, Revision, json_len};
use proto::Message;

/// Size limits for a response, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The limit on the bytes held in memory at once.
    pub whole: usize,
    /// The limit on the total size of a chunked response; `None` if the caller cannot accept chunks.
    pub chunked: Option<usize>,
}

impl Bounds {
    /// Limits for a response that cannot be chunked.
    pub fn whole(whole: usize) -> Bounds {
        Bounds { whole, chunked: None }
    }
}

/// The result of [`Writer::write`].
pub(super) struct Written {
    /// The encoded response without its stored rows, which are left out to be read chunk by chunk.
    pub skeleton: Vec<Bytes>,
    /// The stored rows that were left out of `skeleton`, in the order of the response.
    pub sections: Vec<Section>,
    /// The length of the whole response: `skeleton` plus the rows of `sections`.
    pub length: Length,
}

/// Encodes one response. The field numbers in its methods come from `rpc.proto`.
pub(super) struct Writer<'a> {
    out: Backward,
    bounds: Bounds,
    row: &'a dyn Fn(Revision) -> Result<Bytes, EncodeError>,
    /// The lists of stored rows that were left out to be read chunk by chunk, last one first; `None` if rows are encoded at once.
    skipped_rows: Option<Vec<Section>>,
    /// The measured length of each list of stored rows that the writer has not reached yet, in the order of the response.
    lengths: &'a [Length],
    /// The JSON length of the fields written so far; `None` if only the protobuf length is needed.
    json_len: Option<usize>,
}

impl<'a> Writer<'a> {
    pub fn new(bounds: Bounds, row: &'a dyn Fn(Revision) -> Result<Bytes, EncodeError>) -> Writer<'a> {
        Writer { out: Backward::default(), bounds, row, skipped_rows: None, lengths: &[], json_len: None }
    }

    /// Makes the writer leave out the stored rows, which are then read chunk by chunk as the response is sent. `lengths` has
    /// the encoded length of each list that [`Draft::stored_rows`] returns.
    pub fn skip_rows(self, lengths: &'a [Length], is_json: bool) -> Writer<'a> {
        Writer { skipped_rows: Some(Vec::new()), lengths, json_len: is_json.then_some(0), ..self }
    }

    pub fn write(mut self, part: &Part) -> Result<Written, EncodeError> {
        self.part(part)?;
        self.check(0)?;

        let length = Length { protobuf: self.out.len(), json: self.json_len.unwrap_or(0) };
        let mut sections = self.skipped_rows.unwrap_or_default();
        sections.reverse();
        Ok(Written { skeleton: self.out.finish(), sections, length })
    }

    /// Adds the JSON syntax around the fields just written to `json_len`. `end` is the value that `json_len` had before
    /// those fields, and `whole` maps their length to the length with the enclosing name, brackets or braces.
    #[inline]
    fn wrap_json(&mut self, end: Option<usize>, whole: impl FnOnce(usize) -> usize) {
        if let (Some(len), Some(end)) = (&mut self.json_len, end) {
            *len = end + whole(*len - end);
        }
    }

    fn part(&mut self, part: &Part) -> Result<(), EncodeError> {
        let json_end = self.json_len;
        match part {
            Part::Deferred(..) | Part::Found(..) => unreachable!("read and selected before it is encoded"),
            Part::Range { rows, more, count } => {
                let more = self.range(rows, *more, *count)?;
                self.wrap_json(json_end, |rows| {
                    json_len::list("kvs", rows)
                        + json_len::flag("more", more)
                        + json_len::number("count", *count)
                });
            }
            Part::Put { previous } => {
                self.stored(Tag::bytes(2), previous.as_slice())?;
                self.wrap_json(json_end, |row| json_len::field("prev_kv", row));
            }
            Part::DeleteRange { deleted, previous } => {
                self.stored(Tag::bytes(3), previous)?;
                self.out.number(Tag::varint(2), *deleted as u64);
                self.wrap_json(json_end, |rows| {
                    json_len::number("deleted", *deleted) + json_len::list("prev_kvs", rows)
                });
            }
            Part::Txn { succeeded, responses } => {
                for response in responses.iter().rev() {
                    let end = self.out.len();
                    let json_end = self.json_len;
                    if let Some(response) = response {
                        self.nested(response)?;
                    }
                    self.out.wrap(Tag::bytes(3), end);
                    self.wrap_json(json_end, json_len::object);
                }

                self.out.number(Tag::varint(2), u64::from(*succeeded));
                self.wrap_json(json_end, |responses| {
                    json_len::flag("succeeded", *succeeded) + json_len::list("responses", responses)
                });
            }
        }
        Ok(())
    }

    /// Encodes the response of one operation within a transaction, including that response's own header.
    fn nested(&mut self, draft: &Draft) -> Result<(), EncodeError> {
        let end = self.out.len();
        let json_end = self.json_len;
        self.part(&draft.part)?;

        let header = self.out.len();
        self.out.number(Tag::varint(3), draft.revision as u64);
        self.out.wrap(Tag::bytes(1), header);

        // The response's field in `ResponseOp`.
        let (field, name) = match draft.part {
            Part::Deferred(..) | Part::Found(..) | Part::Range { .. } => (1, "response_range"),
            Part::Put { .. } => (2, "response_put"),
            Part::DeleteRange { .. } => (3, "response_delete_range"),
            Part::Txn { .. } => (4, "response_txn"),
        };
        self.out.wrap(Tag::bytes(field), end);
        self.wrap_json(json_end, |fields| {
            json_len::field(name, json_len::object(HeaderFields::default().json_len(draft.revision) + fields))
        });
        Ok(())
    }

    /// Encodes the fields of a range response. Returns its final `more` flag, because a sort by value applies the limit
    /// only here.
    fn range(&mut self, rows: &Rows, mut more: bool, count: i64) -> Result<bool, EncodeError> {
        self.out.number(Tag::varint(4), count as u64);
        match rows {
            Rows::Keys(keys) => {
                self.out.number(Tag::varint(3), u64::from(more));
                keys.iter().rev().try_for_each(|info| {
                    let lease = match info.lease {
                        Some(lease) => lease,
                        None => decode_row((self.row)(info.modified)?)?.lease,
                    };
                    self.row(KVS, &key_only(info, lease).encode_to_vec())
                })?;
            }
            Rows::Stored(rows) => {
                self.out.number(Tag::varint(3), u64::from(more));
                self.stored(KVS, rows)?;
            }
            Rows::Decoded(request, rows) => {
                let mut rows = rows.clone();
                let mut length = None;
                if select::sorts_by_value(request) {
                    let sorter = Sorter {
                        read: self.row,
                        is_descending: select::is_descending(request),
                        is_json: self.json_len.is_some(),
                        bytes_max: self.bounds.whole,
                    };
                    let values = sorter.sort(&rows, select::limit(request))?;
                    more = values.len() < rows.len();
                    length = Some(values.iter().fold(Length::default(), |sum, row| sum + row.length));
                    rows = values.iter().map(|row| row.at).collect();
                }
                self.out.number(Tag::varint(3), u64::from(more));

                if !request.keys_only {
                    self.rows(KVS, &rows, length)?;
                    return Ok(more);
                }
                rows.iter().rev().try_for_each(|at| {
                    let mut kv = decode_row((self.row)(*at)?)?;
                    kv.value.clear();
                    self.row(KVS, &kv.encode_to_vec())
                })?;
            }
        }
        Ok(more)
    }

    fn stored(&mut self, tag: Tag, rows: &[Revision]) -> Result<(), EncodeError> {
        // `lengths` has one entry per list of rows, in response order. The response is written backwards, so take the last
        // entry.
        let length = self.lengths.split_off_last().copied();
        self.rows(tag, rows, length)
    }

    /// Encodes `rows` as the repeated field `tag`, or only reserves their place if the response is chunked. In that
    /// case `length` must be their measured length.
    fn rows(&mut self, tag: Tag, rows: &[Revision], length: Option<Length>) -> Result<(), EncodeError> {
        let read = self.row;
        let Some(sections) = &mut self.skipped_rows else {
            return rows.iter().rev().try_for_each(|at| self.row(tag, &read(*at)?));
        };

        sections.push(Section { tag, rows: rows.to_vec(), skeleton_after: self.out.stored_len() });
        let length = length.expect("rows are measured before they are skipped");
        self.out.skip(length.protobuf);
        self.json_len = self.json_len.map(|len| len + length.json);
        self.check(0)
    }

    fn row(&mut self, tag: Tag, row: &[u8]) -> Result<(), EncodeError> {
        self.check(row_len(row.len()))?;
        self.out.bytes(tag, row);
        if let Some(len) = &mut self.json_len {
            *len += json_len::row(row);
        }
        Ok(())
    }

    /// Fails unless the response stays within its bounds with `more` further bytes.
    fn check(&self, more: usize) -> Result<(), EncodeError> {
        let Bounds { whole, chunked } = self.bounds;
        let len = self.out.len() + more;
        let fits = len <= chunked.unwrap_or(whole) && self.out.stored_len() + more <= whole;
        if fits { Ok(()) } else { Err(EncodeError::TooLarge(len)) }
    }
}

/// Reads the rows and encodes the whole response. [`Draft::select`] must have been called.
pub(super) fn encode(
    draft: &Draft,
    bytes_max: usize,
    row: &dyn Fn(Revision) -> Result<Bytes, EncodeError>,
) -> Result<KvReply, EncodeError> {
    let Written { skeleton, .. } = Writer::new(Bounds::whole(bytes_max), row).write(&draft.part)?;
    Ok(KvReply::new(draft.revision, skeleton))
}
