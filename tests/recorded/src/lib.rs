//! Runs scripts of gRPC requests against a server binary, and compares the responses with those of Go etcd 3.7.5.
//!
//! A script (`scripts/*.txt`) is a list of steps: a request, a line of dashes, and the response in protobuf text
//! format. Values that vary between servers (IDs, terms, sizes) are masked. `cargo run -p recorded -- --server ETCD`
//! compares a server with the recorded responses; `--rewrite` records them again and must be used with Go etcd.
//! Messages are handled by reflection from the `.proto` files, independently of the server's code.
//!
//! [`script`] describes the language, and [`session::run`] executes it.

pub mod allowance;
pub mod mask;
pub mod schema;
pub mod script;
pub mod session;
pub mod transport;
