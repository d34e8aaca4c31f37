//! `etcd`, `etcdctl` and `etcdutl` in one program, which is the one it is called by the name of. Packages hold this one, so that
//! what the three have in common is there once.

use std::{ffi::OsString, path::Path, process::ExitCode};

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() -> ExitCode {
    let called: OsString = std::env::args_os().next().unwrap_or_default();
    match Path::new(&called).file_name().and_then(|name| name.to_str()) {
        Some("etcdctl") => etcdctl::main(),
        Some("etcdutl") => etcdutl::main(),
        _ => return etcd::main(),
    }
    ExitCode::SUCCESS
}
