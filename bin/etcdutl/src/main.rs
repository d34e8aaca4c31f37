//! The `etcdutl` program; `cli/utl` has its code.

fn main() {
    platform::prepare();
    utl::main();
}
