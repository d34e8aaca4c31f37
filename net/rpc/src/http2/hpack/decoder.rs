//! Decodes header blocks (RFC 7541) into a flat list of fields. The caller validates the fields.
//!
//! A block with the same fields as a recent one is not decoded again ([`Block::Cached`]). The caller can cache its own
//! interpretation of the block under the same slot.

use super::{
    cache::{BlockCache, VOLATILE},
    literal::{Corrupt, Literal, integer, is_indexed, is_size_update},
    tables::{ENTRY_OVERHEAD, Tables},
};

/// The largest header list, counted as for SETTINGS_MAX_HEADER_LIST_SIZE: name, value and 32 bytes per field.
pub(crate) const LIST_BYTES_MAX: usize = 256 << 10;
/// The size of the largest header list that is cached, in bytes. It is small because every connection caches several
/// lists.
const CACHED_LIST_BYTES_MAX: usize = 4 << 10;
/// The scratch buffers are freed if they are larger than this together.
const SCRATCH_BYTES_MAX: usize = 4 << 10;
/// Table size updates allowed per block. A correct encoder needs at most two.
pub(super) const SIZE_UPDATES_MAX: usize = 2;

/// The result of decoding a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Block {
    /// Not decoded: the fields equal those cached in this slot, except for [`Decoder::volatile`].
    Cached(usize),
    /// Decoded into [`Decoder::fields`]. [`Decoder::remember`] caches it in this slot.
    Cacheable(usize),
    /// Decoded into [`Decoder::fields`], but not cacheable: for example, it is too long, or it inserted a field other
    /// than the timeout into the dynamic table.
    Uncacheable,
    /// The list exceeds [`LIST_BYTES_MAX`] and was dropped. The dynamic table is still up to date.
    TooLarge,
}

/// Names and values in one buffer.
#[derive(Debug, Default)]
pub(crate) struct Fields {
    text: Vec<u8>,
    /// The end offsets of each name and value in `text`.
    ends: Vec<(usize, usize)>,
    /// The size of the list in bytes, counted as for [`LIST_BYTES_MAX`].
    size: usize,
}

impl Fields {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut start = 0;
        self.ends.iter().map(move |&(name, value)| {
            let field = (&self.text[start..name], &self.text[name..value]);
            start = value;
            field
        })
    }

    fn clear(&mut self) {
        self.text.clear();
        self.ends.clear();
        self.size = 0;
    }

    fn push(&mut self, name: &[u8], value: &[u8]) {
        self.size += name.len() + value.len() + ENTRY_OVERHEAD;
        if self.size > LIST_BYTES_MAX {
            return;
        }

        self.text.extend_from_slice(name);
        let middle = self.text.len();
        self.text.extend_from_slice(value);
        self.ends.push((middle, self.text.len()));
    }
}

#[derive(Debug)]
pub(crate) struct Decoder {
    tables: Tables,
    fields: Fields,
    cache: BlockCache,
    /// Scratch buffer for the decoded name of the current literal.
    name: Vec<u8>,
    /// Scratch buffer for the decoded value of the current literal.
    value: Vec<u8>,
    /// True if the latest cache hit had a literal [`VOLATILE`] field, whose decoded value is then in `value`.
    volatile: bool,
}

impl Decoder {
    pub(crate) fn new() -> Decoder {
        Decoder {
            tables: Tables::new(),
            fields: Fields::default(),
            cache: BlockCache::new(),
            name: Vec::new(),
            value: Vec::new(),
            volatile: false,
        }
    }

    #[inline]
    fn scratch_bytes(&self) -> usize {
        let fields = self.fields.text.capacity() + self.fields.ends.capacity() * size_of::<(usize, usize)>();
        fields + self.name.capacity() + self.value.capacity() + self.cache.key.capacity()
    }

    /// Frees the buffers that a long block has grown. Call it only when the latest block is no longer needed.
    #[inline]
    pub(crate) fn trim(&mut self) {
        if self.scratch_bytes() > SCRATCH_BYTES_MAX {
            (self.fields, self.name, self.value, self.cache.key) = Default::default();
        }
    }

    /// The memory of the table, the cache and the buffers.
    pub(crate) fn bytes(&self) -> usize {
        self.tables.size + self.cache.bytes() + self.scratch_bytes()
    }

    /// The fields of the most recently decoded block.
    pub(crate) fn fields(&self) -> &Fields {
        &self.fields
    }

    /// The value of [`VOLATILE`] in the latest cache hit. It replaces the cached value.
    pub(crate) fn volatile(&self) -> Option<&[u8]> {
        self.volatile.then_some(&self.value)
    }

