//! Finds the blocks of a log segment or a database file that are in use. It reads the formats by itself, so that a
//! mistake in the server's decoders cannot steer the damage away from the bytes that matter.

/// Bytes of a disk block, and of a database page.
pub const BLOCK: usize = 4096;
const FRAME_HEADER: usize = 8;
const PAGE_HEADER: usize = 16;
const ELEMENT: usize = 16;
pub const META_PAGES: [usize; 2] = [0, 1];
const BRANCH_FLAG: usize = 1;
const BUCKET_FLAG: usize = 1;

/// The blocks of a file, by number.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Blocks {
    /// In use and covered by a checksum.
    pub checked: Vec<usize>,
    /// In use, and written by Go without a checksum. Damage to these blocks leaves no evidence.
    pub unchecked: Vec<usize>,
}

/// Reads a little-endian number. Bytes beyond the end of the file count as zeroes.
fn number(file: &[u8], at: usize, size: usize) -> usize {
    file.iter().skip(at).take(size).rev().fold(0, |number, byte| number << 8 | usize::from(*byte))
}

pub fn of_segment(file: &[u8]) -> Blocks {
    let mut end = 0;
    // The top byte of a length field describes the padding.
    while let length @ 1.. = number(file, end, FRAME_HEADER - 1) {
        end += FRAME_HEADER + length.next_multiple_of(FRAME_HEADER);
    }
    Blocks { checked: (0..end.min(file.len()).div_ceil(BLOCK)).collect(), unchecked: Vec::new() }
}

pub fn of_database(file: &[u8]) -> Blocks {
    let [older, newer] = META_PAGES.map(|page| {
        let meta = page * BLOCK + PAGE_HEADER;
        let txid = number(file, meta + 48, 8);
        let root = number(file, meta + 16, 8);
        (txid, root)
    });
    let mut blocks = Blocks { checked: META_PAGES.to_vec(), unchecked: Vec::new() };
    let mut pages = vec![older.max(newer).1];
    while let Some(page) = pages.pop() {
        let start = page * BLOCK;
        let is_branch = number(file, start + 8, 2) == BRANCH_FLAG;
        let count = number(file, start + 10, 2);
        let overflow = number(file, start + 12, 4);
        let first_key = number(file, start + PAGE_HEADER + if is_branch { 0 } else { 4 }, 4);
        // A checksum lies between the elements and the first key.
        let list = if first_key > count * ELEMENT { &mut blocks.checked } else { &mut blocks.unchecked };
        list.extend(page..=page + overflow);
        for element in (0..count).map(|index| start + PAGE_HEADER + index * ELEMENT) {
            if is_branch {
                pages.push(number(file, element + 8, 8));
            } else if number(file, element, 4) == BUCKET_FLAG {
                let value = element + number(file, element + 4, 4) + number(file, element + 8, 4);
                // An inline bucket has the root 0.
                pages.extend(Some(number(file, value, 8)).filter(|root| *root != 0));
            }
        }
    }
    blocks
}

/// Whether `content` is a branch or a leaf that was written to this block of a database.
pub fn is_page_of(content: &[u8], block: usize) -> bool {
    !META_PAGES.contains(&block) && number(content, 0, 8) == block
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(file: &mut [u8], at: usize, value: u32) {
        file[at..at + 4].copy_from_slice(&value.to_le_bytes());
    }

    #[test]
    fn a_segment_is_in_use_up_to_its_last_frame() {
        let mut file = vec![0; 4 * BLOCK];
        put(&mut file, 0, 4081);
        file[7] = 0x87;
        assert_eq!(of_segment(&file).checked, [0]);
        put(&mut file, BLOCK, 8);
        assert_eq!(of_segment(&file).checked, [0, 1]);
    }

    #[test]
    fn a_database_is_walked_from_its_newest_commit() {
        let mut file = vec![0; 6 * BLOCK];
        let one_leaf_element = 2 | 1 << 16;
        // Commit 7 has the root 2, and commit 8 the root 3.
        for (at, value) in [(32, 2), (64, 7), (BLOCK + 32, 3), (BLOCK + 64, 8)] {
            put(&mut file, at, value);
        }
        // Page 3 has a checksum, and a bucket with the root 4.
        for (at, value) in [(8, one_leaf_element), (16, 1), (20, 28), (24, 3), (16 + 28 + 3, 4)] {
            put(&mut file, 3 * BLOCK + at, value);
        }
        // Page 4 has no checksum, and overflows into the next block.
        for (at, value) in [(8, one_leaf_element), (12, 1), (20, 16)] {
            put(&mut file, 4 * BLOCK + at, value);
        }
        assert_eq!(of_database(&file), Blocks { checked: vec![0, 1, 3], unchecked: vec![4, 5] });
    }
}
