//! gRPC on top of the HTTP/2 engine, matching a grpc-go server on the wire, and plain HTTP on the same connection.
//!
//! Messages are opaque bytes here. Start at [`Session`].

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod greedy;
mod gzip;
mod head;
mod message;
mod metadata;
mod methods;
mod session;
mod status;
mod timeout;
mod web;

pub(crate) use methods::Methods;
pub(crate) use session::{Context, Session, too_many_partial};
pub use web::PlainHttp;
