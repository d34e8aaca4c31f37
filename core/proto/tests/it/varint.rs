use proto::put_varint;

#[test]
fn numbers_are_what_prost_writes() {
    let edges = (0..64).flat_map(|bits| [(1_u64 << bits) - 1, 1 << bits]).chain([
        300,
        0x1234_5678_9abc_def0,
        u64::MAX,
    ]);
    for number in edges {
        let mut ours = Vec::new();
        let mut theirs = Vec::new();
        put_varint(number, &mut ours);
        prost::encoding::encode_varint(number, &mut theirs);
        assert_eq!(ours, theirs, "{number}");
    }
}
