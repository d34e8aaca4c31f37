//! A strict reader of DER: tags of one byte, and lengths and integers in their shortest form.
//!
//! The reading methods return `None` for malformed input, after which the position of the reader is unspecified.

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
/// The complete encoding of NULL.
pub(crate) const NULL: &[u8] = &[5, 0];

/// Returns the context-specific tag, written `[number]` in ASN.1, for a primitive value.
pub(crate) const fn primitive(number: u8) -> u8 {
    0x80 | number
}

/// Returns the context-specific tag, written `[number]` in ASN.1, for a value that contains other values.
pub(crate) const fn constructed(number: u8) -> u8 {
    0xa0 | number
}

/// A cursor in DER input. It holds the bytes that have not been read yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn next_is(&self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// Reads the tag and the content of the next value.
    pub(crate) fn any(&mut self) -> Option<(u8, &'a [u8])> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        let (length, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            // In the long form, the low bits give the number of bytes in the length.
            0x81..=0x84 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                let length = digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit));
                let is_shortest = digits[0] != 0 && length > 0x7f;
                if !is_shortest {
                    return None;
                }
                (length, rest)
            }
            _ => return None,
        };

        let (content, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        // If the five low bits are all set, the tag continues in further bytes.
        (tag & 0x1f != 0x1f).then_some((tag, content))
    }

    pub(crate) fn read(&mut self, tag: u8) -> Option<Reader<'a>> {
        self.any().and_then(|(found, content)| (found == tag).then_some(Reader(content)))
    }

    pub(crate) fn sequence(&mut self) -> Option<Reader<'a>> {
        self.read(SEQUENCE)
    }

    /// Reads the next value if it has this tag. Otherwise consumes nothing and returns an empty reader.
    pub(crate) fn optional(&mut self, tag: u8) -> Option<Reader<'a>> {
        if self.next_is(tag) { self.read(tag) } else { Some(Reader::default()) }
    }

    /// Reads a sequence. Returns its complete encoding, including tag and length, and a reader of its content.
    pub(crate) fn encoded_sequence(&mut self) -> Option<(&'a [u8], Reader<'a>)> {
        let before = self.0;
        let content = self.sequence()?;
        Some((&before[..before.len() - self.0.len()], content))
    }

    /// Reads all remaining values by calling `item` repeatedly. Each call of `item` must consume a value.
    pub(crate) fn list<T>(mut self, mut item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while !self.is_empty() {
            items.push(item(&mut self)?);
        }
        Some(items)
    }

    /// Reads a boolean that is false if absent.
    pub(crate) fn flag(&mut self) -> Option<bool> {
        if !self.next_is(BOOLEAN) {
            return Some(false);
        }
        match self.read(BOOLEAN)?.0 {
            [0] => Some(false),
            [0xff] => Some(true),
            _ => None,
        }
    }

    pub(crate) fn integer(&mut self, tag: u8) -> Option<Integer<'a>> {
        match self.read(tag)?.0 {
            // A first byte that only repeats the sign is not the shortest form.
            [] | [0, 0..=0x7f, ..] | [0xff, 0x80..=0xff, ..] => None,
            bytes => Some(Integer(bytes)),
        }
    }

    pub(crate) fn i64(&mut self, tag: u8) -> Option<i64> {
        let integer = self.integer(tag).filter(|integer| integer.0.len() <= 8)?;
        let sign = -i64::from(integer.is_negative());
        Some(integer.0.iter().fold(sign, |value, byte| value << 8 | i64::from(*byte)))
    }

    /// Reads a bit string: its bytes, and the number of unused bits in the last one.
    pub(crate) fn bits(&mut self) -> Option<(&'a [u8], u8)> {
        let (&unused, bytes) = self.read(BIT_STRING)?.0.split_first()?;
        // DER requires the unused bits to be zero.
        let zeros = bytes.last().map_or(0, |last| last.trailing_zeros().min(7));
        (u32::from(unused) <= zeros).then_some((bytes, unused))
    }

    /// Reads a bit string of whole bytes.
    pub(crate) fn aligned_bits(&mut self) -> Option<&'a [u8]> {
        self.bits().and_then(|(bytes, unused)| (unused == 0).then_some(bytes))
    }

    /// Reads an object identifier without decoding it, so its arcs (the numbers between the dots) may have any size.
    pub(crate) fn encoded_oid(&mut self) -> Option<&'a [u8]> {
        let bytes = self.read(OID)?.0;
        // The last arc must be complete, and no arc may begin with a zero digit.
        (*bytes.last()? < 0x80 && arcs(bytes).all(|arc| arc[0] != 0x80)).then_some(bytes)
    }

    /// Reads and decodes an object identifier. As in Go, each of its numbers must fit in 31 bits. Certificate policies
    /// have no such limit, and are read with `encoded_oid`.
    pub(crate) fn oid(&mut self) -> Option<Vec<i32>> {
        let append = |value: i32, byte: &u8| Some(value.checked_mul(128)? | i32::from(byte & 0x7f));
        let mut values = arcs(self.encoded_oid()?).map(|arc| arc.iter().try_fold(0, append));

        // The first two arcs are encoded as one: 40 times the first, which is at most 2, plus the second.
        let combined = values.next()??;
        let first = (combined / 40).min(2);
        [Some(first), Some(combined - 40 * first)].into_iter().chain(values).collect()
    }

    /// Reads an `AlgorithmIdentifier`: the identifier and the encoded parameters.
    pub(crate) fn algorithm(&mut self) -> Option<(Vec<i32>, &'a [u8])> {
        let mut fields = self.sequence()?;
        let id = fields.oid()?;
        let parameters = fields.0;
        (fields.is_empty() || fields.any().is_some()).then_some((id, parameters))
    }
}

fn arcs(oid: &[u8]) -> impl Iterator<Item = &[u8]> {
    oid.split_inclusive(|byte| *byte < 0x80)
}

/// An integer in big-endian two's complement; never empty.
#[derive(Clone, Copy)]
pub(crate) struct Integer<'a>(&'a [u8]);

impl Integer<'_> {
    pub(crate) fn is_negative(self) -> bool {
        self.0[0] >= 0x80
    }

    /// The number of significant bits of an integer that is not negative.
    pub(crate) fn bit_length(self) -> usize {
        self.0.len() * 8 - self.0[0].leading_zeros() as usize
    }

    /// The absolute value, big-endian and without leading zeros.
    pub(crate) fn magnitude(self) -> Vec<u8> {
        let mut bytes = self.0.to_vec();
        if self.is_negative() {
            let mut carry = true;
            for byte in bytes.iter_mut().rev() {
                (*byte, carry) = (!*byte).overflowing_add(carry.into());
            }
        }
        bytes.into_iter().skip_while(|byte| *byte == 0).collect()
    }
}
