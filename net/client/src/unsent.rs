//! A request message that its sender can withdraw until a connection takes it.
//!
//! Either the sender or the connection gets the message, never both. A withdrawn write was therefore not sent, and can
//! go to another member without being applied twice.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use tokio_stream::Stream;

use crate::balancer::lock;

pub(crate) struct Unsent<M>(Arc<Mutex<Option<M>>>);

impl<M> Unsent<M> {
    pub(crate) fn new(message: M) -> Unsent<M> {
        Unsent(Arc::new(Mutex::new(Some(message))))
    }

    /// Returns a second handle to the message, which the connection reads as the request's body.
    pub(crate) fn share(&self) -> Unsent<M> {
        Unsent(Arc::clone(&self.0))
    }

    /// Takes the message. Returns `None` if it has already been taken.
    pub(crate) fn withdraw(&self) -> Option<M> {
        lock(&self.0).take()
    }
}

impl<M> Stream for Unsent<M> {
    type Item = M;

    fn poll_next(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<M>> {
        Poll::Ready(self.withdraw())
    }
}
