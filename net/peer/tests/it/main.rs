//! Tests transports against each other, and against scripted peers that send valid or invalid bytes.

mod party;
mod raw;
mod requests;
mod snapshots;
mod strangers;
mod streams;
mod unix;
