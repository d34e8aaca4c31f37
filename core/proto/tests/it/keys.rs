//! Key ranges as requests name them.

use proto::keys::{KeyRange, prefix_range_end};

#[test]
fn request_fields_name_intervals() {
    let range = |key: &'static str, end: &'static str| KeyRange::new(key.into(), end.into());
    let keys = ["", "a", "b", "b\0", "c", "d"];
    let inside = |r: KeyRange| keys.into_iter().filter(|k| r.contains(k.as_bytes())).collect::<Vec<_>>();
    assert_eq!(inside(range("b", "")), ["b"]);
    assert_eq!(inside(range("b", "d")), ["b", "b\0", "c"]);
    assert_eq!(inside(range("b", "\0")), ["b", "b\0", "c", "d"]);
    assert_eq!(inside(range("c", "b")), [""; 0]);
    assert_eq!(inside(range("", "b")), ["", "a"]);
}

#[test]
fn ranges_overlap() {
    for (a, b, overlap) in [
        (("a", ""), ("a", ""), true),
        (("a", ""), ("b", ""), false),
        (("a", "c"), ("b", ""), true),
        (("a", "c"), ("c", ""), false),
        (("a", "c"), ("b", "d"), true),
        (("b", "\0"), ("a", ""), false),
        (("b", "\0"), ("a", "c"), true),
        (("b", "\0"), ("x", ""), true),
    ] {
        let a = KeyRange::new(a.0.into(), a.1.into());
        let b = KeyRange::new(b.0.into(), b.1.into());
        assert_eq!((a.overlaps(&b), b.overlaps(&a)), (overlap, overlap), "{a:?} {b:?}");
    }
}

#[test]
fn prefix_ends_where_the_next_prefix_begins() {
    assert_eq!(prefix_range_end(b"foo"), b"fop");
    assert_eq!(prefix_range_end(b"a\xff\xff"), b"b");
    assert_eq!(prefix_range_end(b"\xff"), b"\0");
    assert_eq!(prefix_range_end(b""), b"\0");
}
