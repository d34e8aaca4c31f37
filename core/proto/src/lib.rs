//! The messages of every etcd wire and disk format, generated from this crate's `.proto` files. [`method`] has the
//! table of RPCs.
//!
//! Field numbers and types are those of `contract/api-messages.tsv` (a test compares them). All `bytes` fields are
//! [`bytes::Bytes`], so decoding from a `Bytes` copies nothing.
//!
//! In the proto2 packages (`raftpb`, `walpb`, `snappb`), scalar fields are `Option`s. etcd writes these fields even
//! when they are zero. Constructors such as [`raftpb::Entry::new`] therefore set them all.
//!
//! The generated code is checked in, so that a build needs no installed `protoc`; the `raft` crate runs its own copy. A
//! test compares the code with the `.proto` files.

#![allow(clippy::doc_markdown, clippy::large_enum_variant, clippy::enum_variant_names)]

pub mod authpb {
    include!("generated/authpb.rs");
}
pub mod etcdserverpb {
    include!("generated/etcdserverpb.rs");
}
pub mod health {
    include!("generated/grpc.health.v1.rs");
}
pub mod leasepb {
    include!("generated/leasepb.rs");
}
pub mod membershippb {
    include!("generated/membershippb.rs");
}
pub mod mvccpb {
    include!("generated/mvccpb.rs");
}
pub mod raftpb {
    include!("generated/raftpb.rs");
}
pub mod snappb {
    include!("generated/snappb.rs");
}
pub mod v3electionpb {
    include!("generated/v3electionpb.rs");
}
pub mod v3lockpb {
    include!("generated/v3lockpb.rs");
}
pub mod walpb {
    include!("generated/walpb.rs");
}

pub mod fields;
pub mod keys;
pub mod method;
pub mod queue;
mod raft_types;
pub mod txn;
mod varint;
mod writer;

pub use prost::Message;
pub use varint::{put_varint, varint};
pub use writer::SharedWriter;

/// All `.proto` files as one encoded `FileDescriptorSet`, for code that uses reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.binpb");
