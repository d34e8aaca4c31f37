//! A multi-call binary that runs `etcd`, `etcdctl` or `etcdutl`, depending on the name it is invoked by. Packages ship
//! it so that the code shared by the three programs is stored once.

use std::{ffi::OsString, path::Path, process::ExitCode};

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() -> ExitCode {
    let called: OsString = std::env::args_os().next().unwrap_or_default();
    match Path::new(&called).file_name().and_then(|name| name.to_str()) {
        Some("etcdctl") => ctl::main(),
        Some("etcdutl") => utl::main(),
        _ => return daemon::main(),
    }
    ExitCode::SUCCESS
}
