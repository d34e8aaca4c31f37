//! The `etcd` program; `shell/daemon` has its code.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() -> ExitCode {
    platform::prepare();
    daemon::set_commit(env!("QUORATE_COMMIT"));
    daemon::main()
}
