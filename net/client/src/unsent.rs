//! A request message that its sender can withdraw until a connection takes it.
//!
//! Only one of the two ever gets the message, so a withdrawn write can be sent elsewhere without happening twice.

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

    /// The connection's handle, to be used as the request's body.
    pub(crate) fn share(&self) -> Unsent<M> {
        Unsent(Arc::clone(&self.0))
    }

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
