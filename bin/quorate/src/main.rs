//! The `quorate` program; `tools/toolbox` has its code. Under the name `etcd`, `etcdctl` or `etcdutl` it is that
//! program, so that packages store the shared code once.

use std::{ffi::OsString, path::Path, process::ExitCode};

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() -> ExitCode {
    platform::prepare();
    if allocator::has_turned_huge_pages_off() {
        platform::caller::had_huge_pages();
    }
    daemon::set_commit(env!("QUORATE_COMMIT"));

    let called: OsString = std::env::args_os().next().unwrap_or_default();
    match Path::new(&called).file_name().and_then(|name| name.to_str()) {
        Some("etcdctl") => {
            // `make-mirror` runs for months. Without the thread, it only keeps more memory.
            let _ = allocator::release_in_background();
            ctl::main();
        }
        Some("etcdutl") => utl::main(),
        // A name such as `etcd-3.7` is etcd too.
        Some(name) if name.starts_with("etcd") => return daemon::main(),
        _ => return toolbox::main(),
    }
    ExitCode::SUCCESS
}
