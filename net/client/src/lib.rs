//! A client for etcd's v3 gRPC API with the endpoint forms, failover, retries and error messages of Go's clientv3.
//!
//! [`method`] lists each RPC with its path, its request and response types, and whether it is retryable. If a
//! connection breaks during a call, a retryable call is sent to the next endpoint; any other call fails, because it may
//! have been applied. Calls wait for a connection until their deadline (gRPC's wait-for-ready), so an unreachable
//! cluster results in `context deadline exceeded`.
//!
//! Diagnostics go to the [`log`] facade under the target set in [`Config`]. A unary call makes at most [`MAX_ATTEMPTS`]
//! attempts.
//!
//! Start at [`Client::connect`]. Streams are in [`watch`] and [`lease`], locks and elections in [`queue`]. A member's
//! plain pages are in [`http`], and its metrics in [`metrics`].

mod balancer;
mod call;
mod channel;
mod client;
mod config;
mod connect;
pub mod dial;
pub mod endpoint;
mod error;
pub mod http;
mod http1;
mod http_proxy;
pub mod lease;
pub mod metrics;
pub mod probe;
pub mod queue;
mod raw;
mod retry;
mod server_stream;
mod stream;
mod token;
mod transport;
mod trust;
mod unsent;
pub mod watch;

pub use call::{Boxed, CallOptions};
pub use client::{Client, MAX_ATTEMPTS};
pub use config::{Config, DEFAULT_LOGGER, Login, Tls};
pub use dns::{host::LookupError, srv};
pub use error::{Error, EtcdError, code_name};
pub use proto::keys::prefix_range_end;
pub use proto::method;
pub use raw::Raw;
pub use server_stream::ServerStream;
pub use stream::{Receiver, Sender};
pub use tonic::Code;

/// The API version this client announces in the `client-api-version` metadata of every call.
pub const API_VERSION: &str = "3.7";
