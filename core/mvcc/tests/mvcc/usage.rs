//! The sums of a prefix, from the rows that the index lists.

use crate::world::World;
use messages::usage::Sums;
use mvcc::{Tally, UsageWalk};

/// Returns the total and the bytes that were read.
fn sum(world: &mut World, prefix: &str) -> (Sums, u64) {
    let mut walk = UsageWalk::new(world.mvcc.revision(), Tally::new(prefix.as_bytes(), 1, 1 << 20), 10);
    loop {
        walk.judge(&world.mvcc);
        walk.read(&world.buffer.view()).unwrap();
        if let Some(largest) = walk.take_result() {
            return (largest.total, walk.read_bytes());
        }
    }
}

#[test]
fn a_small_prefix_reads_only_its_own_rows() {
    let mut world = World::new();
    (0..200).for_each(|n| _ = world.put(&format!("/many/{n}"), &"v".repeat(10_000)));
    (0..1500).for_each(|n| _ = world.put(&format!("/few/{}", n % 3), "12345"));
    world.commit_all();
    world.delete("/few/0", "");

    let (few, read_bytes) = sum(&mut world, "/few/");
    let history_bytes = 1498 * 11 + 6;
    assert_eq!(few, Sums { keys: 2, live_bytes: 22, history_versions: 1499, history_bytes });
    assert!(read_bytes < 100_000, "{read_bytes}");

    let mut both = sum(&mut world, "/many/").0;
    both += few;
    assert_eq!(sum(&mut world, "").0, both);
}
