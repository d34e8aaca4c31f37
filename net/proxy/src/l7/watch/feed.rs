//! Reads an upstream watch, and joins its waiting events for clients that have fallen behind.
//!
//! A member batches the events of a slow stream. But the proxy's receive windows hide a slow client from the member, and a
//! response for each event would cost both the proxy and that client several times the work.

use crate::serve::grpc::SEND_WAIT;
use client::watch::{Notification, Watcher};
use prost::Message;
use std::{
    pin::pin,
    task::{Context, Poll, Waker},
};

/// Limit on the bytes of joined events, one DATA frame. Larger responses would save little more.
const JOINED_BYTES_MAX: usize = 16 << 10;

pub struct Feed {
    watch: Watcher,
    /// A notification that was read, and could not be joined.
    held: Option<Notification>,
}

impl Feed {
    pub fn new(watch: Watcher) -> Feed {
        Feed { watch, held: None }
    }

    pub async fn next(&mut self) -> Option<Notification> {
        match self.held.take() {
            None => self.watch.next().await.map(|(_, notification)| notification),
            held => held,
        }
    }

    /// Appends further events to `first`, the last result of [`Feed::next`]. If few have arrived, it waits a moment for more.
    pub async fn gather(&mut self, first: &mut Notification) {
        self.join_waiting(first);
        if self.held.is_none() {
            tokio::time::sleep(SEND_WAIT).await;
            self.join_waiting(first);
        }
    }

    fn join_waiting(&mut self, first: &mut Notification) {
        let waiting =
            std::iter::from_fn(|| match pin!(self.next()).poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(next) => next,
                Poll::Pending => None,
            });
        self.held = join(first, waiting);
    }
}

/// Returns the notification that was taken from `waiting` and not joined, if there is one.
fn join(first: &mut Notification, waiting: impl Iterator<Item = Notification>) -> Option<Notification> {
    let mut bytes = event_bytes(first)?;
    for mut next in waiting {
        match event_bytes(&next) {
            Some(more) if bytes + more <= JOINED_BYTES_MAX => bytes += more,
            _ => return Some(next),
        }
        first.header = next.header;
        first.events.append(&mut next.events);
    }
    None
}

/// Returns `None` for a notification that reports anything but events.
fn event_bytes(notification: &Notification) -> Option<usize> {
    let has_only_events = !notification.events.is_empty() && !notification.canceled;
    has_only_events.then(|| notification.events.iter().map(Message::encoded_len).sum())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::mvccpb::{Event, KeyValue};

    fn puts(sizes: &[usize]) -> Notification {
        let kv = |bytes| KeyValue { value: vec![0; bytes].into(), ..KeyValue::default() };
        let events = sizes.iter().map(|bytes| Event { kv: Some(kv(*bytes)), ..Event::default() }).collect();
        Notification { events, ..Notification::default() }
    }

    #[test]
    fn only_small_events_are_joined_and_none_is_lost() {
        for other in [puts(&[]), puts(&[JOINED_BYTES_MAX]), Notification { canceled: true, ..puts(&[1]) }] {
            let mut first = puts(&[1]);
            let mut waiting = [puts(&[2, 3]), other.clone(), puts(&[4])].into_iter();
            let mut held = join(&mut first, &mut waiting).unwrap();
            assert_eq!(first, puts(&[1, 2, 3]));

            let last = join(&mut held, &mut waiting).or_else(|| waiting.next());
            assert_eq!((held, last), (other, Some(puts(&[4]))));
        }
    }
}
