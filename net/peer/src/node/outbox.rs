//! Collects the events of one iteration for the main loop, and updates the metrics that mirror them.

use crate::{Event, EventSink, batch::Batch, totals::Counts};
use proto::raftpb::MessageType;
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};
use units::MemberId;

/// Maximum number of [`Event::UnknownCaller`] per second. Anyone who reaches the peer port can cause them.
const UNKNOWN_CALLERS_PER_SECOND: u32 = 50;

pub(super) struct Outbox {
    sink: EventSink,
    counts: Arc<Counts>,
    events: Vec<Event>,
    /// The members to which messages were dropped in this iteration.
    unreachable: BTreeSet<MemberId>,
    removal_reported: bool,
    unknown_callers: Option<RateWindow>,
}

/// Counts the events of one second.
struct RateWindow {
    start: Instant,
    count: u32,
}

impl Outbox {
    pub(super) fn new(sink: EventSink, counts: Arc<Counts>) -> Outbox {
        Outbox {
            sink,
            counts,
            events: Vec::new(),
            unreachable: BTreeSet::new(),
            removal_reported: false,
            unknown_callers: None,
        }
    }

    pub(super) fn push(&mut self, event: Event) {
        self.events.push(event);
    }

    pub(super) fn push_messages(&mut self, batch: Batch) {
        if !batch.is_empty() {
            self.push(Event::Messages(batch));
        }
    }

    pub(super) fn peer_active(&mut self, id: MemberId) {
        self.counts.peer(id, |totals| totals.active = Some(true));
        self.push(Event::Active(id));
    }

    pub(super) fn peer_disconnected(&mut self, id: MemberId, reason: String) {
        self.counts.peer(id, |totals| {
            totals.active = Some(false);
            totals.disconnects += 1;
        });
        self.push(Event::Inactive { id, reason });
    }

    pub(super) fn active_peer_removed(&mut self, id: MemberId) {
        self.counts.peer(id, |totals| totals.active = Some(false));
        self.push(Event::Inactive { id, reason: "removed".to_owned() });
    }

    /// Reports the removal of the local member, the first time that a peer announces it.
    pub(super) fn local_member_removed(&mut self) {
        if !std::mem::replace(&mut self.removal_reported, true) {
            self.push(Event::Removed);
        }
    }

    /// `urls` is the caller's header `X-PeerURLs`. Only its first URL is reported.
    pub(super) fn unknown_caller(&mut self, id: MemberId, urls: &str, is_foreign: bool, now: Instant) {
        self.unknown_callers.take_if(|window| now >= window.start + Duration::from_secs(1));
        let window = self.unknown_callers.get_or_insert(RateWindow { start: now, count: 0 });
        if window.count < UNKNOWN_CALLERS_PER_SECOND {
            window.count += 1;
            self.push(Event::UnknownCaller {
                id,
                is_foreign,
                urls: urls.split(',').take(1).map(str::to_owned).collect(),
            });
        }
    }

    pub(super) fn is_unreachable(&self, id: MemberId) -> bool {
        self.unreachable.contains(&id)
    }

    pub(super) fn mark_unreachable(&mut self, id: MemberId) {
        self.unreachable.insert(id);
    }

    /// Counts undelivered messages and reports their recipient as unreachable.
    pub(super) fn send_failed(&mut self, to: MemberId, count: u64) {
        self.mark_unreachable(to);
        self.counts.peer(to, |totals| totals.sent_failures += count);
    }

    /// Reports one undelivered message. For a `MsgSnap`, also reports the snapshot as failed, because raft waits for
    /// that result.
    pub(super) fn message_dropped(&mut self, to: MemberId, kind: MessageType) {
        self.send_failed(to, 1);
        if kind == MessageType::MsgSnap {
            self.push(Event::SnapshotSent { to, delivered: false, took: Duration::ZERO });
        }
    }

    pub(super) fn deliver(&mut self) {
        while let Some(id) = self.unreachable.pop_first() {
            self.events.push(Event::Unreachable(id));
        }
        if !self.events.is_empty() {
            (self.sink)(std::mem::take(&mut self.events));
        }
    }
}
