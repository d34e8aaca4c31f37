//! The client API as a deterministic state machine: it takes gRPC calls and queues their responses in an `Outbox`.
//!
//! The API uses no socket, thread or clock, and changes the replicated state only by proposals. It also serves other
//! members' non-raft HTTP requests, such as forwarded lease renewals.
//!
//! [`Api`] is the entry point, and `dispatch` routes each input to a service. A service owns its state and gets
//! everything shared as an `Env`. A call that cannot be answered at once enters the table in `waits` with a
//! `Continuation`, which names the service and the step that resume it.

mod activity;
mod api;
mod config;
mod dispatch;

// Services.
pub mod auth;
mod cluster;
mod concurrency;
mod health;
mod kv;
mod lease;
mod maintenance;
mod range;
pub mod usage;
mod watch;

// Shared by the services.
mod backlog;
mod call_map;
mod call_queue;
mod clients;
pub mod connected;
mod continuation;
mod env;
mod forward;
mod headers;
mod holders;
mod long_txns;
mod memory_waits;
mod metadata;
mod methods;
mod outage;
mod peer;
mod request;
mod room;
pub mod slow;
mod status;
mod stream_deadlines;
mod timeouts;
mod waits;

pub use api::Api;
pub use auth::credentials::Identity;
pub use clients::ClientCalls;
pub use cluster::Promotions;
pub use config::Config;
pub use env::Context;
pub use health::Probe;
pub use holders::Refusals;
pub use memory_waits::MemoryWaits;
pub use methods::table;
pub use waits::ProposalCounts;
