//! The `etcdutl` program; `cli/utl` has its code.

fn main() {
    utl::main();
}
