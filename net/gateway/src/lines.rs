//! The messages of a streaming response, which become lines of JSON only as their client reads.
//!
//! Until then, watch events stay in the encoding that all streams share. Some clients parse each HTTP chunk or WebSocket frame
//! on its own, so a line that is printed in pieces announces its length first.

use crate::{
    json::{Escape, Printer},
    schema::MessageDescriptor,
};
use call::SharedBytes;
use std::{collections::VecDeque, sync::Arc};

const LINE_START: &[u8] = b"{\"result\":";
const LINE_END: &[u8] = b"}\n";

#[derive(Debug)]
enum Part {
    /// A whole message, or the start of one; see [`call::ResponsePart::Head`]. No other stream has these bytes, so printing
    /// them at once takes little more memory than keeping them.
    Head {
        bytes: Arc<SharedBytes>,
        remaining: usize,
        json_len: usize,
    },
    Events {
        bytes: Arc<SharedBytes>,
        printed: usize,
    },
}

/// A message whose length is announced, and whose text is not complete yet.
#[derive(Debug)]
pub(crate) struct OpenMessage {
    pub(crate) printer: Printer,
    /// The announced bytes that are not counted yet.
    pub(crate) left: usize,
}

impl OpenMessage {
    /// Counts newly printed text. Returns false if the message cannot have its announced length, as with a row that no etcd has encoded.
    pub(crate) fn count(&mut self, text: &[u8], is_last: bool) -> bool {
        let Some(left) = self.left.checked_sub(text.len()) else { return false };
        self.left = left;
        is_last == (left == 0)
    }
}

/// A line, or a piece of one.
#[derive(Debug, Default)]
pub(crate) struct Piece {
    pub(crate) text: Vec<u8>,
    /// The bytes of the message that `text` stands for.
    pub(crate) protobuf_bytes: usize,
    /// The length of the line, if this is the first of several pieces.
    pub(crate) line_len: Option<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct Lines {
    parts: VecDeque<Part>,
    open: Option<OpenMessage>,
}

impl Lines {
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// True if only a part of a line is printed.
    pub(crate) fn is_in_line(&self) -> bool {
        self.open.is_some()
    }

    pub(crate) fn begin_message(&mut self, bytes: Arc<SharedBytes>, remaining: usize, json_len: usize) {
        self.parts.push_back(Part::Head { bytes, remaining, json_len });
    }

    pub(crate) fn continue_message(&mut self, bytes: Arc<SharedBytes>) {
        self.parts.push_back(Part::Events { bytes, printed: 0 });
    }

    /// Prints more of the next message, with up to `bytes_max` bytes of its events. Returns `None` if [`OpenMessage::count`] fails.
    /// The line then stays open.
    pub(crate) fn print(&mut self, message: &MessageDescriptor, bytes_max: usize) -> Option<Piece> {
        let mut piece = Piece::default();
        if self.open.is_none() {
            self.begin_line(message, &mut piece);
        }
        let line = self.open.as_mut().expect("a message begins with its head");

        let mut room = bytes_max;
        while room > 0
            && let Some(Part::Events { bytes, printed }) = self.parts.front_mut()
        {
            let count = (bytes.len() - *printed).min(room);
            piece.text.reserve(count / 2 * 3 + 16);
            line.printer.push(&bytes[*printed..][..count], &mut piece.text);
            piece.protobuf_bytes += count;
            room -= count;
            *printed += count;
            if *printed == bytes.len() {
                self.parts.pop_front();
            }
        }

        if !line.printer.is_finished() {
            let has_ended = matches!(self.parts.front(), Some(Part::Head { .. }));
            return (line.count(&piece.text, false) && !has_ended).then_some(piece);
        }

        piece.text.extend_from_slice(LINE_END);
        self.open.take_if(|line| line.count(&piece.text, true))?;
        Some(Piece { line_len: None, ..piece })
    }

    fn begin_line(&mut self, message: &MessageDescriptor, piece: &mut Piece) {
        let Some(Part::Head { bytes, remaining, json_len }) = self.parts.pop_front() else { return };
        piece.text.reserve(bytes.len() / 2 * 3 + 16);
        piece.text.extend_from_slice(LINE_START);
        let mut printer = Printer::new(message, bytes.len() + remaining, Escape::Html, &mut piece.text);
        printer.push(&bytes, &mut piece.text);

        let left =
            LINE_END.len() + if remaining == 0 { piece.text.len() } else { LINE_START.len() + json_len };
        piece.protobuf_bytes = bytes.len();
        piece.line_len = Some(left);
        self.open = Some(OpenMessage { printer, left });
    }
}
