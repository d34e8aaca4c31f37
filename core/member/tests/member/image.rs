//! The format of a backup stream.

use super::{SimDisk, World, image};
use backend::ReadTx;
use member::{
    Outputs,
    reader::{self, Chunk, IMAGE_CHUNK_BYTES, ImageReader, ReadDone, ReadJob},
};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use units::Time;

fn chunks(read_tx: &ReadTx) -> Vec<Chunk> {
    let mut image = Box::new(ImageReader::new(read_tx));
    let mut all = Vec::new();
    while !image.is_finished() {
        let ReadDone::Image { tag, image: read, chunks } =
            reader::run(ReadJob::Image { tag: 3, connection: 1, image }).unwrap()
        else {
            panic!("an image was asked for");
        };
        assert_eq!(tag, 3);
        assert!(!chunks.is_empty());
        all.extend(chunks);
        image = read;
    }
    all
}

#[test]
fn an_image_is_the_file_and_its_hash_in_full_chunks() {
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    (0..100).for_each(|n| world.put(&"k".repeat(n + 1), 0));
    let mut out = Outputs::default();
    world.member.force_commit(&mut out);
    for batch in &out.commit {
        world.committer.commit(batch).unwrap();
    }
    let file = image(&world);
    let chunks = chunks(&world.committer.reader());
    let (hash, content) = chunks.split_last().unwrap();
    assert_eq!((&hash.bytes[..], hash.remaining), (&Sha256::digest(&file)[..], 0));
    let mut at = 0;
    for chunk in content {
        assert_eq!(chunk.bytes, file[at..at + chunk.bytes.len()]);
        at += chunk.bytes.len();
        assert_eq!(chunk.remaining, (file.len() - at) as u64);
        assert!(chunk.bytes.len() == IMAGE_CHUNK_BYTES || chunk.remaining == 0);
    }
    assert_eq!(at, file.len());
}
