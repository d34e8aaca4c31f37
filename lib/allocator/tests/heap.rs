//! Tests heap sampling in a process of its own, because the allocations of other tests would be counted too.

use allocator::{Allocator, live_samples, start_sampling};
use std::{hint::black_box, thread};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn live_mib() -> usize {
    live_samples().iter().map(|sample| sample.bytes).sum::<usize>() >> 20
}

#[test]
fn samples_estimate_the_memory_in_use() {
    start_sampling();
    let mut large = black_box(vec![0_u8; 50 << 20]);
    assert_eq!(live_mib(), 50);
    large.reserve_exact(50 << 20);
    assert_eq!(live_mib(), 100);
    drop(black_box(large));

    let small: Vec<Vec<u8>> = black_box((0..100 << 10).map(|_| Vec::with_capacity(1 << 10)).collect());
    assert!((70..135).contains(&live_mib()), "{} MiB", live_mib());
    assert!(live_samples().iter().all(|sample| sample.stack.len() > 3));
    thread::spawn(|| drop(small)).join().unwrap();
    assert!(live_mib() < 2, "another thread has freed the blocks");
}
