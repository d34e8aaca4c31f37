//! The messages of a streaming response, which become lines of JSON only as their client reads.
//!
//! Until then, watch events stay in the encoding that all streams share.

use crate::{
    json::{Escape, Printer},
    schema::MessageDescriptor,
};
use call::SharedBytes;
use std::{collections::VecDeque, sync::Arc};

#[derive(Debug)]
struct Part {
    /// The size of the message that this part begins, if it does.
    message_len: Option<usize>,
    bytes: Arc<SharedBytes>,
    printed: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Lines {
    parts: VecDeque<Part>,
    /// Prints the unfinished line.
    printer: Option<Printer>,
}

impl Lines {
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    pub(crate) fn begin_message(&mut self, head: Arc<SharedBytes>, remaining: usize) {
        self.parts.push_back(Part { message_len: Some(head.len() + remaining), bytes: head, printed: 0 });
    }

    pub(crate) fn continue_message(&mut self, bytes: Arc<SharedBytes>) {
        self.parts.push_back(Part { message_len: None, bytes, printed: 0 });
    }

    /// Prints up to `bytes_max` bytes of the next message. Returns the text, and the number of those bytes.
    pub(crate) fn print(&mut self, message: &MessageDescriptor, bytes_max: usize) -> (Vec<u8>, usize) {
        let mut text = Vec::new();
        let mut consumed = 0;
        while consumed < bytes_max
            && let Some(part) = self.parts.front_mut()
        {
            let count = (part.bytes.len() - part.printed).min(bytes_max - consumed);
            text.reserve(count / 2 * 3 + 16);
            if let Some(len) = part.message_len.take() {
                text.extend_from_slice(b"{\"result\":");
                self.printer = Some(Printer::new(message, len, Escape::Html, &mut text));
            }

            let printer = self.printer.as_mut().expect("a message begins with its head");
            printer.push(&part.bytes[part.printed..][..count], &mut text);
            consumed += count;
            part.printed += count;
            if part.printed == part.bytes.len() {
                self.parts.pop_front();
            }

            if self.printer.take_if(|printer| printer.is_finished()).is_some() {
                text.extend_from_slice(b"}\n");
                break;
            }
        }
        (text, consumed)
    }
}
