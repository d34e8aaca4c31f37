//! Runs the recorded scripts against this build's `target/PROFILE/etcd`, or against `$QUORATE_ETCD`.

use recorded::{schema::Schema, script, session};
use std::{
    iter,
    path::{Path, PathBuf},
    sync::Mutex,
    thread,
};

/// The scripts that run at a time. They mostly wait for their members.
const AT_ONCE: usize = 3;

fn binary() -> PathBuf {
    if let Some(path) = std::env::var_os("QUORATE_ETCD") {
        return path.into();
    }
    let path = Path::new(env!("CARGO_BIN_EXE_recorded")).with_file_name("etcd");
    assert!(path.exists(), "{} is missing: build it first (cargo build -p etcd)", path.display());
    path
}

/// Runs one script against a new member in `directory`, and returns the differences.
fn play(path: &Path, schema: &Schema, directory: &Path) -> Vec<String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let name = path.file_stem().unwrap();
    let script = script::parse(&std::fs::read_to_string(path).unwrap());
    let setup = session::Setup {
        binary: &binary(),
        other: None,
        etcdutl: None,
        data: &directory.join(name),
        port: kit::ports::free_range(2),
        flags: &[],
    };
    let run = session::run(&script, schema, &setup);
    let responses = runtime.block_on(run).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let different = script.steps.iter().zip(responses).filter(|(step, response)| step.expected != *response);
    let describe = |(step, response): (&script::Step, _)| {
        format!(
            "{}:{}: {}\nexpected\n{}got\n{response}",
            name.display(),
            step.line,
            step.command,
            step.expected
        )
    };
    different.map(describe).collect()
}

#[test]
fn responses_match_the_recorded_ones() {
    let schema = Schema::load();
    // A failure keeps the servers' data and logs.
    let mut directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    directory.disable_cleanup(true);
    println!("data and logs are in {}", directory.path().display());
    let scripts =
        Mutex::new(std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts")).unwrap());
    let next = || scripts.lock().unwrap().next().map(|entry| entry.unwrap().path());
    let work = || Vec::from_iter(iter::from_fn(next).flat_map(|path| play(&path, &schema, directory.path())));
    let differences =
        thread::scope(|scope| [(); AT_ONCE].map(|()| scope.spawn(work)).map(|one| one.join().unwrap()))
            .concat();
    assert!(differences.is_empty(), "{} differences\n{}", differences.len(), differences.join("\n"));
    directory.close().unwrap();
}
