//! The `etcdctl` program; `cli/ctl` has its code.

fn main() {
    platform::prepare();
    ctl::main();
}
