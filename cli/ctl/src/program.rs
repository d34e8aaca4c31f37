//! The name of the running program, for printed commands that both `etcdctl` and `quorate` offer. A printed command
//! that only `etcdctl` offers names that program.

use std::sync::OnceLock;

static NAME: OnceLock<&str> = OnceLock::new();

pub fn remember(name: &'static str) {
    NAME.get_or_init(|| name);
}

pub fn name() -> &'static str {
    NAME.get().copied().unwrap_or("etcdctl")
}

pub fn is_etcdctl() -> bool {
    NAME.get() == Some(&"etcdctl")
}
