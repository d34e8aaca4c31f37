//! Tests transports against each other, and against scripted peers that send valid or invalid bytes.

mod member;
mod non_members;
mod raw;
mod requests;
mod snapshots;
mod streams;
mod successors;
mod term_tags;
mod unix;