    pub(crate) fn decode(&mut self, block: &[u8]) -> Result<Block, Corrupt> {
        if let Some(slot) = self.cache.find_latest(block, &self.tables) {
            self.volatile = false;
            return Ok(Block::Cached(slot));
        }

        let scan = self.cache.scan(block, &self.tables);
        if let Some(scan) = &scan
            && let Some(slot) = self.cache.find()
        {
            self.volatile = scan.volatile.is_some();
            match &scan.volatile {
                None => self.cache.set_latest(block, slot, &self.tables),
                Some(literal) => {
                    literal.value.decode(&mut self.value)?;
                    // Even on a cache hit, the dynamic table must stay equal to the encoder's.
                    if literal.insert {
                        self.tables.insert(VOLATILE, &self.value);
                    }
                }
            }
            return Ok(Block::Cached(slot));
        }

        let has_key = scan.is_some();
        self.fields.clear();
        self.decode_all(block)?;
        if self.fields.size > LIST_BYTES_MAX {
            self.fields.clear();
            return Ok(Block::TooLarge);
        }

        let cacheable = has_key && self.fields.size <= CACHED_LIST_BYTES_MAX;
        Ok(if cacheable { Block::Cacheable(self.cache.next) } else { Block::Uncacheable })
    }

    fn decode_all(&mut self, block: &[u8]) -> Result<(), Corrupt> {
        let mut rest = block;
        let mut size_updates = 0;
        while let Some(&first) = rest.first() {
            if is_size_update(first) {
                // Size updates are allowed only at the start of a block.
                size_updates += 1;
                if !self.fields.ends.is_empty() || size_updates > SIZE_UPDATES_MAX {
                    return Err(Corrupt);
                }
                if !self.tables.resize(integer(&mut rest, 5)?) {
                    return Err(Corrupt);
                }
            } else {
                self.field(first, &mut rest)?;
            }
        }
        Ok(())
    }

    /// Caches the block just decoded as [`Block::Cacheable`].
    pub(crate) fn remember(&mut self) {
        self.cache.remember();
    }

