//! The `etcdctl` program; `cli/ctl` has its code.

fn main() {
    ctl::main();
}
