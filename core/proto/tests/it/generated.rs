//! Checks that the generated Rust matches the `.proto` files.
//!
//! `QUORATE_REGENERATE=1 cargo test -p proto` regenerates `src/generated/`.

use super::*;
use proto::Message;
use std::fs;

#[test]
fn generated_code_is_current() {
    let temporary = tempfile::tempdir().unwrap();
    let scratch = temporary.path();
    prost_build::Config::new()
        .bytes(["."])
        .btree_map(["."])
        // Messages are moved often, and the rare snapshot would be half of their size.
        .boxed(".raftpb.Message.snapshot")
        .out_dir(scratch)
        .compile_fds(descriptors())
        .expect("generate");
    let mut set = descriptors();
    // Strip source locations and comments.
    set.file.iter_mut().for_each(|file| file.source_code_info = None);
    fs::write(scratch.join("descriptors.binpb"), set.encode_to_vec()).unwrap();
    let checked_in = root().join("src/generated");
    let mut names: Vec<_> = fs::read_dir(scratch).unwrap().map(|e| e.unwrap().file_name()).collect();
    names.sort();
    assert!(!names.is_empty());
    for name in names {
        let new = fs::read(scratch.join(&name)).unwrap();
        let path = checked_in.join(&name);
        if std::env::var_os("QUORATE_REGENERATE").is_some() {
            fs::write(&path, &new).unwrap();
        }
        let old = fs::read(&path).unwrap_or_default();
        assert!(old == new, "{path:?} is stale: run with QUORATE_REGENERATE=1");
    }
}