    fn field(&mut self, first: u8, rest: &mut &[u8]) -> Result<(), Corrupt> {
        if is_indexed(first) {
            let index = integer(rest, 7)?;
            let (name, value) = self.tables.get(index).ok_or(Corrupt)?;
            self.fields.push(name, value);
            return Ok(());
        }

        let literal = Literal::parse(rest)?;
        if literal.name_index == 0 {
            literal.name.decode(&mut self.name)?;
        } else {
            self.name.clear();
            let (name, _) = self.tables.get(literal.name_index).ok_or(Corrupt)?;
            self.name.extend_from_slice(name);
        }
        literal.value.decode(&mut self.value)?;

        self.fields.push(&self.name, &self.value);
        if literal.insert {
            self.tables.insert(&self.name, &self.value);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
        digits
            .chunks(2)
            .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
            .collect()
    }

    fn list(decoder: &Decoder) -> String {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        decoder.fields().iter().map(|(name, value)| format!("{}={};", text(name), text(value))).collect()
    }

    /// RFC 7541, C.4 and C.6: consecutive blocks, Huffman coded, on one table.
    #[test]
    fn rfc_examples() {
        let mut decoder = Decoder::new();
        for (block, fields) in [
            (
                "828684418cf1e3c2e5f23a6ba0ab90f4ff",
                ":method=GET;:scheme=http;:path=/;:authority=www.example.com;",
            ),
            (
                "828684be5886a8eb10649cbf",
                ":method=GET;:scheme=http;:path=/;:authority=www.example.com;cache-control=no-cache;",
            ),
            (
                "828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf",
                ":method=GET;:scheme=https;:path=/index.html;:authority=www.example.com;custom-key=custom-value;",
            ),
        ] {
            decoder.decode(&hex(block)).unwrap();
            assert_eq!(list(&decoder), fields);
        }
    }

    #[test]
    fn eviction_keeps_the_limit() {
        let mut decoder = Decoder::new();
        decoder.decode(&hex("3f45")).unwrap(); // limit 100
        decoder.decode(&hex("40 01 61 01 62 40 01 63 01 64 40 01 65 01 66")).unwrap();
        decoder.decode(&hex("be bf")).unwrap();
        assert_eq!(list(&decoder), "e=f;c=d;");
        assert_eq!(decoder.decode(&hex("c0")), Err(Corrupt), "the oldest is gone");
    }

    /// Decodes a block and caches it if possible. Also returns the volatile field's value.
    fn step(decoder: &mut Decoder, block: &str) -> (Block, Option<String>) {
        let kind = decoder.decode(&hex(block)).unwrap();
        if let Block::Cacheable(_) = kind {
            decoder.remember();
        }
        let volatile =
            matches!(kind, Block::Cached(_)).then(|| decoder.volatile().map(|value| value.to_vec()));
        (kind, volatile.flatten().map(|value| String::from_utf8(value).unwrap()))
    }

    #[test]
    fn the_cache_hits_after_indices_shift() {
        let mut decoder = Decoder::new();
        assert_eq!(step(&mut decoder, "40 01 61 01 62"), (Block::Uncacheable, None));
        assert_eq!(step(&mut decoder, "be 82"), (Block::Cacheable(0), None));
        assert_eq!(step(&mut decoder, "be 82"), (Block::Cached(0), None));
        assert_eq!(step(&mut decoder, "be 82"), (Block::Cached(0), None), "byte for byte");
        assert_eq!(step(&mut decoder, "40 01 63 01 64"), (Block::Uncacheable, None));
        assert_eq!(step(&mut decoder, "be 82"), (Block::Cacheable(1), None), "another entry now");
        assert_eq!(list(&decoder), "c=d;:method=GET;");
        assert_eq!(step(&mut decoder, "bf 82"), (Block::Cached(0), None), "the entry by its new index");
        assert_eq!(
            step(&mut decoder, "0f 2f 01 62"),
            (Block::Cacheable(2), None),
            "literal with an indexed name"
        );
        assert_eq!(step(&mut decoder, "0f 2f 01 63"), (Block::Cacheable(3), None), "another value");
    }

    #[test]
    fn the_cache_hits_when_only_the_timeout_differs() {
        let mut decoder = Decoder::new();
        let name = "0c 67 72 70 63 2d 74 69 6d 65 6f 75 74";
        assert_eq!(step(&mut decoder, "40 01 61 01 62"), (Block::Uncacheable, None));
        assert_eq!(step(&mut decoder, &format!("be 40 {name} 02 31 6e")).0, Block::Cacheable(0));
        assert_eq!(list(&decoder), "a=b;grpc-timeout=1n;");
        // The timeout is encoded in different ways: twice with an indexed name and insertion, then with a Huffman-coded
        // value and no insertion, then with a Huffman-coded name.
        assert_eq!(step(&mut decoder, "bf 7e 02 32 6e"), (Block::Cached(0), Some("2n".into())));
        assert_eq!(step(&mut decoder, "c0 7e 02 33 6e"), (Block::Cached(0), Some("3n".into())));
        assert_eq!(step(&mut decoder, "c1 0f 2f 82 65 5f"), (Block::Cached(0), Some("3%".into())));
        let coded = "c1 00 89 9a ca c8 b2 4d 49 4f 6a 7f 02 34 6e";
        assert_eq!(step(&mut decoder, coded), (Block::Cached(0), Some("4n".into())));
        assert_eq!(step(&mut decoder, "c1 82"), (Block::Cacheable(1), None), "without a timeout");
        assert_eq!(step(&mut decoder, "be bf c0").0, Block::Uncacheable, "all three were inserted");
        assert_eq!(list(&decoder), "grpc-timeout=3n;grpc-timeout=2n;grpc-timeout=1n;");
    }

    /// The timeout is inserted in the middle of the block, which moves the entry at index 62 to 63.
    #[test]
    fn a_timeout_shifts_the_indices_that_follow_it_in_its_block() {
        let mut decoder = Decoder::new();
        let name = "0c 67 72 70 63 2d 74 69 6d 65 6f 75 74";
        step(&mut decoder, "40 01 61 01 62 40 01 63 01 64");
        assert_eq!(step(&mut decoder, &format!("00 {name} 02 31 6e bf")).0, Block::Cacheable(0));
        assert_eq!(list(&decoder), "grpc-timeout=1n;a=b;");
        assert_eq!(step(&mut decoder, &format!("40 {name} 02 31 6e bf")).0, Block::Cacheable(1));
        assert_eq!(list(&decoder), "grpc-timeout=1n;c=d;");
        assert_eq!(step(&mut decoder, &format!("40 {name} 02 32 6e c1")).0, Block::Cached(0));
    }

    #[test]
    fn corrupt_blocks_are_rejected() {
        for (block, why) in [
            ("80", "index 0"),
            ("be", "beyond the tables"),
            ("7f", "cut integer"),
            ("ff ff ff ff ff ff 01", "huge integer"),
            ("00 05 61", "cut string"),
            ("82 20", "size update after a field"),
            ("20 20 20", "too many size updates"),
            ("3f e2 1f", "limit above ours"),
            ("00 81 00 01 61", "bad Huffman padding"),
        ] {
            assert_eq!(Decoder::new().decode(&hex(block)), Err(Corrupt), "{why}");
        }
    }

    #[test]
    fn a_large_list_is_dropped_and_the_table_kept() {
        let mut decoder = Decoder::new();
        let mut block = hex("40 01 61 01 62");
        block.extend(std::iter::repeat_n(0xbe, LIST_BYTES_MAX / 34 + 1));
        assert_eq!(decoder.decode(&block), Ok(Block::TooLarge));
        assert_eq!(decoder.decode(&hex("be")), Ok(Block::Cacheable(0)));
        assert_eq!(list(&decoder), "a=b;");
    }
}
