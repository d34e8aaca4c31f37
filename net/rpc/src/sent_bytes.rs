//! Counts the bytes of a response that [`call::Event::Sent`] has not reported yet.

use call::{CallId, Event, SENT_REPORT_BYTES};

#[derive(Debug, Default)]
pub(crate) struct SentBytes(usize);

impl SentBytes {
    /// Records bytes that were added to the response. They may still be queued.
    pub(crate) fn sent(&mut self, bytes: usize) {
        self.0 += bytes;
    }

    /// Returns the bytes sent since the last report, once they reach [`SENT_REPORT_BYTES`]. `waiting` is the number of
    /// bytes that are still queued, which do not count as sent.
    pub(crate) fn report(&mut self, waiting: usize) -> Option<usize> {
        let report = self.0.saturating_sub(waiting);
        if report < SENT_REPORT_BYTES {
            return None;
        }
        self.0 -= report;
        Some(report)
    }
}

/// Adds an [`Event::Sent`]. Successive reports of a call are joined, since each event costs the main loop time.
pub(crate) fn push_report(events: &mut Vec<Event>, id: CallId, bytes: usize) {
    match events.last_mut() {
        Some(Event::Sent { id: last, bytes: sum }) if *last == id => *sum += bytes,
        _ => events.push(Event::Sent { id, bytes }),
    }
}
