//! `quorate ls`, `show`, `history` and `undo` on a real member. `tests/system/tools` runs them on Kubernetes and on Go etcd.

mod fixture;
mod harm;
mod reading;
mod safety;
mod undo;
