//! Runs the multi-call binary under each of its names.

use std::{fs, os::unix::fs::symlink, path::Path, process::Command};

#[test]
fn the_invocation_name_selects_the_program() {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("names");
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir(&dir).expect("a directory");
    for (name, argument, first) in [
        ("etcd", "--version", "etcd Version: "),
        ("etcdctl", "version", "etcdctl version: "),
        ("etcdutl", "version", "etcdutl version: "),
        ("renamed", "--version", "etcd Version: "),
    ] {
        let program = dir.join(name);
        symlink(env!("CARGO_BIN_EXE_quorate"), &program).expect("a link");
        let output = Command::new(program).arg(argument).output().expect("it runs");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.starts_with(first), "{name}: {text}");
    }
}
