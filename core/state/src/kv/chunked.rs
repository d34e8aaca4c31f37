//! A long answer: its length is found first, then it is encoded piece by piece.
//!
//! It never holds more than one piece of its rows. All of them are read from one view, so together they are one answer.

use super::{
    backward::Tag,
    reply::{EncodeError, KVS, KvReply, put_field, put_tail, row_len},
    stored_row,
};
use crate::Error;
use backend::View;
use bytes::Bytes;
use mvcc::Revision;
use std::collections::VecDeque;

/// Bytes of a piece, about; a longer row is one of its own. What waits behind it waits a fraction of a millisecond.
pub(super) const CHUNK_BYTES: usize = 256 << 10;

/// What is left of an answer: text, with rows in between.
#[derive(Clone, Debug)]
pub struct LongAnswer {
    view: View,
    skeleton: VecDeque<Bytes>,
    skeleton_left: usize,
    sections: VecDeque<Section>,
    /// Rows of the first section that were given.
    encoded_rows: usize,
    remaining: usize,
    /// The next piece is all of it.
    at_once: bool,
}

/// Rows that stand one behind the other.
#[derive(Clone, Debug)]
pub(super) struct Section {
    pub tag: Tag,
    pub rows: Vec<Revision>,
    /// Bytes of the answer's text that come after them.
    pub skeleton_after: usize,
}

impl LongAnswer {
    /// An answer whose rows are not measured yet.
    fn unmeasured(view: View, skeleton: Vec<Bytes>, sections: Vec<Section>) -> LongAnswer {
        let skeleton_left = skeleton.iter().map(Bytes::len).sum();
        let (skeleton, sections) = (skeleton.into(), sections.into());
        LongAnswer { view, skeleton, skeleton_left, sections, encoded_rows: 0, remaining: 0, at_once: false }
    }

    /// Of text and rows that have `len` bytes together.
    pub(super) fn new(view: View, skeleton: Vec<Bytes>, sections: Vec<Section>, len: usize) -> LongAnswer {
        LongAnswer { remaining: len, ..LongAnswer::unmeasured(view, skeleton, sections) }
    }

    /// The first piece of a range's answer, and the rest if there is one. `revision` is the store's when the range began.
    pub(super) fn begin(
        view: View,
        revision: i64,
        rows: Vec<Revision>,
        (more, count): (bool, i64),
        bytes_max: usize,
    ) -> Result<(KvReply, Option<LongAnswer>), EncodeError> {
        let mut tail = Vec::new();
        put_tail(more, count, &mut tail);
        let rows = Section { tag: KVS, rows, skeleton_after: tail.len() };
        let mut rest = LongAnswer::unmeasured(view, vec![tail.into()], vec![rows]);
        let first = rest.encode()?;
        let mut remaining = rest.skeleton_left;
        for at in rest.sections.iter().flat_map(|section| &section.rows[rest.encoded_rows..]) {
            remaining += row_len(&stored_row(&rest.view, *at)?);
            if first.len() + remaining > bytes_max {
                return Err(EncodeError::TooLarge(first.len() + remaining));
            }
        }
        rest.remaining = remaining;
        Ok((KvReply::new(revision, vec![first]), Some(rest).filter(|_| remaining > 0)))
    }

    /// Bytes still to come.
    pub fn remaining(&self) -> usize {
        self.remaining
    }

    /// Memory it holds, about.
    pub fn bytes(&self) -> usize {
        let rows: usize = self.sections.iter().map(|section| section.rows.capacity()).sum();
        size_of::<LongAnswer>() + self.skeleton_left + rows * size_of::<Revision>()
    }

    /// What is left comes as one piece, after which the view is not needed any more.
    pub fn at_once(&mut self) {
        self.at_once = true;
    }

    /// The next piece, as long as something remains.
    pub fn next_piece(&mut self) -> Result<Bytes, Error> {
        let chunk = self.encode()?;
        self.remaining -= chunk.len();
        Ok(chunk)
    }

    fn encode(&mut self) -> Result<Bytes, Error> {
        let mut chunk = Vec::with_capacity(if self.at_once { self.remaining } else { 0 });
        while (self.at_once || chunk.len() < CHUNK_BYTES) && self.encode_next(&mut chunk)? {}
        Ok(chunk.into())
    }

    /// Appends a chunk of text or a row; false if there is none.
    fn encode_next(&mut self, chunk: &mut Vec<u8>) -> Result<bool, Error> {
        let section = self.sections.front();
        let before = self.skeleton_left - section.map_or(0, |section| section.skeleton_after);
        if before > 0
            && let Some(mut front) = self.skeleton.pop_front()
        {
            let skeleton = front.split_to(front.len().min(before));
            chunk.extend_from_slice(&skeleton);
            self.skeleton_left -= skeleton.len();
            if !front.is_empty() {
                self.skeleton.push_front(front);
            }
            return Ok(true);
        }
        let Some(section) = section else { return Ok(false) };
        if let Some(at) = section.rows.get(self.encoded_rows) {
            put_field(section.tag, &stored_row(&self.view, *at)?, chunk);
            self.encoded_rows += 1;
        } else {
            self.sections.pop_front();
            self.encoded_rows = 0;
        }
        Ok(true)
    }
}
