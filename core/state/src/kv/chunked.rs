//! A long answer: its length is found first, then it is encoded piece by piece.
//!
//! It never holds more than one piece of its rows. All of them are read from one view, so together they are one answer.

use super::{
    backward::Tag,
    reply::{KVS, KvReply, Unfinished, put_field, put_tail, row_len},
    stored_row,
};
use crate::Error;
use backend::View;
use bytes::Bytes;
use mvcc::Revision;
use std::collections::VecDeque;

/// Bytes of a piece, about; a longer row is one of its own. What waits behind it waits a fraction of a millisecond.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// What is left of an answer: text, with rows in between.
#[derive(Clone, Debug)]
pub struct LongAnswer {
    view: View,
    text: VecDeque<Bytes>,
    text_left: usize,
    sections: VecDeque<Section>,
    /// Rows of the first section that were given.
    given: usize,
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
    pub text_behind: usize,
}

impl LongAnswer {
    /// An answer whose rows are not measured yet.
    fn unmeasured(view: View, text: Vec<Bytes>, sections: Vec<Section>) -> LongAnswer {
        let text_left = text.iter().map(Bytes::len).sum();
        let (text, sections) = (text.into(), sections.into());
        LongAnswer { view, text, text_left, sections, given: 0, remaining: 0, at_once: false }
    }

    /// Of text and rows that have `len` bytes together.
    pub(super) fn new(view: View, text: Vec<Bytes>, sections: Vec<Section>, len: usize) -> LongAnswer {
        LongAnswer { remaining: len, ..LongAnswer::unmeasured(view, text, sections) }
    }

    /// The first piece of a range's answer, and the rest if there is one. `revision` is the store's when the range began.
    pub(super) fn begin(
        view: View,
        revision: i64,
        rows: Vec<Revision>,
        (more, count): (bool, i64),
        bytes_max: usize,
    ) -> Result<(KvReply, Option<LongAnswer>), Unfinished> {
        let mut tail = Vec::new();
        put_tail(more, count, &mut tail);
        let rows = Section { tag: KVS, rows, text_behind: tail.len() };
        let mut rest = LongAnswer::unmeasured(view, vec![tail.into()], vec![rows]);
        let first = rest.encode()?;
        let mut remaining = rest.text_left;
        for at in rest.sections.iter().flat_map(|section| &section.rows[rest.given..]) {
            remaining += row_len(&stored_row(&rest.view, *at)?);
            if first.len() + remaining > bytes_max {
                return Err(Unfinished::TooLarge(first.len() + remaining));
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
        size_of::<LongAnswer>() + self.text_left + rows * size_of::<Revision>()
    }

    /// What is left comes as one piece, after which the view is not needed any more.
    pub fn at_once(&mut self) {
        self.at_once = true;
    }

    /// The next piece, as long as something remains.
    pub fn next_piece(&mut self) -> Result<Bytes, Error> {
        let piece = self.encode()?;
        self.remaining -= piece.len();
        Ok(piece)
    }

    fn encode(&mut self) -> Result<Bytes, Error> {
        let mut piece = Vec::with_capacity(if self.at_once { self.remaining } else { 0 });
        while (self.at_once || piece.len() < PIECE_BYTES) && self.encode_next(&mut piece)? {}
        Ok(piece.into())
    }

    /// Appends a chunk of text or a row; false if there is none.
    fn encode_next(&mut self, piece: &mut Vec<u8>) -> Result<bool, Error> {
        let section = self.sections.front();
        let before = self.text_left - section.map_or(0, |section| section.text_behind);
        if before > 0
            && let Some(mut chunk) = self.text.pop_front()
        {
            let text = chunk.split_to(chunk.len().min(before));
            piece.extend_from_slice(&text);
            self.text_left -= text.len();
            if !chunk.is_empty() {
                self.text.push_front(chunk);
            }
            return Ok(true);
        }
        let Some(section) = section else { return Ok(false) };
        if let Some(at) = section.rows.get(self.given) {
            put_field(section.tag, &stored_row(&self.view, *at)?, piece);
            self.given += 1;
        } else {
            self.sections.pop_front();
            self.given = 0;
        }
        Ok(true)
    }
}
