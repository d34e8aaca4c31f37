//! The Go text formats that etcd's users see in flags, logs, metrics and errors: durations, numbers, sizes, quoted
//! strings, lists, IDs, URLs, paths, JSON strings, and gRPC's timeouts and messages. [`text`] decodes the files that
//! people write.
//!
//! All functions are pure. Invalid input yields Go's error message, because etcd shows those messages to its users.

mod csv;
mod duration;
mod grpc_message;
mod grpc_timeout;
mod id;
pub mod json;
mod number;
mod os_error;
pub mod path;
mod quote;
mod size;
pub mod text;
mod url;

pub use csv::{ListError, items, parse_list};
pub use duration::{DurationError, GoDuration, parse_duration, parse_duration_with_days};
pub use grpc_message::grpc_message;
pub use grpc_timeout::split_grpc_timeout;
pub use id::hex;
pub use number::{NumberError, float_text, parse_bool, parse_int, parse_uint};
pub use os_error::{os_context, os_error};
pub use quote::{hex_escape, is_print, quote, quote_list, unquote};
pub use size::si_size;
pub use url::{
    Scheme, Url, UrlError, UrlParts, UrlSyntax, has_url_password, is_loopback, parse_urls, split_host_port,
};
