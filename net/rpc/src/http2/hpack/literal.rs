//! Parses the primitives of a header block: integers, strings and literal fields.

use super::huffman;

/// True if a field that begins with this byte is only an index into the tables (RFC 7541, 6.1).
#[inline]
pub(super) fn is_indexed(first: u8) -> bool {
    first & 0x80 != 0
}

/// True if this byte begins a dynamic table size update (RFC 7541, 6.3).
#[inline]
pub(super) fn is_size_update(first: u8) -> bool {
    first & 0xe0 == 0x20
}

/// The header block cannot be decoded. Later blocks depend on its changes to the dynamic table, so the connection must
/// end with COMPRESSION_ERROR.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Corrupt;

/// A string that is still encoded.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Text<'a> {
    pub(super) huffman: bool,
    pub(super) text: &'a [u8],
}

impl<'a> Text<'a> {
    pub(super) fn parse(rest: &mut &'a [u8]) -> Result<Text<'a>, Corrupt> {
        let huffman = rest.first().ok_or(Corrupt)? & 0x80 != 0;
        let length = integer(rest, 7)?;
        let (text, tail) = rest.split_at_checked(length).ok_or(Corrupt)?;
        *rest = tail;
        Ok(Text { huffman, text })
    }

    pub(super) fn decode(&self, out: &mut Vec<u8>) -> Result<(), Corrupt> {
        out.clear();
        if !self.huffman {
            out.extend_from_slice(self.text);
        } else if !huffman::decode(self.text, out) {
            return Err(Corrupt);
        }
        Ok(())
    }
}

/// A literal header field (RFC 7541, 6.2).
#[derive(Debug)]
pub(super) struct Literal<'a> {
    /// The field is added to the dynamic table.
    pub(super) insert: bool,
    /// The table index of the name, or 0 if `name` holds it.
    pub(super) name_index: usize,
    pub(super) name: Text<'a>,
    pub(super) value: Text<'a>,
}

impl<'a> Literal<'a> {
    pub(super) fn parse(rest: &mut &'a [u8]) -> Result<Literal<'a>, Corrupt> {
        let first = *rest.first().ok_or(Corrupt)?;
        let insert = first & 0x40 != 0;
        let name_index = integer(rest, if insert { 6 } else { 4 })?;
        let name = if name_index == 0 { Text::parse(rest)? } else { Text::default() };
        let value = Text::parse(rest)?;
        Ok(Literal { insert, name_index, name, value })
    }
}

/// Parses an integer with a `bits`-bit prefix (RFC 7541, 5.1). Values above about 2^28 are rejected: no valid index or
/// length is that large.
pub(super) fn integer(rest: &mut &[u8], bits: u32) -> Result<usize, Corrupt> {
    let mask = (1usize << bits) - 1;
    let (&first, mut tail) = rest.split_first().ok_or(Corrupt)?;
    let mut value = first as usize & mask;

    // A prefix of all ones is continued by groups of seven bits, lowest first.
    if value == mask {
        for shift in [0, 7, 14, 21, 28] {
            let (&byte, after) = tail.split_first().ok_or(Corrupt)?;
            if shift == 28 {
                return Err(Corrupt);
            }
            tail = after;
            value += (byte as usize & 0x7f) << shift;
            if byte & 0x80 == 0 {
                break;
            }
        }
    }

    *rest = tail;
    Ok(value)
}
