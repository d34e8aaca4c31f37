//! Files after `bbolt surgery clear-page` and `clear-page-elements`, which lower the count of a page and leave the rest.
use crate::{
    checksums::{image, scrub},
    golden::{disk_with, load, open},
    history::{assert_consistent, content},
};
use bolt::{Store, loose::Pages};
use std::path::Path;

const PAGE_SIZE: usize = 4096;
const COUNT_OFFSET: usize = 10;

/// Keeps `count` rows of the last leaf of the bucket `key`. Returns the file, and the number of rows that it has lost.
fn operate(store: &Store, count: u8, is_damaged: bool) -> (Vec<u8>, usize) {
    let (last, _) = content(&store.reader()).remove(&b"key"[..]).unwrap().pop_last().unwrap();
    let mut bytes = image(&store.reader()).unwrap();
    let pages = Pages::open(&disk_with(&bytes), Path::new("db")).unwrap();
    let mut lost = 0;
    for id in pages.ids() {
        if let Some(leaf) = pages.get(id).unwrap().filter(|page| page.is_leaf() && page.lower_bound(&last).1)
        {
            let page = &mut bytes[id as usize * PAGE_SIZE..];
            page[leaf.element(leaf.count() - 1).value().start] ^= u8::from(is_damaged);
            page[COUNT_OFFSET] = count;
            lost = leaf.count() - usize::from(count);
        }
    }
    (bytes, lost)
}

#[test]
fn a_mended_file_opens_without_the_cleared_rows() {
    for (has_checksums, count) in [(false, 0), (false, 1), (false, 2), (true, 0), (true, 1), (true, 2)] {
        let mut store = open(&disk_with(&load("etcd371"))).unwrap();
        if has_checksums {
            store.defragment().unwrap();
            assert!(open(&disk_with(&operate(&store, count, false).0)).is_err(), "only the count is damaged");
        }
        let (bytes, lost) = operate(&store, count, true);
        let mut expected = content(&store.reader());
        let rows = expected.get_mut(&b"key"[..]).unwrap();
        (0..lost).for_each(|_| drop(rows.pop_last()));

        let mut mended = open(&disk_with(&bytes)).unwrap();
        let mut cursor = mended.reader().cursor(b"key").unwrap();
        cursor.seek_last().unwrap();
        assert_eq!(cursor.next().unwrap().map(|(key, _)| key.to_vec()).as_ref(), rows.keys().last());
        scrub(&mended, u64::MAX).unwrap();
        mended.defragment().unwrap();
        assert_consistent(&mended.reader());
        assert!(lost > 0);
        assert_eq!(content(&mended.reader()), expected);
        assert_eq!(mended.reader().unchecked_pages(), 0);
    }
}
