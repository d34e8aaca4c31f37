//! Runs the recorded scripts against this build's `target/PROFILE/etcd`, or against `$QUORATE_ETCD`.

use recorded::{schema::Schema, script, session};
use std::path::{Path, PathBuf};

fn binary() -> PathBuf {
    if let Some(path) = std::env::var_os("QUORATE_ETCD") {
        return path.into();
    }
    // This test runs as target/PROFILE/deps/recorded-HASH.
    let test = std::env::current_exe().expect("a path");
    let path = test.parent().and_then(Path::parent).expect("two directories up").join("etcd");
    assert!(path.exists(), "{} is missing: build it first (cargo build -p etcd)", path.display());
    path
}

#[test]
fn responses_match_the_recorded_ones() {
    let schema = Schema::load();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let binary = binary();
    // A failure keeps the servers' data and logs.
    let mut directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    directory.disable_cleanup(true);
    println!("data and logs are in {}", directory.path().display());
    let port = kit::ports::free_range(2);
    let mut differences = Vec::new();
    for entry in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts")).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap();
        let script = script::parse(&std::fs::read_to_string(&path).unwrap());
        let data = directory.path().join(name);
        let setup =
            session::Setup { binary: &binary, other: None, etcdutl: None, data: &data, port, flags: &[] };
        let run = session::run(&script, &schema, &setup);
        let responses = runtime.block_on(run).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        for (step, response) in script.steps.iter().zip(responses) {
            if step.expected != response {
                let (at, command) = (format!("{}:{}", name.display(), step.line), &step.command);
                differences.push(format!("{at}: {command}\nexpected\n{}got\n{response}", step.expected));
            }
        }
    }
    assert!(differences.is_empty(), "{} differences\n{}", differences.len(), differences.join("\n"));
    directory.close().unwrap();
}
