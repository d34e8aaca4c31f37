//! Splits a request body into JSON values as it arrives, buffering only the bytes not yet returned.

use crate::{charge::RequestCharge, json::Scanner};
use bytes::{Bytes, BytesMut};
use call::Budget;

#[derive(Debug)]
pub(crate) struct Input {
    charge: RequestCharge,
    scanner: Scanner,
    text: BytesMut,
    /// Bytes of `text` that the scanner has consumed.
    scanned: usize,
    ended: bool,
}

/// The result of reading the next value.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Incomplete,
    /// A complete value without surrounding whitespace.
    Value(Bytes),
    End,
    /// The input is not JSON; holds Go's error message.
    Invalid(String),
}

impl Input {
    pub(crate) fn new(budget: &Budget) -> Input {
        Input {
            charge: RequestCharge::new(budget),
            scanner: Scanner::default(),
            text: BytesMut::new(),
            scanned: 0,
            ended: false,
        }
    }

    /// Appends more of the body. Returns false if the buffer exceeds `bytes_max` or the memory budget.
    pub(crate) fn push(&mut self, bytes: &[u8], end: bool, bytes_max: usize) -> bool {
        self.text.extend_from_slice(bytes);
        self.ended |= end;
        self.charge.set(self.text.len()) && self.text.len() <= bytes_max
    }

    /// The number of buffered bytes.
    pub(crate) fn waiting(&self) -> usize {
        self.text.len()
    }

    /// True if a value has begun. The whitespace between values is no such beginning.
    pub(crate) fn is_in_value(&self) -> bool {
        !self.text.trim_ascii_start().is_empty()
    }

    pub(crate) fn next(&mut self) -> Next {
        let end = match self.scanner.advance(&self.text[self.scanned..]) {
            Err(why) => return Next::Invalid(why),
            Ok(Some(length)) => self.scanned + length,
            Ok(None) if !self.ended => {
                self.scanned = self.text.len();
                return Next::Incomplete;
            }
            Ok(None) if self.text.trim_ascii().is_empty() => return Next::End,
            Ok(None) if self.scanner.end() => self.text.len(),
            Ok(None) => return Next::Invalid("unexpected EOF".into()),
        };

        let value = self.text.split_to(end).freeze();
        if end > self.text.len() {
            // The rest would keep the value's buffer alive for as long as the stream is open.
            self.text = BytesMut::from(&self.text[..]);
        }
        self.charge.set(self.text.len());
        self.scanner = Scanner::default();
        self.scanned = 0;
        Next::Value(value.slice_ref(value.trim_ascii()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_come_one_by_one() {
        let budget = Budget::new(usize::MAX);
        let mut input = Input::new(&budget);
        input.push(b" {\"a\":1} {\"b\"", false, 99);
        assert_eq!(input.next(), Next::Value("{\"a\":1}".into()));
        assert_eq!(input.next(), Next::Incomplete);
        assert_eq!(budget.used(), 5);
        input.push(b":2}\n7 ", false, 99);
        assert_eq!(input.next(), Next::Value("{\"b\":2}".into()));
        assert_eq!(input.next(), Next::Value("7".into()));
        assert_eq!(input.next(), Next::Incomplete);
        input.push(b"8", true, 99);
        assert_eq!(input.next(), Next::Value("8".into()));
        assert_eq!(input.next(), Next::End);
        input.push(b"{", false, 99);
        assert_eq!(input.next(), Next::Invalid("unexpected EOF".into()));
    }

    #[test]
    fn buffered_input_is_bounded() {
        let mut input = Input::new(&Budget::new(0));
        assert!(!input.push(&[b'7'; 1 << 20], false, usize::MAX), "no memory is left");
        assert!(!Input::new(&Budget::new(9)).push(b"1234", false, 3));
    }
}
