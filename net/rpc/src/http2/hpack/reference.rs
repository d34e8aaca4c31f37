//! Compares the caching decoder with a simple reference decoder, for tests and fuzzers.

use super::{
    cache::{CACHED_BLOCKS, VOLATILE},
    decoder::{Block, Decoder, Fields, LIST_BYTES_MAX, SIZE_UPDATES_MAX},
    literal::{Corrupt, Literal, integer},
    tables::Tables,
};

type List = Vec<(Vec<u8>, Vec<u8>)>;

/// Decodes field by field as RFC 7541 describes, with the real decoder's limit on size updates.
fn reference(tables: &mut Tables, block: &[u8]) -> Result<List, Corrupt> {
    let mut list = List::new();
    let mut size_updates = 0;
    let mut rest = block;

    while let Some(&first) = rest.first() {
        if first & 0x80 != 0 {
            let (name, value) = tables.get(integer(&mut rest, 7)?).ok_or(Corrupt)?;
            list.push((name.to_vec(), value.to_vec()));
        } else if first & 0xe0 == 0x20 {
            size_updates += 1;
            if !list.is_empty() || size_updates > SIZE_UPDATES_MAX || !tables.resize(integer(&mut rest, 5)?) {
                return Err(Corrupt);
            }
        } else {
            let literal = Literal::parse(&mut rest)?;
            let mut name = Vec::new();
            let mut value = Vec::new();
            match literal.name_index {
                0 => literal.name.decode(&mut name)?,
                index => name.extend_from_slice(tables.get(index).ok_or(Corrupt)?.0),
            }
            literal.value.decode(&mut value)?;

            if literal.insert {
                tables.insert(&name, &value);
            }
            list.push((name, value));
        }
    }
    Ok(list)
}

/// Models the decoder's caller, which caches header lists by slot.
#[derive(Default)]
struct CachedLists([List; CACHED_BLOCKS]);

impl CachedLists {
    fn decode(&mut self, decoder: &mut Decoder, block: &[u8]) -> Result<List, Corrupt> {
        let copy = |fields: &Fields| -> List {
            fields.iter().map(|(name, value)| (name.to_vec(), value.to_vec())).collect()
        };

        match decoder.decode(block)? {
            Block::Cached(slot) => {
                let mut list = self.0[slot].clone();
                if let Some(value) = decoder.volatile() {
                    for (name, cached) in &mut list {
                        if name == VOLATILE {
                            *cached = value.to_vec();
                        }
                    }
                }
                Ok(list)
            }
            Block::Cacheable(slot) => {
                decoder.remember();
                self.0[slot] = copy(decoder.fields());
                Ok(self.0[slot].clone())
            }
            Block::Uncacheable => Ok(copy(decoder.fields())),
            Block::TooLarge => Ok(List::new()),
        }
    }
}

/// Decodes the header blocks of one connection, up to the first corrupt one.
///
/// # Panics
/// If the caching decoder and the reference decoder disagree.
pub(crate) fn check<'a>(blocks: impl IntoIterator<Item = &'a [u8]>) {
    let mut tables = Tables::new();
    let mut decoder = Decoder::new();
    let mut lists = CachedLists::default();

    for block in blocks {
        let expected = reference(&mut tables, block);
        let decoded = lists.decode(&mut decoder, block);
        if expected.as_ref().is_ok_and(|list| size(list) > LIST_BYTES_MAX) {
            assert_eq!(decoded, Ok(List::new()), "{block:02x?}");
        } else {
            assert_eq!(decoded, expected, "{block:02x?}");
        }
        if expected.is_err() {
            break;
        }
    }
}

/// The list's size as SETTINGS_MAX_HEADER_LIST_SIZE counts it.
fn size(list: &List) -> usize {
    list.iter().map(|(name, value)| name.len() + value.len() + 32).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A field in any representation. There are few names and values, so that blocks are often nearly equal.
    fn field() -> impl Strategy<Value = Vec<u8>> {
        let text = |text: &[u8]| [&[text.len() as u8][..], text].concat();
        let names = prop_oneof![
            3 => Just(text(VOLATILE)),
            // `grpc-timeout` and `grpc-status`, Huffman coded.
            1 => Just(vec![0x89, 0x9a, 0xca, 0xc8, 0xb2, 0x4d, 0x49, 0x4f, 0x6a, 0x7f]),
            1 => Just(vec![0x88, 0x9a, 0xca, 0xc8, 0xb2, 0x12, 0x34, 0xda, 0x8f]),
            1 => Just(text(b"token")),
            1 => Just(text(b"x")),
        ];
        let value = (0u8..3, prop_oneof![30 => Just(1usize), 1 => Just(100)])
            .prop_map(move |(value, length)| text(&vec![b'a' + value; length]));
        let form = prop_oneof![3 => Just(0x40u8), 2 => Just(0), 1 => Just(0x10)];
        let indexed_name =
            (form.clone(), prop_oneof![1 => 1u8..15, 4 => 62u8..70]).prop_map(|(form, index)| {
                let most = if form == 0x40 { 0x3f } else { 0x0f };
                if index < most { vec![form | index] } else { vec![form | most, index - most] }
            });
        prop_oneof![
            6 => (62u8..70).prop_map(|index| vec![0x80 | index]),
            2 => (2u8..5).prop_map(|index| vec![0x80 | index]),
            3 => (form, names, value.clone()).prop_map(|(form, name, value)| [vec![form], name, value].concat()),
            2 => (indexed_name, value).prop_map(|(name, value)| [name, value].concat()),
        ]
    }

    /// Generates a sequence of header blocks. It picks from only a few distinct blocks, so that most of them repeat.
    fn blocks() -> impl Strategy<Value = Vec<Vec<u8>>> {
        let resize =
            prop_oneof![30 => Just(vec![]), 1 => Just(vec![0x3f, 0x45]), 1 => Just(vec![0x3f, 0xe1, 0x1f])];
        let block = (resize, prop::collection::vec(field(), 0..5))
            .prop_map(|(resize, fields)| [resize, fields.concat()].concat());
        let choices = prop::collection::vec(any::<prop::sample::Index>(), 1..60);
        (prop::collection::vec(block, 1..8), choices)
            .prop_map(|(blocks, choices)| choices.iter().map(|at| at.get(&blocks).clone()).collect())
    }

    proptest! {
        #![proptest_config(sample::cases(256, 4000))]

        #[test]
        fn the_cache_agrees_with_the_reference_decoder(blocks in blocks()) {
            // Prefill the dynamic table, so that its first indices are valid.
            let first = b"\x40\x01a\x01b\x40\x01c\x01d\x40\x05token\x01e";
            check(std::iter::once(&first[..]).chain(blocks.iter().map(Vec::as_slice)));
        }
    }
}
