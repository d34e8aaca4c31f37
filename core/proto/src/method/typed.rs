//! Methods with their message types, as a client calls them.
//!
//! The constructors accept any message types, so that a proxy can forward a call without decoding it.

use super::Rpc;
use std::marker::PhantomData;

/// A method with one request and one response.
#[derive(Debug)]
pub struct Unary<Req, Resp> {
    pub path: &'static str,
    pub retryable: bool,
    types: PhantomData<fn(Req) -> Resp>,
}

/// A method with one request and a stream of responses.
#[derive(Debug)]
pub struct ServerStreaming<Req, Resp> {
    pub path: &'static str,
    /// True if a client may retry the call after a failure, provided that it has received no response on the stream yet.
    pub retryable: bool,
    types: PhantomData<fn(Req) -> Resp>,
}

/// A method with a stream in each direction.
#[derive(Debug)]
pub struct Bidirectional<Req, Resp> {
    pub path: &'static str,
    types: PhantomData<fn(Req) -> Resp>,
}

impl<Req, Resp> Unary<Req, Resp> {
    pub const fn of(rpc: Rpc) -> Self {
        Unary { path: rpc.path(), retryable: rpc.is_retryable(), types: PhantomData }
    }
}

impl<Req, Resp> ServerStreaming<Req, Resp> {
    pub const fn of(rpc: Rpc) -> Self {
        ServerStreaming { path: rpc.path(), retryable: rpc.is_retryable(), types: PhantomData }
    }
}

// `Copy` and `Clone` are implemented by hand, because deriving them would require the message types to be `Copy`.
impl<Req, Resp> Copy for ServerStreaming<Req, Resp> {}

impl<Req, Resp> Clone for ServerStreaming<Req, Resp> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Req, Resp> Bidirectional<Req, Resp> {
    pub const fn of(rpc: Rpc) -> Self {
        Bidirectional { path: rpc.path(), types: PhantomData }
    }
}
