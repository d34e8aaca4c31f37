//! The JSON gateway: translates HTTP requests under `/v3/` into API calls, and their responses back into JSON.
//!
//! To the API, the gateway is one more worker: it produces the same events as a connection worker and receives the same
//! responses, one batch per turn. It does no I/O. `bin/etcd` runs it on the thread `gateway`. The main loop relays
//! requests and responses between that thread and the worker that owns the client's connection.
//!
//! Long responses are translated chunk by chunk, and buffers are charged to the memory budget. The gateway forwards
//! [`call::Event::Sent`], so its slow clients wait as those of gRPC do.
//! Bidirectional streams work over HTTP/2, WebSocket, and HTTP/1.1 with a chunked body or `Connection: close`.
//!
//! Paths, error messages, statuses and lenient parsing match the gateway of etcd 3.7. Start at [`Gateway`].

mod calls;
mod charge;
mod headers;
mod input;
mod json;
mod lines;
mod response;
mod routes;
mod schema;
mod socket;

pub use calls::{Gateway, Limits, Turn};
pub use routes::streaming_paths;
